//! Tests of lookups of many entries at once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_guest::{Cache, CacheOptions, ComputeError, Error, Found, Result, Ttl, Vacancy, join_all};

fn lengths(words: &[&str]) -> Vec<usize> {
    words.iter().map(|word| word.len()).collect()
}

pub(crate) async fn computing() -> Result<()> {
    let cache = Cache::open("batches")?.with_tags(["fruit"]).with_content("ripe")?;
    cache.set("pear", &40).await?;
    cache.set("fig", "another type").await?;
    let mut asked = Vec::new();
    let mut measure = async |words: Vec<&'static str>| {
        asked.push(words.clone());
        lengths(&words)
    };
    let keys = ["apple", "pear", "fig", "apple", "banana"];
    for _ in 0..2 {
        assert_eq!(cache.get_or_insert_many_with(keys, &mut measure).await?, [5, 40, 3, 5, 6]);
    }
    assert!(cache.get_or_insert_many_with([], &mut measure).await?.is_empty());
    assert_eq!(cache.get("fig").await?, Some(3));
    cache.invalidate_tag("fruit").await?;
    assert_eq!(cache.get_or_insert_many_with(["banana"], &mut measure).await?, [6]);
    assert_eq!(asked, [vec!["apple", "fig", "banana"], vec!["banana"]]);

    // JSON holds numbered maps in another form, and no bytes at all.
    let json = Cache::open_with("json", CacheOptions::default().serializer("json"))?;
    let stock = BTreeMap::from([(12, 3)]);
    json.get_or_insert_many_with(["a", "b"], async |_| vec![stock.clone(); 2]).await?;
    assert_eq!(json.get("b").await?, Some(stock));
    assert_eq!(json.get_or_insert_many_with(["c", "d"], async |_| vec![f64::INFINITY, 1.5]).await?, [f64::INFINITY, 1.5]);
    assert_eq!(json.get_many(["c", "d"]).await?, [None, Some(1.5)]);
    Ok(())
}

pub(crate) async fn failing() -> Result<()> {
    let cache = Cache::open("failing batches")?;
    let too_few = cache.get_or_insert_many_with(["x", "yy"], async |_| vec![1]).await;
    assert!(matches!(&too_few, Err(Error::Invalid(why)) if why.contains("2 keys and returned 1")), "{too_few:?}");
    // The claims end one by one in the background, so the next batch may get them in two rounds.
    assert_eq!(cache.get_or_insert_many_with(["x", "yy"], async |keys| lengths(&keys)).await?, [1, 2]);
    assert!(matches!(cache.get_or_insert_many_with(["a", ""], async |keys| lengths(&keys)).await, Err(Error::Invalid(_))));

    let within = async |_| {
        let one = cache.get_or_insert_with("b", async || 0).await;
        let many = cache.get_or_insert_many_with(["other", "b"], async |keys| lengths(&keys)).await;
        assert!(matches!((&one, &many), (Err(Error::Invalid(_)), Err(Error::Invalid(_)))), "{one:?}, {many:?}");
        vec![1, 2]
    };
    assert_eq!(cache.get_or_insert_many_with(["a", "b"], within).await?, [1, 2]);

    let cache = cache.with_failures(Duration::from_hours(1));
    let fail = async |_| Err::<Vec<u8>, _>("no luck");
    assert_eq!(cache.get_or_try_insert_many_with(["a", "c", "d"], fail).await, Err(ComputeError::Compute("no luck")));
    assert_eq!(cache.get_or_try_insert_many_with(["d", "e"], fail).await, Err(ComputeError::Failed("no luck".into())));
    assert!(matches!(cache.get_or_insert_many_with(["c"], async |_| vec![3]).await, Err(Error::Unavailable(_))));
    assert_eq!(cache.get_or_insert_many_with(["a", "e"], async |_| vec![5]).await?, [1, 5]);
    Ok(())
}

/// The store is full. It has a number for `pear` and a text for `fig`.
pub(crate) async fn irreplaceable() -> Result<()> {
    let values = Cache::open("full")?.get_or_insert_many_with(["pear", "fig"], async |words| lengths(&words)).await?;
    assert_eq!(values, [40, 3]);
    Ok(())
}

pub(crate) async fn vacancies() -> Result<()> {
    let cache = Cache::open("vacancies")?;
    cache.set("hit", &1).await?;
    let found = cache.lookup_many::<u8>(["hit", "kept", "deleted", "kept"], Duration::MAX).await?;
    let Ok([Found::Hit(1), Found::Vacant(kept), Found::Vacant(deleted), Found::Busy]) = <[_; 4]>::try_from(found) else {
        panic!("the entries are not found as they are")
    };
    assert!(matches!(
        cache.lookup_many::<u8>(["kept", "deleted"], Duration::from_millis(5)).await?[..],
        [Found::Busy, Found::Busy]
    ));
    cache.delete("deleted").await?;
    assert_eq!(Vacancy::fill_many([(kept, 2), (deleted, 3)], Some(Duration::from_hours(1))).await, [Ok(true), Ok(false)]);
    assert_eq!(cache.get_many(["kept", "deleted"]).await?, [Some(2), None]);
    assert!(matches!(cache.ttl("kept").await?, Ttl::Remaining(_)));
    Ok(())
}

/// Asks for overlapping keys in many orders at once, and prints those that it has computed.
pub(crate) async fn overlapping() -> Result<()> {
    let first: u32 = std::env::var("FIRST").map_or(0, |first| first.parse().unwrap());
    let (cache, computed) = (Cache::open("overlapping")?, RefCell::new(Vec::new()));
    let batch = async |step: u32| {
        let numbers: Vec<_> = (0..150).map(|at| (first + at * step) % 251).collect();
        let compute = async |keys: Vec<String>| {
            computed.borrow_mut().extend(keys.clone());
            // The other batches go on meanwhile.
            cache.exists("something").await.unwrap();
            keys.iter().map(|key| key.parse().unwrap()).collect()
        };
        assert_eq!(
            cache.get_or_insert_many_with::<_, u32>(numbers.iter().map(u32::to_string), compute).await,
            Ok(numbers.clone())
        );
    };
    join_all([1, 250, 7, 100].map(batch)).await;
    println!("{}", computed.take().join(" "));
    Ok(())
}

/// Prints how a batch of 100 keys ends.
pub(crate) async fn hundred() -> Result<()> {
    let keys = (0..100).map(|number| number.to_string());
    let values = Cache::open("hundred")?.get_or_insert_many_with(keys, async |keys| keys).await?;
    println!("{} values", values.len());
    Ok(())
}

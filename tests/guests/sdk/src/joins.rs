//! Tests of many gets in one join, which share calls of the host.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use bellwether_guest::{Cache, CacheOptions, Error, Herd, Result, StageChoice, join_all, join_at_most};

/// The future's output, if one poll gives it.
async fn poll_once<F: Future>(mut future: Pin<&mut F>) -> Option<F::Output> {
    poll_fn(|cx| Poll::Ready(if let Poll::Ready(output) = future.as_mut().poll(cx) { Some(output) } else { None })).await
}

/// Lets the join run once.
async fn pause() {
    let mut paused = false;
    poll_fn(|cx| {
        cx.waker().wake_by_ref();
        if std::mem::replace(&mut paused, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

async fn numbers() -> Result<Cache> {
    let cache = Cache::open("numbers")?;
    cache.set_many((0..200_u32).map(|number| (number.to_string(), number))).await?;
    Ok(cache)
}

pub(crate) async fn own_results() -> Result<()> {
    let cache = numbers().await?;
    Cache::open_with("numbers", CacheOptions::default().serializer("json"))?.set("foreign", &1).await?;
    let other = cache.with_content("other")?;
    other.set("1", &1_001).await?;
    let kinds = [(&cache, "1"), (&other, "1"), (&cache, "missing"), (&cache, ""), (&cache, "foreign")];
    let mut alone = Vec::new();
    for (cache, key) in kinds {
        alone.push(cache.get::<u32>(key).await);
    }
    assert!(matches!(alone[..], [Ok(Some(1)), Ok(Some(1_001)), Ok(None), Err(Error::Invalid(_)), Err(Error::Corrupt(_))]));
    let gets = || kinds.iter().cycle().take(500).map(|(cache, key)| cache.get::<u32>(key));
    for joined in [join_all(gets()).await, join_at_most(30, gets()).await] {
        assert!(joined.iter().eq(alone.iter().cycle().take(500)));
    }

    // Joins within a join, and futures that make several gets.
    let row = async |row: u32| {
        let first = cache.get::<u32>(row.to_string()).await;
        let rest = join_all((0..20).map(|column| cache.get::<u32>((row + column).to_string()))).await;
        assert!(rest.into_iter().eq((0..20).map(|column| Ok(Some(row + column)))));
        assert_eq!((first, cache.get((row + 1).to_string()).await), (Ok(Some(row)), Ok(Some(row + 1))));
    };
    join_all((0..30).map(row)).await;
    Ok(())
}

/// The host reads these gets in bursts. Each has the result that it has alone.
pub(crate) async fn one_cache() -> Result<()> {
    let options = || CacheOptions::default().compressor(StageChoice::None);
    let herd = Herd { herd_timeout: Duration::from_hours(1), extend_timeout: Duration::from_hours(1) };
    let cache = Cache::open_with("one", options().herd(herd))?;
    let large = "x".repeat(50_000);
    cache.set_many([("plain", "plain"), ("large", &large)]).await?;
    cache.with_tags(["kept"]).set("tagged", "tagged").await?;
    cache.with_tags(["gone"]).set("invalidated", "invalidated").await?;
    cache.invalidate_tag("gone").await?;
    Cache::open_with("one", options().serializer("json"))?.set("foreign", "foreign").await?;
    cache.set_bytes("due", b"stale", Some(Duration::from_millis(1))).await?;
    std::thread::sleep(Duration::from_millis(50));

    let keys = ["plain", "large", "tagged", "invalidated", "missing", "foreign"];
    let expected = [Some("plain"), Some(&large), Some("tagged"), None, None];
    let values = join_all((0..600).map(|at| cache.get::<String>(if at == 299 { "due" } else { keys[at % 6] }))).await;
    for (at, value) in values.iter().enumerate() {
        match (expected.get(at % 6), value) {
            (Some(expected), Ok(value)) => assert_eq!(value.as_deref(), *expected, "{at}"),
            (None, Ok(None)) if at == 299 => {}
            (None, Err(Error::Corrupt(_))) if at != 299 => {}
            _ => panic!("{at}: {value:?}"),
        }
    }
    let other = Cache::open_with("one", options().herd(herd))?;
    assert_eq!(other.get_bytes("due").await?.as_deref(), Some(&b"stale"[..]), "the joined get has the claim");
    Ok(())
}

pub(crate) async fn given_up() -> Result<()> {
    let cache = numbers().await?;
    let get = |number: u32| cache.get::<u32>(number.to_string());
    // A get that is dropped leaves its answer to no other.
    let second = async |number| {
        poll_once(pin!(get(number + 100))).await;
        assert_eq!(get(number).await, Ok(Some(number)));
    };
    join_all((0..100).map(second)).await;

    // Gets outlive their join, whether it was dropped or is just not polled.
    for is_dropped in [true, false] {
        let gets: Vec<_> = (0..100).map(|number| Some(Box::pin(get(number)))).map(RefCell::new).collect();
        let begin = gets.iter().map(|get| {
            poll_fn(move |cx| {
                let mut get = get.borrow_mut();
                if get.as_mut().is_some_and(|get| get.as_mut().poll(cx).is_ready()) {
                    *get = None;
                }
                Poll::<()>::Pending
            })
        });
        let mut join = Some(Box::pin(join_all(begin)));
        poll_once(join.as_mut().unwrap().as_mut()).await;
        drop(join.take_if(|_| is_dropped));
        for (number, get) in (0..).zip(&gets) {
            if let Some(get) = get.take() {
                assert_eq!(get.await, Ok(Some(number)));
            }
        }
    }
    Ok(())
}

/// Exactly one future is asked to refresh a stale value, and never one that has given up its get.
pub(crate) async fn stale() -> Result<()> {
    let herd = Herd { herd_timeout: Duration::from_hours(1), extend_timeout: Duration::from_hours(1) };
    let cache = Cache::open_with("stale", CacheOptions::default().herd(herd))?;
    cache.set_for("key", &1, Duration::from_millis(1)).await?;
    std::thread::sleep(Duration::from_millis(5));
    // The first futures of a join make their gets alone.
    let is_joined = |at| at >= 10;

    let give_up = async |at| {
        if is_joined(at) {
            let mut get = pin!(cache.get::<u32>("key"));
            assert_eq!(poll_once(get.as_mut()).await, None);
            pause().await;
        }
    };
    join_all((0..20).map(give_up)).await;

    // A call that fails leaves no claim either.
    Cache::open_with("stale", CacheOptions::default().serializer("json"))?.set("foreign", &1).await?;
    assert!(matches!(cache.get_many::<u32>(["key", "foreign"]).await, Err(Error::Corrupt(_))));

    let get = async |at| if is_joined(at) { cache.get::<u32>("key").await } else { Ok(Some(1)) };
    // That claim is given back in the background. One that stayed would last for an hour.
    let (began, mut misses) = (std::time::Instant::now(), 0);
    while misses == 0 && began.elapsed() < Duration::from_secs(10) {
        let values = join_all((0..200).map(&get)).await.into_iter().collect::<Result<Vec<_>>>()?;
        misses = values.iter().filter(|value| value.is_none()).count();
    }
    assert_eq!(misses, 1);
    cache.set("key", &2).await?;
    assert_eq!(cache.get("key").await?, Some(2));
    Ok(())
}

/// Reads 45 MB in values that are small enough to share calls.
pub(crate) async fn small_values() -> Result<()> {
    let cache = Cache::open_with("small", CacheOptions::default().compressor(StageChoice::None))?;
    cache.set_bytes("value", &vec![7; 15_000], None).await?;
    let size = async |_| cache.get_cbor("value").await.map(|value| value.unwrap().len());
    assert!(join_all((0..3_000).map(size)).await.iter().all(|size| *size == Ok(15_003)));
    Ok(())
}

/// Reads more than it has memory for, and prints how many gets had a value and how many were refused.
pub(crate) async fn large_values() -> Result<()> {
    let cache = Cache::open("large")?;
    cache.set_bytes("value", &vec![7; 200_000], None).await?;
    let size = async |_| cache.get_cbor("value").await.map(|value| value.unwrap().len());
    let sizes = join_all((0..300).map(size)).await;
    let count = |wanted: fn(&Result<usize>) -> bool| sizes.iter().filter(|size| wanted(size)).count();
    println!("{} {}", count(|size| *size == Ok(200_005)), count(|size| matches!(size, Err(Error::Limit(_)))));
    Ok(())
}

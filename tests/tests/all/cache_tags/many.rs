//! Calls with many tagged entries. The cache reads 384 of them at a time.

use super::*;

const MANY: usize = 1_000;

/// Sets an entry for each key. The tags depend on the position of the key.
async fn set_by_number(cache: &Cache, keys: &[String]) {
    for (kind, tags) in KINDS.iter().enumerate() {
        let entries = keys.iter().enumerate().skip(kind).step_by(KINDS.len()).map(|(number, key)| (key, number));
        cache.with_tags(*tags).unwrap().set_many(entries, None).await.unwrap();
    }
}

const KINDS: [&[&str]; 5] = [&["x"], &["y"], &["x", "y"], &["z"], &[]];

/// The expected values after a tag was invalidated.
fn expected(numbers: &[usize], invalidated: &str) -> Vec<Option<usize>> {
    let stands = |number: &usize| !KINDS[number % KINDS.len()].contains(&invalidated);
    numbers.iter().map(|number| Some(*number).filter(stands)).collect()
}

/// Lists each entry twice, in distant places, and one also three times in a row. Neighbours have different tags.
fn numbers() -> Vec<usize> {
    (0..MANY).chain((0..MANY).rev()).chain([7, 7, 7]).collect()
}

async fn only_entries_with_the_tag_are_removed(here: &Cache, there: &Cache) {
    let (keys, numbers) = (keys(MANY), numbers());
    let read = async || there.get_many::<usize, _>(numbers.iter().map(|number| &keys[*number])).await.unwrap();
    for tag in ["y", "x", "z"] {
        set_by_number(here, &keys).await;
        assert_eq!(read().await, expected(&numbers, "none"));
        assert!(here.invalidate_tag(tag).await.unwrap());
        let expected = expected(&numbers, tag);
        assert_eq!(read().await, expected);
        // The read has deleted the invalidated entries, and no others.
        let stored = expected[..MANY].iter().flatten().count();
        assert_eq!(there.stats(u64::MAX).await.unwrap().entries, stored as u64);
    }
}

#[tokio::test]
async fn invalidation_in_memory_removes_only_entries_with_the_tag() {
    let store = StoreBuilder::new("memory:").open().await.unwrap();
    let caches = Caches::new(store);
    let open = || caches.cache("pages").open().unwrap();
    only_entries_with_the_tag_are_removed(&open(), &open()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalidation_on_a_server_removes_only_entries_with_the_tag() {
    let server = Server::start().unwrap();
    let (here, there) = (plain(&server.url()).await, plain(&server.url()).await);
    only_entries_with_the_tag_are_removed(&here, &there).await;
    // Each entry costs one GET, and each of the three tags one for each batch of 384 entries.
    let (keys, numbers) = (keys(MANY), numbers());
    set_by_number(&here, &keys).await;
    let mut counting = Counting::on(&server).unwrap();
    let read = there.get_many::<usize, _>(numbers.iter().map(|number| &keys[*number]));
    let commands = costs::costs(&mut counting, read).await;
    assert_eq!((commands.of("get"), commands.sent()), ((MANY + 3 * MANY.div_ceil(384)) as u64, 0), "{commands}");
}

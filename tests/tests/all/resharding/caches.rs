//! Entries and claims. Their scripts have one key, so they follow the redirections of the nodes.

use bellwether::cache::{Caches, Found};

use super::*;

#[tokio::test]
async fn entries_and_claims_work_on_both_nodes_of_a_move() {
    let cluster = cluster();
    let cache = async || Caches::new(open(&cluster).await).with_prefix(prefix()).cache("pages").open().unwrap();
    let (one, other) = (cache().await, cache().await);
    let claim = async |key: &str| match one.lookup::<u32>(key, SECOND).await.unwrap() {
        Found::Vacant(vacancy) => vacancy,
        _ => panic!("{key} is not vacant"),
    };
    let (stays, moves) = (claim("stays").await, claim("moves").await);
    one.with_tags(["tag"]).unwrap().set("tagged", &1, None).await.unwrap();
    let moving = cluster.begin_move(TAG).unwrap();
    moving.move_only([&*one.entry_key("moves").await.unwrap(), &*one.entry_key("tagged").await.unwrap()]).unwrap();
    // The importing node has no script yet.
    for (key, vacancy) in [("stays", stays), ("moves", moves), ("new", claim("new").await)] {
        let fill = async {
            let (owner, channel) = (cluster.primary_of(TAG).unwrap(), one.entry_key(key).await.unwrap());
            let count = if owner.version().unwrap() >= (7, 0) { "SHARDNUMSUB" } else { "NUMSUB" };
            while owner.command::<(String, u64)>(&["PUBSUB", count, &channel]).unwrap().1 == 0 {
                tokio::time::sleep(SECOND / 100).await;
            }
            vacancy.fill(&2, None).await.unwrap()
        };
        let both = async { tokio::join!(other.lookup::<u32>(key, 2 * PATIENCE), fill) };
        let (found, filled) = tokio::time::timeout(PATIENCE, both).await.expect(key);
        assert!(filled && matches!(found.unwrap(), Found::Hit(2)), "{key}");
    }
    let all = ["stays", "moves", "new", "tagged", "missing"];
    assert_eq!(other.get_many::<u32, _>(all).await.unwrap(), [Some(2), Some(2), Some(2), Some(1), None]);
    assert!(other.invalidate_tag("tag").await.unwrap());
    for key in ["stays", "moves", "new"] {
        assert!(other.delete(key).await.unwrap());
    }
    assert_eq!(one.get_many::<u32, _>(all).await.unwrap(), [None; 5]);
    moving.finish().unwrap();
}

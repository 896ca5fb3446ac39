//! Stages that loop, grow, trap, and return too much or garbage.

use std::time::Duration;

use bellwether::Error;
use bellwether::cache::Cache;
use bellwether::error::StageFault;
use bellwether::runtime::StageOptions;
use futures_util::future::join_all;

use super::child;
use super::platform::Platform;
use crate::compiled::compiled;

/// The stage `test-misbehaving`, which runs the command in a value.
const STAGE: &str = "misbehaving";

/// Whether this is the fault that a kind has to end with.
type IsRight = fn(&StageFault) -> bool;

/// Kinds of stages: the name in the table, the command, and the fault.
const KINDS: [(&str, &[u8], IsRight); 9] = [
    ("stage: loop", b"loop", |fault| matches!(fault, StageFault::Deadline(_))),
    ("stage: memory growth", b"hoard", |fault| matches!(fault, StageFault::Memory { .. })),
    ("stage: 1 GiB at once", b"zeros 1073741824", |fault| matches!(fault, StageFault::Memory { .. })),
    ("stage: recursion", b"overflow", |fault| matches!(fault, StageFault::Trapped(_))),
    ("stage: panic", b"panic now", |fault| matches!(fault, StageFault::Trapped(_))),
    ("stage: exit", b"exit", |fault| matches!(fault, StageFault::Trapped(_))),
    ("stage: too large output", b"zeros 20000000", |fault| matches!(fault, StageFault::Output { .. })),
    ("stage: error of 5 MB", b"refuse-long 1000000", |fault| matches!(fault, StageFault::Refused(why) if why.len() < 5000)),
    // The serializer stores the rest, and returns what follows the second `echo` to the reader.
    ("stage: garbage", b"echo echo \xff\xff", |fault| matches!(fault, StageFault::NotCbor(_))),
];

#[test]
fn hostile_stages_end_in_their_errors_beside_a_neighbour() {
    compiled("test-misbehaving");
    child::run("hostile::stages::all_kinds", None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "child process"]
async fn all_kinds() {
    let platform =
        Platform::start(|builder| builder.stage_with(STAGE, child::component_file("test-misbehaving"), StageOptions::default()))
            .await;
    let cache = platform.runtime.caches().cache("stages").serializer(STAGE).open().unwrap();
    for (kind, command, is_right) in KINDS {
        platform.endure(kind, fail(&cache, command, is_right)).await;
        assert_eq!(call(&cache, b"echo echo \x07").await.unwrap(), 7, "the stage works after {kind}");
    }

    // More than there are instances and threads.
    let loops = async {
        let is_right = |fault: &StageFault| matches!(fault, StageFault::Deadline(_) | StageFault::Busy { .. });
        let ends = join_all((0..32).map(|_| fail(&cache, b"loop", is_right))).await;
        let busy = ends.iter().filter(|end| end.contains("busy")).count();
        format!("`Deadline`: {}, `Busy`: {busy}", ends.len() - busy)
    };
    platform.endure("stage: 32 loops at once", loops).await;

    let identified = platform.runtime.caches().cache("stages").identity(STAGE).open().unwrap();
    let names = async {
        for name in ["../neighbour:cache:shared:key", "neighbour:guarded", "}{neighbour:", "*", "%00"] {
            identified.set(format!("echo {name}").as_str(), &7, Some(Duration::from_mins(1))).await.unwrap();
        }
        "all inside the prefix".to_owned()
    };
    platform.endure("stage: names of others", names).await;
    platform.end().await;
}

/// Has the stage run a command while it writes a value, and what it stored as a command while it reads the value.
async fn call(cache: &Cache, command: &[u8]) -> Result<u8, Error> {
    cache.set_bytes("key", command, Some(Duration::from_mins(1))).await?;
    Ok(cache.get("key").await?.expect("the entry was set"))
}

async fn fail(cache: &Cache, command: &[u8], is_right: IsRight) -> String {
    match call(cache, command).await {
        Err(Error::Stage(failed)) if is_right(&failed.why) => {
            let text = failed.why.to_string();
            let line = text.lines().next().unwrap_or_default();
            line.get(..90).unwrap_or(line).to_owned()
        }
        other => panic!("{other:?}"),
    }
}

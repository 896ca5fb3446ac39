//! The memory of the host that guests can use. Each guest runs in a process of its own, whose peak is measured.

use std::process::Command;
use std::time::Instant;

use bellwether::Caches;
use bellwether::store::StoreBuilder;
use bellwether_tests::Server;

use super::*;
use crate::fixtures::noise;

const MIB: usize = 1 << 20;

/// The guest can use 256 MiB itself, and as much for what it reads. The rest is for the program and the connection's buffer.
const MAX_PEAK: usize = 700 * MIB;

/// What the child process reads from its environment: the store, the command of the guest, and its deadline in milliseconds.
const TASK: [&str; 3] = ["BELLWETHER_TEST_STORE", "BELLWETHER_TEST_GUEST", "BELLWETHER_TEST_DEADLINE"];

/// How a guest ended in a process of its own.
#[derive(Debug)]
struct Measured {
    end: String,
    took: Duration,
    /// The largest resident size of the process, in bytes.
    peak: usize,
}

impl Measured {
    /// Whether the guest received all `count` values, or ran out of memory.
    fn was_flooded(&self, count: usize) -> bool {
        self.end.starts_with("Err(Memory {") || self.end.ends_with(&format!(" {count} values of Some(Ok(Some(15728645)))"))
    }
}

/// Runs a guest in a process of its own, with the default limits and this deadline.
fn measure(server: &Server, doing: &str, deadline: Duration) -> Measured {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "guest_runs::host_memory::child", "--ignored", "--nocapture"]);
    child.envs(TASK.into_iter().zip([server.url(), doing.to_owned(), deadline.as_millis().to_string()]));
    // Otherwise glibc keeps freed buffers of up to 32 MiB for each thread, and the peak depends on which threads have run.
    child.env("MALLOC_MMAP_THRESHOLD_", MIB.to_string());
    let output = child.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let value = |name: &str| {
        let line = text.lines().find_map(|line| line.split_once(&format!("{name}: ")));
        line.unwrap_or_else(|| panic!("no {name}: {output:?}")).1.trim().to_owned()
    };
    let took = Duration::from_millis(value("took").parse().unwrap());
    Measured { end: value("end"), took, peak: value("peak").parse().unwrap() }
}

#[tokio::test]
#[ignore = "the process that `measure` starts"]
async fn child() {
    // Without a task, all ignored tests were asked for.
    let [Ok(store), Ok(doing), Ok(deadline)] = TASK.map(std::env::var) else { return };
    let deadline = Some(Duration::from_millis(deadline.parse().unwrap()));
    let runtime = builder().store(store).build().await.unwrap();
    let guest = load_under(&runtime, within(CallLimits::default().deadline(deadline))).await;
    let began = Instant::now();
    let ran = run(&guest, &doing).await;
    println!("\ntook: {}", began.elapsed().as_millis());
    println!("end: {:?} {}", ran.end, ran.stdout.trim());
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap().trim_end_matches("kB").trim();
    println!("peak: {}", peak.parse::<usize>().unwrap() * 1024);
}

/// A server with a value that can be compressed a thousand times and one that cannot be compressed, of 15 MiB each.
async fn server() -> Server {
    let server = Server::start().unwrap();
    let caches = Caches::new(StoreBuilder::new(server.url()).open().await.unwrap());
    let cache = caches.cache("large").open().unwrap();
    cache.set_bytes("packed", &vec![0; 15 * MIB], None).await.unwrap();
    cache.set_bytes("noise", &noise(0, 15 * MIB), None).await.unwrap();
    server
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads the peak of the memory from /proc")]
async fn large_results_that_exceed_the_memory_together_all_arrive() {
    drop(probe().await);
    let server = server().await;
    for key in ["packed", "noise"] {
        let few = measure(&server, &format!("cache flood large {key} 20 0"), PATIENCE);
        assert!(few.end.contains("20 values of Some(Ok(Some(15728645)))"), "{key}: {few:?}");
    }
}

mod floods {
    use super::*;

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it reads the peak of the memory from /proc")]
    async fn thousand_large_results_use_little_memory_and_do_not_delay_the_deadline() {
        // Compiles the guest, so that this is not measured.
        drop(probe().await);
        let server = server().await;
        for key in ["packed", "noise"] {
            let deadline = Duration::from_secs(3);
            for millis in [0, 1_000] {
                let measured = measure(&server, &format!("cache flood large {key} 1000 {millis}"), deadline);
                println!("{key} {millis}: {measured:?}");
                assert!(measured.end.starts_with("Err(Deadline {") || measured.was_flooded(1000), "{key}: {measured:?}");
                assert!(measured.peak < MAX_PEAK, "{key}: {measured:?}");
                assert!(measured.took < deadline + Duration::from_secs(2), "{key}: {measured:?}");
            }
            // On a busy machine the deadline above comes before the peak.
            let whole = measure(&server, &format!("cache flood large {key} 100 1000"), PATIENCE);
            println!("{key}: {whole:?}");
            assert!(whole.was_flooded(100) && whole.peak < MAX_PEAK, "{key}: {whole:?}");
        }
    }
}

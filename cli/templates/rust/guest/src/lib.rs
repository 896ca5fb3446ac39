//! A program that computes something once, for all programs with the same store.

use std::error::Error;

use bellwether_guest::Cache;

bellwether_guest::main!(app);

async fn app() -> Result<(), Box<dyn Error>> {
    println!("{}", greeting("Ann", compose).await?);
    Ok(())
}

/// Put your slow computation here.
fn compose(name: &str) -> String {
    format!("Hello {name}")
}

/// If the greeting is missing, one caller computes it and the others wait for it.
async fn greeting(name: &str, compute: impl Fn(&str) -> String) -> bellwether_guest::Result<String> {
    let greetings = Cache::open("greetings")?;
    greetings.get_or_insert_with(name, async || compute(name)).await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::thread;
    use std::time::Duration;

    use bellwether_guest::testing::{Host, block_on};

    use super::{compose, greeting};

    #[test]
    fn concurrent_callers_cause_one_computation() {
        let computations = AtomicU32::new(0);
        let slow = |name: &str| {
            computations.fetch_add(1, Ordering::Relaxed);
            // The other caller arrives meanwhile.
            thread::sleep(Duration::from_millis(200));
            compose(name)
        };
        let host = Host::new();
        let caller = || assert_eq!(host.enter(|| block_on(greeting("Ann", slow))).unwrap(), "Hello Ann");
        thread::scope(|threads| {
            threads.spawn(caller);
            threads.spawn(caller);
        });
        assert_eq!(computations.into_inner(), 1);
    }
}

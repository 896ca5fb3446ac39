//! A program that tests the blocking API. The argument selects the subject. It fails if something differs from the documentation.
//!
//! The asynchronous API has the same code and tests in more detail, in `tests/guests/sdk`.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a panic is how a test guest fails")]

use std::error::Error;

mod caches;
mod locks;

fn main() -> Result<(), Box<dyn Error>> {
    match std::env::args().nth(1).as_deref() {
        Some("caches") => {
            caches::values()?;
            caches::computing()?;
            caches::batches()?;
            caches::tags()?;
        }
        Some("locks") => {
            locks::holding()?;
            locks::handing_over()?;
            locks::kinds()?;
            locks::own_holds()?;
        }
        Some("tagged-page") => {
            let pages = bellwether_guest::blocking::Cache::open("pages")?.with_tags(["news", "user:1"]);
            assert_eq!(pages.get_or_insert_with("home", || 1)?, 1);
        }
        other => return Err(format!("there is no subject {other:?}").into()),
    }
    println!("works");
    Ok(())
}

#[cfg(test)]
mod tests {
    use bellwether_guest::blocking::Result;

    use super::*;

    #[test]
    fn blocking_caches_work_natively() -> Result<()> {
        caches::values()?;
        caches::computing()?;
        caches::batches()?;
        caches::tags()
    }

    #[test]
    fn blocking_locks_work_natively() -> Result<()> {
        locks::holding()?;
        locks::handing_over()?;
        locks::kinds()
    }
}

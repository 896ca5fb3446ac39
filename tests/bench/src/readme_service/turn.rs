//! A turn of a service in the comparison with Extism. Both services use this file.
//!
//! A line of the input has the turn's milliseconds, and then the show of each caller. The reply has the sales of each caller.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

/// The price, and the microseconds of the turn at which the call began and ended.
pub(crate) type Sale = [u128; 3];

pub(crate) struct Turn {
    pub(crate) shows: Vec<String>,
    began: Instant,
    length: Duration,
}

impl Turn {
    /// Blocks until the next turn begins, or the input ends.
    pub(crate) fn read() -> Result<Option<Self>> {
        let Some(line) = std::io::stdin().lines().next().transpose()? else { return Ok(None) };
        let mut words = line.split(' ');
        let millis = words.next().unwrap_or_default().parse().context("a line must begin with milliseconds")?;
        Ok(Some(Self { shows: words.map(str::to_owned).collect(), began: Instant::now(), length: Duration::from_millis(millis) }))
    }

    pub(crate) fn goes_on(&self) -> bool {
        self.began.elapsed() < self.length
    }

    /// A sale that has just ended.
    pub(crate) fn sale(&self, began: Instant, price: u32) -> Sale {
        [price.into(), began.duration_since(self.began).as_micros(), self.began.elapsed().as_micros()]
    }
}

pub(crate) fn reply(sales: &[Vec<Sale>]) {
    // Lists of integers print as JSON.
    println!("{sales:?}");
}

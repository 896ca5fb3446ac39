//! The data of an instance's store, with the bounds on what it can make the host keep.

use wasmtime::ResourceLimiter;

use super::instance::Watch;
use crate::account::MemoryShare;
use crate::error::StageFault;

/// The most memories of an instance. Even an empty one takes some 4 GiB of addresses.
pub(super) const MAX_MEMORIES: usize = 16;

/// The most tables, and the most core instances. An interpreter has one core instance for each of its native libraries.
const MAX_PARTS: usize = 256;

/// How much of an instance's output to stdout and stderr is kept, in bytes: enough for a panic message.
const MAX_PRINTED: usize = 2048;

/// The data of an instance's store: its use of memory, and what it printed.
#[derive(Debug, Default)]
pub(super) struct InstanceState {
    max_memory: usize,
    max_table: usize,
    memory: usize,
    table: usize,
    share: Option<MemoryShare>,
    denied: Option<StageFault>,
    pub(super) watch: Watch,
    printed: Vec<u8>,
    random: u64,
    /// The secure random bytes that it has asked for during this call.
    secure_bytes: u64,
}

impl InstanceState {
    pub(super) fn new(max_memory: u64, max_table: usize, share: Option<MemoryShare>) -> Self {
        Self { max_memory: usize::try_from(max_memory).unwrap_or(usize::MAX), max_table, share, ..Self::default() }
    }

    /// Begins a call: discards the state of the previous one.
    pub(super) fn begin(&mut self) {
        self.denied = None;
        self.secure_bytes = 0;
        self.printed.clear();
    }

    pub(super) fn count_secure(&mut self, bytes: u64) {
        self.secure_bytes = self.secure_bytes.saturating_add(bytes);
    }

    /// Whether the stage's own code has asked for secure random numbers during this call.
    pub(super) fn drew_secure(&self) -> bool {
        // Python seeds its module `random` in the first call of each instance, with the 624 words of a Mersenne Twister.
        const PYTHON_SEED_BYTES: u64 = 624 * 4;
        ![0, PYTHON_SEED_BYTES].contains(&self.secure_bytes)
    }

    /// The size of its memories, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    /// The size of its memories and tables, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.memory.saturating_add(table_bytes(self.table)) as u64
    }

    /// Why it was denied memory during this call, if it was.
    pub(super) fn denied(&self) -> Option<StageFault> {
        self.denied.clone()
    }

    fn deny(&mut self) {
        self.denied = Some(StageFault::Memory { max: self.max_memory as u64 });
    }

    /// Whether the tenant has room for more bytes, which it then pays for.
    fn charge(&mut self, bytes: usize) -> bool {
        let charged = self.share.as_mut().map_or(Ok(()), |share| share.grow(bytes as u64));
        charged.map_err(|quota| self.denied = Some(StageFault::Quota(quota))).is_ok()
    }

    /// Keeps the end of its output.
    pub(super) fn print(&mut self, bytes: &[u8]) {
        let new = bytes.get(bytes.len().saturating_sub(MAX_PRINTED)..).unwrap_or_default();
        let excess = (self.printed.len() + new.len()).saturating_sub(MAX_PRINTED);
        self.printed.drain(..excess.min(self.printed.len()));
        self.printed.extend_from_slice(new);
    }

    /// Takes the end of what it printed during this call.
    #[inline]
    pub(super) fn take_printed(&mut self) -> Option<String> {
        (!self.printed.is_empty()).then(|| String::from_utf8_lossy(&std::mem::take(&mut self.printed)).trim().to_owned())
    }

    /// The next random number. Every instance gets the same sequence (`SplitMix64`, starting at zero).
    pub(super) fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

fn table_bytes(elements: usize) -> usize {
    elements.saturating_mul(size_of::<usize>())
}

impl ResourceLimiter for InstanceState {
    fn memory_growing(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> wasmtime::Result<bool> {
        let growth = desired.saturating_sub(current);
        if maximum.is_some_and(|maximum| desired > maximum) || growth > self.max_memory - self.memory {
            self.deny();
            return Ok(false);
        }
        let allowed = self.charge(growth);
        if allowed {
            self.memory += growth;
        }
        Ok(allowed)
    }

    // Nothing is subtracted: wasmtime also calls this for growth that it never passed to `memory_growing`.
    fn memory_grow_failed(&mut self, error: wasmtime::Error) -> wasmtime::Result<()> {
        tracing::debug!("a stage could not get more memory: {error:#}");
        self.deny();
        Ok(())
    }

    fn table_growing(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> wasmtime::Result<bool> {
        let growth = desired.saturating_sub(current);
        let fits = maximum.is_none_or(|maximum| desired <= maximum) && growth <= self.max_table - self.table;
        let allowed = fits && self.charge(table_bytes(growth));
        if allowed {
            self.table += growth;
        }
        Ok(allowed)
    }

    fn memories(&self) -> usize {
        MAX_MEMORIES
    }

    fn tables(&self) -> usize {
        MAX_PARTS
    }

    fn instances(&self) -> usize {
        MAX_PARTS
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn memory_limit_applies_to_all_memories_together() {
        let mut state = InstanceState::new(100, 10, None);
        assert!(state.memory_growing(0, 60, None).unwrap());
        assert!(state.memory_growing(0, 40, None).unwrap());
        assert!(state.denied().is_none());
        assert!(!state.memory_growing(60, 61, None).unwrap());
        assert!(state.denied().is_some());
        state.begin();
        assert!(state.denied().is_none());
        assert_eq!(state.memory(), 100);
    }

    #[test]
    fn memory_growth_that_failed_neither_counts_nor_undoes_earlier_growth() {
        let mut state = InstanceState::new(100, 10, None);
        assert!(state.memory_growing(0, 60, Some(70)).unwrap());
        state.memory_grow_failed(wasmtime::Error::msg("more than its type allows")).unwrap();
        assert!(state.denied().is_some());
        assert!(!state.memory_growing(60, 80, Some(70)).unwrap());
        assert_eq!(state.memory(), 60);
    }

    #[test]
    fn table_limit_is_enforced() {
        let mut state = InstanceState::new(100, 10, None);
        assert!(state.table_growing(0, 10, None).unwrap());
        assert!(!state.table_growing(10, 11, None).unwrap());
    }

    #[test]
    fn printed_output_keeps_its_end() {
        let mut state = InstanceState::new(0, 0, None);
        for _ in 0..10 {
            state.print(&[b'a'; 500]);
        }
        state.print(b"end");
        assert_eq!(state.printed.len(), MAX_PRINTED);
        assert!(state.printed.ends_with(b"aend"));
        state.print(&[b'b'; 3 * MAX_PRINTED]);
        assert_eq!(state.take_printed().unwrap(), "b".repeat(MAX_PRINTED));
    }
}

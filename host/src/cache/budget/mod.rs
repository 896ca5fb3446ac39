//! What a guest or a tenant may use: memory for reads, requests to the store, and bytes that it writes.

mod memory_pool;
pub(super) mod metered_store;
pub(super) mod read_memory;
pub(super) mod write_quota;

//! Memories, tables and stacks that stay mapped, and are cleared for the next instance. That saves most of the time of a start.
//!
//! In wasmtime, a pool belongs to an engine, and so does code. A pool therefore has an engine of its own, and copies of the code.
//! An instance that does not get a place starts on demand, with the original.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use wasmtime::{Enabled, Engine, PoolingAllocationConfig};

use super::budget::{Amount, BUDGET, Purpose, Share};
use super::{CompiledComponent, PartCompiler, Target};
use crate::system::huge_pages;
use crate::system::limits::counts_unused_memory;

/// The tables of a place, and for guests its stacks. A place has one memory.
const PER_PLACE: u32 = 4;

/// The most places of one instance. A larger one would keep many others out.
const MAX_PLACES: u64 = 8;

/// The most elements of a table, and the most bytes of a memory.
const TABLE: usize = 1_000_000;
const MEMORY: u64 = 4 << 30;

/// How much memory a free place keeps, in bytes.
const KEPT: usize = 1 << 20;

/// The same in a pool for interpreters. A request in Python writes to about 6 MiB.
pub(crate) const KEPT_FOR_INTERPRETER: usize = 8 << 20;

/// The most memories that wasmtime does not divide into shards. A pool for interpreters has no spare ones for that.
pub(crate) const MAX_INTERPRETER_PLACES: u32 = 127;

#[derive(Debug)]
pub(crate) struct MemoryPool {
    compiler: PartCompiler,
    /// Wasmtime only says that its pool is full when a start fails, and a guest may have acted by then.
    free: AtomicU64,
    _share: Share,
}

/// The places of one instance. Drop them after it.
pub(crate) struct PoolPermit {
    pool: Arc<MemoryPool>,
    count: u64,
}

impl MemoryPool {
    /// A pool with up to this many places, as far as the budget and the system have room.
    pub(crate) fn reserve(target: Target, wanted: u32) -> Option<Arc<Self>> {
        Self::keeping(KEPT, target, wanted, with_spare)
    }

    /// The same with places that keep what an interpreter touches. It has no spare memories, because each of them would keep as much.
    pub(crate) fn reserve_for_interpreters(target: Target, wanted: u32) -> Option<Arc<Self>> {
        // Without the scan, wasmtime would keep and clear the first pages of a memory, whether they were touched or not.
        PoolingAllocationConfig::is_pagemap_scan_available()
            .then(|| Self::keeping(KEPT_FOR_INTERPRETER, target, wanted.min(MAX_INTERPRETER_PLACES), |places| places))?
    }

    fn keeping(kept: usize, target: Target, wanted: u32, memories: fn(u32) -> u32) -> Option<Arc<Self>> {
        if counts_unused_memory() {
            return None;
        }
        let stacks = if target.mapped_stack() > 0 { PER_PLACE } else { 0 };
        let table_bytes = (TABLE * size_of::<usize>()) as u64 * u64::from(PER_PLACE);
        let need = |size: u32| {
            (Amount::MEMORY + Amount::IMAGE) * memories(size).into()
                + Amount::BYTE * table_bytes * with_spare(size).into()
                + Amount::stack(target.mapped_stack()) * stacks.into() * size.into()
        };
        let mut sizes = std::iter::successors(Some(wanted), |size| Some(size / 2)).take_while(|size| *size > 0);
        let Some((size, share)) = sizes.find_map(|size| Some((size, BUDGET.try_draw(Purpose::Pool, need(size)).ok()?))) else {
            if wanted > 0 {
                tracing::info!("instances have no pool, so they start more slowly: it would take room that they may need");
            }
            return None;
        };
        let mut pool = PoolingAllocationConfig::new();
        pool.total_memories(memories(size))
            .total_gc_heaps(memories(size))
            .total_tables(with_spare(size).saturating_mul(PER_PLACE))
            .total_stacks(size.saturating_mul(stacks).max(1))
            .max_tables_per_module(PER_PLACE)
            .table_elements(TABLE)
            // These are only counted, and each instance has its own limit.
            .total_component_instances(u32::MAX)
            .total_core_instances(u32::MAX)
            // What an instance has used is cleared, which takes less time than to return it to the system and get it again.
            .linear_memory_keep_resident(kept)
            .table_keep_resident(KEPT / 16)
            .pagemap_scan(Enabled::Auto)
            .max_unused_warm_slots(size);
        let engine = huge_pages::avoid(table_bytes * u64::from(with_spare(size)), || {
            Engine::new(target.config().allocation_strategy(pool))
        });
        let engine =
            engine.inspect_err(|why| tracing::info!("instances have no pool, so they start more slowly: {why:#}")).ok()?;
        Some(Arc::new(Self {
            compiler: PartCompiler::of_engine(target, engine, None),
            free: AtomicU64::new(size.into()),
            _share: share,
        }))
    }

    pub(crate) fn engine(&self) -> &Engine {
        self.compiler.engine()
    }

    /// Whether an instance with these limits could grow in a pool as it can on demand.
    pub(crate) fn allows(memory: u64, table: u64) -> bool {
        memory <= MEMORY && table <= TABLE as u64
    }

    /// The same code for this pool. This blocks the thread.
    pub(crate) fn copy(&self, component: &CompiledComponent) -> Result<CompiledComponent, String> {
        places(component).ok_or("it has too many memories, tables or parts")?;
        let copy = self.compiler.copy(component).map_err(|why| format!("{why:#}"))?;
        copy.admit(|need| BUDGET.try_draw(Purpose::PooledCode, need)).map_err(|why| why.to_string())
    }

    /// The places for an instance of such a copy, if they are free.
    pub(crate) fn take(self: &Arc<Self>, component: &CompiledComponent) -> Option<PoolPermit> {
        let count = places(component)?;
        self.free.try_update(SeqCst, SeqCst, |free| free.checked_sub(count)).ok()?;
        Some(PoolPermit { pool: Arc::clone(self), count })
    }
}

/// Wasmtime searches the shards of its pool one after the other, so it can miss a slot that is freed meanwhile. A guest cannot be
/// started again then. So less than half of the memories and tables are ever in use.
fn with_spare(places: u32) -> u32 {
    places.saturating_add(2).saturating_mul(2)
}

fn places(component: &CompiledComponent) -> Option<u64> {
    // Wasmtime needs a stack or two of its own for a moment, and a guest would trap without them.
    let (needs, stacks) = (component.needs()?, component.stacks() + 3);
    Some(stacks.max(needs.tables.into()).div_ceil(PER_PLACE.into()).max(needs.memories.into()))
        .filter(|count| *count <= MAX_PLACES)
}

impl Drop for PoolPermit {
    fn drop(&mut self) {
        self.pool.free.fetch_add(self.count, SeqCst);
    }
}

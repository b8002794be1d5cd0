//! The wasmtime engine with its instance pool, and the linker with the host interfaces.

use std::num::NonZeroUsize;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use wasmtime::component::Linker;
use wasmtime::{
    CacheStore, Config, Enabled, Engine, InstanceAllocationStrategy, PoolingAllocationConfig,
};

use crate::limits::Limits;
use crate::runtime::contract::{LOG, LOOKUPS, STATE, TIMERS};
use crate::runtime::guest::Guest;
use crate::runtime::{lookups, state, timers};

/// Guard region of each memory without a pool, in bytes. It is small, so that a host with little
/// address space (`ulimit -v`) can still run plugins.
const GUARD_BYTES: u64 = 64 << 10;

/// The tables of the pool beyond the two of a usual instance.
const SPARE_TABLES: u32 = 4_096;

/// The native stack that a call may use, in bytes.
pub(crate) const STACK_BYTES_MAX: usize = 512 << 10;

/// Most stack frames in the report of a trap.
const FRAMES_MAX: usize = 20;

/// The engine settings that compiled code depends on. On one machine, engines of the same form run
/// the same code.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct EngineLayout {
    /// Bytes of address space for each memory, where there is not enough of it for a pool.
    reservation: Option<u64>,
}

/// Creates an engine with a pool, or without one if there is not enough address space.
pub(crate) fn engine(limits: &Limits) -> wasmtime::Result<(Engine, EngineLayout)> {
    if limits.instances_max > 0 {
        let form = EngineLayout { reservation: None };
        let mut config = base(&form);
        config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool(limits)));
        // Returns the pages of a dropped instance's stack to the system.
        config.async_stack_zeroing(true);
        match Engine::new(&config) {
            Ok(engine) => return Ok((engine, form)),
            Err(error) => {
                tracing::warn!(%error,
                    "not enough address space for the instance pool; allocating instances on \
                     demand");
            }
        }
    }
    let form = EngineLayout {
        reservation: Some(limits.memory_bytes_max as u64),
    };
    Ok((Engine::new(&base(&form))?, form))
}

/// An engine without a pool, which compiles on rayon's threads for all engines of this form.
pub(crate) fn compiling(
    form: &EngineLayout,
    functions: Option<Arc<dyn CacheStore>>,
) -> wasmtime::Result<Engine> {
    let mut config = base(form);
    if let Some(functions) = functions {
        config.enable_incremental_compilation(functions)?;
    }
    Engine::new(config.parallel_compilation(true))
}

/// Links the host interfaces of plugins: `log`, `lookups`, `state` and `timers`.
pub(crate) fn linker(engine: &Engine) -> wasmtime::Result<Linker<Guest>> {
    let mut linker = Linker::new(engine);
    linker.instance(LOG)?.func_wrap("write", Guest::log)?;
    lookups::link(&mut linker.instance(LOOKUPS)?)?;
    state::link(&mut linker.instance(STATE)?)?;
    timers::link(&mut linker.instance(TIMERS)?)?;
    Ok(linker)
}

fn base(form: &EngineLayout) -> Config {
    let mut config = Config::new();
    config
        .epoch_interruption(true)
        .consume_fuel(true)
        .max_wasm_stack(STACK_BYTES_MAX)
        .parallel_compilation(false)
        .concurrency_support(false);
    // With Mach ports, macOS can abort a process that starts children, as the compiler's are.
    config.macos_use_mach_ports(false);
    // The same batch gives the same result on every machine.
    config
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true);
    // A trap is reported with function names, if the guest has them. Offsets within the functions
    // would need a map as large as the code.
    config
        .wasm_backtrace_max_frames(NonZeroUsize::new(FRAMES_MAX))
        .generate_address_map(false);
    if let Some(bytes) = form.reservation {
        config
            .memory_reservation(bytes)
            .memory_reservation_for_growth(0)
            .memory_guard_size(GUARD_BYTES)
            .guard_before_linear_memory(false);
    }
    config
}

/// Configures the pool. Core instances are only counted, and reserve nothing. A table takes address
/// space, and memory once it is used.
fn pool(limits: &Limits) -> PoolingAllocationConfig {
    let each = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let mut pool = PoolingAllocationConfig::new();
    pool.total_component_instances(limits.instances_max)
        .total_stacks(limits.instances_max)
        .total_memories(limits.instances_max)
        .total_core_instances(limits.instances_max.saturating_mul(16))
        .total_tables(limits.instances_max.saturating_mul(2) + SPARE_TABLES)
        .max_memory_size(limits.memory_bytes_max)
        .table_elements(limits.table_elements_max)
        .max_core_instances_per_component(each(limits.core_instances_max))
        .max_memories_per_component(each(limits.memories_max))
        .max_tables_per_component(each(limits.tables_max))
        .max_unused_warm_slots(16)
        .pagemap_scan(Enabled::Auto);
    pool
}

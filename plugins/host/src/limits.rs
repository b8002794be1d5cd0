//! [`Limits`]: the resource limits of plugins.

use std::time::Duration;

use millrace_model::limit;

/// The memory budget for each slot of the instance pool.
const SLOT_BYTES: usize = 256 << 10;

/// Each slot reserves 4 GiB of address space, so these take half of all there is.
const SLOTS_MAX: usize = 16_000;

/// The memory mappings of a slot: four for a linear memory, and two for a stack.
const SLOT_MAPPINGS: usize = 6;

/// The mappings that are left for threads, compiled code and the allocator.
const OTHER_MAPPINGS: usize = 4_096;

/// The maximum number of concurrent calls per binding, regardless of the thread count.
const BINDING_RUNS_MAX: usize = 32;

/// Resource limits for each plugin, and for all plugins of the node. Every field has a safe
/// default.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Largest component, in bytes.
    pub component_bytes_max: usize,
    /// Memory of one instance, over all its linear memories, in bytes.
    pub memory_bytes_max: usize,
    /// Memory of all instances, running and idle, in bytes. At least twice `memory_bytes_max`.
    pub node_memory_bytes_max: usize,
    /// Longest wait for this memory, after which a run is refused as overloaded.
    pub memory_wait_max: Duration,
    /// Elements of one table. Components made from JavaScript need some 7,700.
    pub table_elements_max: usize,
    /// Core instances within one component instance. Components made from Python have about 110,
    /// from 38 modules.
    pub core_instances_max: usize,
    /// Linear memories within one component instance.
    pub memories_max: usize,
    /// Tables within one component instance.
    pub tables_max: usize,
    /// Running time of one call, excluding waits. Checked about once a millisecond. This limit and
    /// `fuel_max` grow with [`limit::plugin_call_units`].
    pub run_time_max: Duration,
    /// Running time for each of instantiating, describing and configuring. A new instance's first
    /// call may get it too. Each of these phases has ten times `fuel_max`.
    pub start_time_max: Duration,
    /// Instructions of one call, as wasmtime counts them. Unlike a limit of time, it stops a call
    /// at the same point on every machine.
    pub fuel_max: u64,
    /// Bytes that one call may return.
    pub output_bytes_max: usize,
    /// Events of one call.
    pub batch_events_max: usize,
    /// Bytes of data in one call. A larger event gets a call of its own.
    pub batch_bytes_max: usize,
    /// Concurrent calls of one binding (subscription).
    pub binding_runs_max: usize,
    /// Requests that may wait at one binding. Further publishes are refused as overloaded.
    pub binding_waiting_max: usize,
    /// Longest wait at a binding, after which a request is refused as overloaded.
    pub binding_wait_max: Duration,
    /// Running time that one run of a binding may spend on isolating the bad events of a failed
    /// batch. Retries get the same time again.
    pub isolation_time_max: Duration,
    /// Component instances at the same time, over all bindings. Together they have at most 16 times
    /// as many core instances, of which a component made from Python takes 110. 0 makes each
    /// instance on demand, without a pool and without this limit.
    pub instances_max: u32,
    /// Idle time after which an instance is dropped. Small ones stay longer.
    pub idle_time_max: Duration,
    /// Batches after which an instance is replaced, so that a leak in a guest stays small.
    pub instance_batches_max: u32,
    /// Growth of an instance since its first run, above which it is replaced, in bytes.
    pub instance_growth_bytes_max: usize,
    /// Compiled components kept in memory, in addition to those that subscriptions use.
    pub compiled_max: usize,
    /// Uploads that may wait for the compiler. Further uploads are refused as overloaded, but
    /// stored versions always wait.
    pub compile_waiting_max: usize,
    /// Processor time of a compilation, which outlives the request that started it.
    pub compile_time_max: Duration,
    /// Memory of unfinished plans over all requests, in bytes. A request counts only above 64 KiB.
    pub node_plans_bytes_max: usize,
    /// Largest component that counts as small, in bytes: small ones have a compiler of their own.
    pub small_component_bytes_max: usize,
    /// Processor time after which the compilation of a small component is restarted as a large one.
    pub small_compile_time_max: Duration,
    /// Memory that a compilation may take, in bytes. Components made from JavaScript and Python
    /// take 320 MB.
    pub compile_memory_bytes_max: u64,
    /// Locals of one function, including parameters, times its branches. The compiler's memory
    /// grows with this product.
    pub function_flow_max: u64,
    /// Largest compiled component, in bytes. Those made from JavaScript and Python have 40 MB.
    pub artifact_bytes_max: u64,
    /// Bytes of compiled components on disk. Above it, the oldest unused ones are deleted first.
    pub cache_bytes_max: u64,
    /// Largest function cache of one account, in bytes. It counts towards `cache_bytes_max`.
    pub function_cache_bytes_max: usize,
    /// Smallest component that uses the function cache, in bytes. A smaller one is compiled in
    /// about the time that reading and writing a full cache takes.
    pub function_cache_component_bytes_min: usize,
    /// Longest wait for a plugin that is being compiled, after which events are refused.
    pub load_wait_max: Duration,
    /// Lines of log that one call may write.
    pub log_lines_max: u32,
    /// Length of one line of log, in bytes. A longer line is cut, but its whole length counts
    /// towards the bytes that one call may write.
    pub log_line_bytes_max: usize,
}

impl Limits {
    /// The defaults for a node with this many request threads, and this memory for instances.
    #[must_use]
    pub fn for_node(threads: usize, memory_bytes: usize) -> Self {
        let limits = Self::default();
        Self {
            node_memory_bytes_max: memory_bytes,
            instances_max: slots(memory_bytes, millrace_platform::mappings_max()),
            binding_runs_max: threads.clamp(limits.binding_runs_max, BINDING_RUNS_MAX),
            ..limits
        }
    }

    /// Bytes of log after which the further lines of a call are not even decoded.
    pub(crate) fn log_bytes_max(&self) -> usize {
        usize::try_from(self.log_lines_max)
            .unwrap_or(usize::MAX)
            .saturating_mul(self.log_line_bytes_max)
    }
}

/// Sizes the instance pool. A process that runs out of mappings aborts at its next allocation.
fn slots(memory_bytes: usize, mappings_max: Option<usize>) -> u32 {
    let free_mappings = mappings_max
        .unwrap_or(usize::MAX)
        .saturating_sub(OTHER_MAPPINGS);
    let slots = (memory_bytes / SLOT_BYTES).min(free_mappings / SLOT_MAPPINGS);
    u32::try_from(slots.clamp(256, SLOTS_MAX)).expect("SLOTS_MAX fits")
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            component_bytes_max: limit::COMPONENT_BYTES_MAX,
            memory_bytes_max: limit::PLUGIN_MEMORY_BYTES_MAX,
            node_memory_bytes_max: 512 << 20,
            memory_wait_max: Duration::from_secs(10),
            table_elements_max: 20_000,
            core_instances_max: 200,
            memories_max: 4,
            tables_max: 32,
            run_time_max: Duration::from_millis(limit::PLUGIN_CALL_MS_MAX),
            start_time_max: Duration::from_millis(limit::PLUGIN_SETUP_MS_MAX),
            fuel_max: limit::PLUGIN_CALL_FUEL_MAX,
            output_bytes_max: limit::PLUGIN_OUTPUT_BYTES_MAX,
            batch_events_max: 64,
            batch_bytes_max: limit::EVENT_BYTES_MAX,
            binding_runs_max: 4,
            binding_waiting_max: 256,
            binding_wait_max: Duration::from_secs(2),
            isolation_time_max: Duration::from_secs(2),
            instances_max: 256,
            idle_time_max: Duration::from_secs(30),
            instance_batches_max: 10_000,
            instance_growth_bytes_max: 32 << 20,
            compiled_max: 64,
            compile_waiting_max: 8,
            compile_time_max: Duration::from_secs(600),
            small_component_bytes_max: 2 << 20,
            // Enough for the shipped `jq` on a slow core.
            small_compile_time_max: Duration::from_secs(30),
            compile_memory_bytes_max: 1 << 30,
            function_flow_max: 8_000_000,
            artifact_bytes_max: 256 << 20,
            cache_bytes_max: 4 << 30,
            function_cache_bytes_max: 128 << 20,
            function_cache_component_bytes_min: 512 << 10,
            load_wait_max: Duration::from_secs(10),
            node_plans_bytes_max: 256 << 20,
            log_lines_max: 100,
            log_line_bytes_max: 4096,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_calls_follow_the_threads_within_bounds() {
        let runs = [1, 15, 200].map(|threads| Limits::for_node(threads, 0).binding_runs_max);
        assert_eq!(runs, [4, 15, 32]);
    }

    #[test]
    fn the_pool_grows_with_the_budget_up_to_the_limits_of_the_system() {
        assert_eq!(slots(512 << 20, Some(65_530)), 2_048);
        assert_eq!(slots(8 << 30, Some(65_530)), 10_239);
        assert_eq!(slots(8 << 30, None), 16_000);
    }
}

//! The temporary states on which the stateful versions of a backtest run.

use std::sync::Arc;

use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::rollout::backtest::{BacktestState, BacktestTimers, InitialState};
use millrace_model::rollout::score::Both;

use crate::ServiceError;
use crate::messaging::plugin_state::StepMemory;

/// The memory limit for the state of one version, checked after each call of the host.
pub(in crate::rollout) const STATE_BYTES_MAX: u64 = 32 << 20;

/// The estimated memory of an entry besides its key and value.
pub(in crate::rollout) const KEY_OVERHEAD_BYTES: u64 = 128;

/// The maximum number of timers that fire in one backtest. The range of events does not bound them.
const TIMERS_MAX: u64 = 1_000_000;

/// A state for the current version and one for the candidate. Both start empty.
pub(super) struct ScratchStates([Arc<StepMemory>; 2]);

impl ScratchStates {
    pub(super) fn new() -> Self {
        Self([(); 2].map(|()| Arc::new(StepMemory::empty())))
    }

    /// Returns the handles through which the plugin host uses the states.
    pub(super) fn lend(&self) -> [Arc<dyn PluginStateAccess>; 2] {
        self.0.each_ref().map(StepMemory::lend)
    }

    /// Frees expired and deleted values, and returns the size of the rest. `timers` are those that
    /// have fired so far.
    pub(super) fn compact(&self, mut timers: BacktestTimers) -> BacktestState {
        let [from, to] = self.0.each_ref().map(|state| state.compact());
        let both = |from, to| Both { from, to };
        timers.pending = both(from.timers.keys, to.timers.keys);
        BacktestState {
            start: InitialState::Empty,
            keys: both(from.values.keys, to.values.keys),
            bytes: both(
                from.values.bytes + from.timers.bytes,
                to.values.bytes + to.timers.bytes,
            ),
            timers: (timers != BacktestTimers::default()).then_some(timers),
        }
    }
}

/// Fails a backtest whose states have outgrown their memory by the event `sequence`. Letting the
/// writes fail instead would report failures that a deployment would not have.
pub(super) fn check_size(state: &BacktestState, sequence: u64) -> Result<(), ServiceError> {
    let BacktestState { keys, bytes, .. } = state;
    let timers = state.timers.unwrap_or_default();
    if timers.compared > TIMERS_MAX {
        let detail = format!(
            "more than {TIMERS_MAX} timers have fired after event {sequence}: backtest fewer or \
             newer events, and check whether a timer sets itself again and again"
        );
        return Err(ServiceError::problem("", "limit_reached", detail));
    }

    let sizes = [
        ("current", keys.from + timers.pending.from, bytes.from),
        ("new", keys.to + timers.pending.to, bytes.to),
    ];
    for (version, keys, bytes) in sizes {
        if bytes + keys * KEY_OVERHEAD_BYTES > STATE_BYTES_MAX {
            let detail = format!(
                "the temporary state of the {version} version exceeds {} MiB after event \
                 {sequence}, with {keys} keys: backtest fewer events",
                STATE_BYTES_MAX >> 20
            );
            return Err(ServiceError::problem("", "limit_reached", detail));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use millrace_model::Timestamp;
    use millrace_model::messaging::state::{Value, Write};

    use super::*;

    #[tokio::test]
    async fn only_unexpired_values_count_toward_the_limit() {
        let states = ScratchStates::new();
        let [_, new] = states.lend();
        let bytes = Bytes::from(vec![0; 64 << 10]);
        for number in 0..512 {
            let value = Value {
                bytes: bytes.clone(),
                expires_at: Some(Timestamp(10 + number)),
            };
            let (key, value) = (number.to_string(), Some(value));
            new.begin(Timestamp(0));
            assert_eq!(new.write(Write { key, value }).await, Ok(Ok(())));
            new.end(true);
        }
        let error = check_size(&states.compact(BacktestTimers::default()), 512)
            .expect_err("32 MiB of values");
        assert_eq!(error.code(), "limit_reached");
        assert!(error.to_string().contains("the new version"), "{error}");
        new.begin(Timestamp(21));
        let state = states.compact(BacktestTimers::default());
        assert_eq!(state.keys, Both { from: 0, to: 500 });
        check_size(&state, 513).expect("12 values have expired");
    }
}

//! Generates the random steps of the queue move test.

use millrace_model::log::command::SettleVerb;
use proptest::prelude::*;

/// The number of data groups.
pub(crate) const GROUPS: u32 = 3;

/// The number of queues.
pub(crate) const QUEUES: u32 = 2;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Op {
    Wait(u64),
    Send(u32, u64, Option<u64>, Option<u8>),
    Receive(u32, u32, u64),
    Settle(u32, usize, SettleVerb),
    Purge(u32),
    /// Redrives this many entries to the other queue, if both are in one group.
    Redrive(u32, u32),
    /// Rewinds by this many milliseconds.
    Rewind(u32, u64),
    Configure(u32, Option<u64>),
    /// Starts to move a queue to a group.
    Move(u32, u32),
    /// Makes a group adopt its catalog updates.
    Adopt(u32),
    /// Sends the next part of a queue with at most this many entries, or repeats the last part.
    HandOver(u32, usize, bool),
    /// The mover of a queue loses its progress.
    Forget(u32),
    Reopen(u32),
    /// Whether requests are routed by an outdated catalog from now on.
    Lag(bool),
}

pub(crate) fn command() -> impl Strategy<Value = Op> {
    let queue = || 1..=QUEUES;
    let group = || 1..=GROUPS;
    let delay =
        || prop_oneof![3 => Just(None), 1 => Just(Some(0)), 2 => (1..4_000_u64).prop_map(Some)];
    let lease = || prop_oneof![1 => Just(0_u64), 4 => 1..6_000_u64];
    let verb = prop_oneof![
        8 => Just(SettleVerb::Ack),
        4 => prop::option::of(lease()).prop_map(|delay_ms| SettleVerb::Nack { delay_ms }),
        1 => Just(SettleVerb::Reject),
        2 => Just(SettleVerb::Return),
        3 => lease().prop_map(|visibility_ms| SettleVerb::Extend { visibility_ms }),
    ];
    prop_oneof![
        3 => (0..2_500_u64).prop_map(Op::Wait),
        10 => (queue(), 1..4_u64, delay(), prop::option::weighted(0.3, 0..4_u8))
            .prop_map(|(queue, count, delay, key)| Op::Send(queue, count, delay, key)),
        10 => (queue(), 1..4_u32, lease()).prop_map(|(queue, max, ms)| Op::Receive(queue, max, ms)),
        15 => (queue(), 0..40_usize, verb)
            .prop_map(|(queue, at, verb)| Op::Settle(queue, at, verb)),
        1 => queue().prop_map(Op::Purge),
        3 => (queue(), 1..5_u32).prop_map(|(queue, max)| Op::Redrive(queue, max)),
        3 => (queue(), 0..8_000_u64).prop_map(|(queue, ago)| Op::Rewind(queue, ago)),
        1 => (queue(), prop::option::of(1..9_u64))
            .prop_map(|(queue, max)| Op::Configure(queue, max)),
        4 => (queue(), group()).prop_map(|(queue, to)| Op::Move(queue, to)),
        12 => group().prop_map(Op::Adopt),
        16 => (queue(), 1..4_usize, prop::bool::weighted(0.2))
            .prop_map(|(queue, max, again)| Op::HandOver(queue, max, again)),
        2 => queue().prop_map(Op::Forget),
        1 => group().prop_map(Op::Reopen),
        1 => any::<bool>().prop_map(Op::Lag),
    ]
}

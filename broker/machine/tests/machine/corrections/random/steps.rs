//! Generates the random steps.

use proptest::collection::vec;
use proptest::prelude::*;

/// The key, the delay and the time to live of a message, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) key: u64,
    pub(super) delay_ms: u64,
    pub(super) ttl_ms: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) enum Op {
    /// Publishes an event, which gets no message unless the flag is set.
    Publish(Shape, bool),
    Send(Shape),
    /// The most messages, and the most of one key.
    Receive(u32, u32),
    /// Settles one of the last receipts with this verb.
    Settle(usize, &'static str),
    PurgeOne(usize),
    PurgeAll,
    Tick,
    /// Commits the planned corrections.
    Commit,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// The commands for each group are applied as one batch.
    Batch(Vec<Op>),
    /// Plans corrections for some of the last events, each with a delay and a time to live.
    Plan(Vec<(usize, Shape)>),
    Wait(u64),
    /// Carries up to this many items of each outbox.
    Carry(usize),
    Move(u32),
    /// Sends up to this many parts of a move, with one entry each.
    HandOver(usize),
    Reopen,
}

fn shape() -> impl Strategy<Value = Shape> {
    let delay_ms = prop_oneof![3 => Just(0), 1 => 1..20_000_u64];
    let ttl_ms = prop::option::weighted(0.2, 1..40_000_u64);
    (1..3_u64, delay_ms, ttl_ms).prop_map(|(key, delay_ms, ttl_ms)| Shape {
        key,
        delay_ms,
        ttl_ms,
    })
}

fn op() -> impl Strategy<Value = Op> {
    let verb = prop::sample::select(&["ack", "nack=0", "nack=8000", "nack=8000", "return"][..]);
    let publish = (shape(), prop::bool::weighted(0.7));
    prop_oneof![
        30 => publish.prop_map(|(shape, is_routed)| Op::Publish(shape, is_routed)),
        6 => shape().prop_map(Op::Send),
        12 => (1..4_u32, 1..4_u32).prop_map(|(max, per_key)| Op::Receive(max, per_key)),
        20 => (0..4_usize, verb).prop_map(|(choice, verb)| Op::Settle(choice, verb)),
        2 => (0..20_usize).prop_map(Op::PurgeOne),
        1 => Just(Op::PurgeAll),
        8 => Just(Op::Tick),
        20 => Just(Op::Commit),
    ]
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        24 => vec(op(), 1..5).prop_map(Step::Batch),
        10 => vec((0..12_usize, shape()), 1..4).prop_map(Step::Plan),
        5 => prop_oneof![3 => 0..3_000_u64, 1 => 10_000..15_000_u64].prop_map(Step::Wait),
        8 => (1..8_usize).prop_map(Step::Carry),
        1 => (1..=3_u32).prop_map(Step::Move),
        5 => (1..12_usize).prop_map(Step::HandOver),
        1 => Just(Step::Reopen),
    ]
}

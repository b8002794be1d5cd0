//! Generates the random steps of the property tests.

use millrace_model::config::queue::{DeadLetter, Overflow};
use millrace_model::log::command::{Deduplication, EventDeduplication, EventOptions, SettleVerb};
use millrace_model::messaging::transaction::{OnSilence, Transactions};
use millrace_model::{DeduplicationKey, Name, QueueConfig, QueueKind, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::words::declined;

/// The number of local queue slots.
pub(crate) const QUEUES: u32 = 4;

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Wait(u64),
    /// Commands are applied, as one batch.
    Batch(Vec<Op>),
    /// The machine is opened again from its rows.
    Reopen,
}

/// A command whose ids and receipts are filled in when it runs.
#[derive(Clone, Debug)]
pub(crate) enum Op {
    Configure(u32, Config),
    /// Changes the flow control of a queue, and keeps the rest of its configuration.
    Limit(u32, Limits),
    Delete(u32),
    Publish(u32, Vec<Event>, Option<(u8, u64)>, bool),
    Send(u32, Vec<Options>, Option<(u8, u64)>),
    /// The last field is the attempt id of a repeatable receive.
    Receive(u32, u32, Option<u64>, Option<u64>),
    Settle(u32, Vec<(usize, SettleVerb)>),
    Purge(u32, Option<u64>),
    Redrive(u32, Option<u32>, u32),
    /// Starts a background redrive: the queue, its target, and the rate per second.
    StartRedrive(u32, Option<u32>, Option<u32>),
    StopRedrive(u32, u64),
    RedriveParked(u32, Vec<(u64, Event)>),
    Discard(u32, Option<u64>),
    /// Rewinds a queue by this many milliseconds, from a sequence on.
    Rewind(u32, u64, u64),
    /// Commits a transaction with these events, or rolls it back if there are none.
    EndTransaction(u32, u64, Vec<Event>),
    Tick,
    Forget(u32),
    /// The source group, the offset from its last applied sequence, the items, and whether the
    /// revision is too new.
    Deliver(u32, u64, Vec<Arriving>, bool),
    Delivered(u32, u64),
    /// Sets a topic's retention time and size.
    Keep(u32, Option<u64>, u64),
    GiveWay(u64),
}

/// Deliveries with their delays and own forms, parks, and the options of the event.
pub(crate) type Event = (Vec<(u32, Option<u64>, bool)>, Vec<u32>, Options);

/// The delay and the key of one event.
pub(crate) type Options = (Option<u64>, Option<(u8, u64)>);

/// An item from another group: whether it is for a queue, its slot, its delay, and its time in
/// transit.
pub(crate) type Arriving = (bool, u32, Option<u64>, u64);

/// A queue's delay, retention, entry limit, dead-letter rule and retry delays.
pub(crate) type Config = (u64, Option<u64>, Option<u64>, Option<(u32, u32)>, Vec<u64>);

/// The flow control of a queue.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    pub(crate) paused: bool,
    pub(crate) max_leased: Option<u32>,
    pub(crate) max_leased_per_key: Option<u32>,
}

impl Limits {
    pub(crate) fn set(self, config: &mut QueueConfig) {
        let is_fair = config.kind == QueueKind::Fair;
        config.paused = self.paused;
        config.max_leased = self.max_leased;
        config.max_leased_per_key = self.max_leased_per_key.filter(|_| is_fair);
    }
}

pub(crate) fn limits() -> impl Strategy<Value = Limits> {
    let (all, key) = (
        prop::option::weighted(0.3, 1..6_u32),
        prop::option::weighted(0.8, 1..4_u32),
    );
    (prop::bool::weighted(0.1), all, key).prop_map(|(paused, max_leased, max_leased_per_key)| {
        Limits {
            paused,
            max_leased,
            max_leased_per_key,
        }
    })
}

fn queue() -> impl Strategy<Value = u32> {
    1..=QUEUES
}

/// A queue of this group, or of another one.
fn any_queue() -> impl Strategy<Value = u32> {
    prop_oneof![4 => queue(), 1 => QUEUES + 1..=QUEUES + 2]
}

fn delay() -> impl Strategy<Value = Option<u64>> {
    prop_oneof![4 => Just(None), 1 => Just(Some(0)), 2 => (1..5_000_u64).prop_map(Some)]
}

fn key() -> impl Strategy<Value = Option<(u8, u64)>> {
    prop_oneof![3 => Just(None), 1 => (0..3_u8, 0..2_u64).prop_map(Some)]
}

fn event() -> impl Strategy<Value = Event> {
    let delivery = (any_queue(), delay(), any::<bool>());
    let parks = prop_oneof![4 => Just(vec![]), 1 => vec(1..4_u32, 1..3)];
    (vec(delivery, 0..4), parks, options())
}

fn options() -> impl Strategy<Value = Options> {
    (delay(), key())
}

fn config() -> impl Strategy<Value = Config> {
    let delay = prop_oneof![3 => Just(0), 1 => 1..4_u64];
    let retention = prop_oneof![1 => Just(None), 1 => (60..100_u64).prop_map(Some)];
    let max = prop_oneof![3 => Just(None), 1 => (1..12_u64).prop_map(Some)];
    let dead = prop_oneof![1 => Just(None), 2 => (queue(), 1..4_u32).prop_map(Some)];
    (delay, retention, max, dead, vec(0..4_u64, 0..3))
}

fn settlements() -> impl Strategy<Value = Vec<(usize, SettleVerb)>> {
    let ms = || prop_oneof![1 => Just(0), 1 => 1..5_000_u64];
    let verb = prop_oneof![
        8 => Just(SettleVerb::Ack),
        6 => prop::option::of(ms()).prop_map(|delay_ms| SettleVerb::Nack { delay_ms }),
        2 => Just(SettleVerb::Reject),
        4 => Just(SettleVerb::Return),
        2 => Just(SettleVerb::Succeed),
        3 => ms().prop_map(|delay_ms| SettleVerb::Fail { delay_ms }),
        3 => ms().prop_map(|visibility_ms| SettleVerb::Extend { visibility_ms }),
    ];
    vec((0..1_000_usize, verb), 1..6)
}

fn command() -> impl Strategy<Value = Op> {
    let lease =
        prop_oneof![2 => Just(None), 1 => Just(Some(0)), 2 => (1..8_000_u64).prop_map(Some)];
    let publish = (
        1..3_u32,
        vec(event(), 1..4),
        key(),
        prop::bool::weighted(0.1),
    );
    prop_oneof![
        1 => (queue(), config()).prop_map(|(queue, config)| Op::Configure(queue, config)),
        4 => (prop_oneof![Just(1), queue()], limits())
            .prop_map(|(queue, limits)| Op::Limit(queue, limits)),
        1 => queue().prop_map(Op::Delete),
        6 => publish.prop_map(|(topic, events, key, old)| Op::Publish(topic, events, key, old)),
        6 => (queue(), vec(options(), 1..5), key())
            .prop_map(|(queue, events, key)| Op::Send(queue, events, key)),
        12 => (queue(), 0..6_u32, lease, prop::option::weighted(0.2, 0..3_u64))
            .prop_map(|(queue, max, lease, attempt)| Op::Receive(queue, max, lease, attempt)),
        17 => (queue(), settlements()).prop_map(|(queue, items)| Op::Settle(queue, items)),
        1 => (queue(), prop::option::weighted(0.7, 1..12_u64))
            .prop_map(|(queue, sequence)| Op::Purge(queue, sequence)),
        3 => (queue(), prop::option::weighted(0.3, any_queue()), 0..6_u32)
            .prop_map(|(queue, to, max)| Op::Redrive(queue, to, max)),
        2 => (queue(), prop::option::weighted(0.3, queue()), prop::option::of(1..60_u32))
            .prop_map(|(queue, to, rate)| Op::StartRedrive(queue, to, rate)),
        1 => (queue(), 1..4_u64).prop_map(|(queue, id)| Op::StopRedrive(queue, id)),
        2 => (1..3_u32, vec((1..6_u64, event()), 1..3))
            .prop_map(|(subscription, events)| Op::RedriveParked(subscription, events)),
        1 => (1..3_u32, prop::option::weighted(0.8, 1..6_u64))
            .prop_map(|(subscription, sequence)| Op::Discard(subscription, sequence)),
        3 => (queue(), 1..20_u64, vec(event(), 0..3))
            .prop_map(|(queue, sequence, events)| Op::EndTransaction(queue, sequence, events)),
        2 => (queue(), 0..90_000_u64, 0..8_u64)
            .prop_map(|(queue, ago, from)| Op::Rewind(queue, ago, from)),
        8 => Just(Op::Tick),
        4 => (2..4_u32, 0..4_u64, vec(arriving(), 1..5), prop::bool::weighted(0.1))
            .prop_map(|(from, at, items, is_new)| Op::Deliver(from, at, items, is_new)),
        4 => (2..4_u32, 0..5_u64).prop_map(|(to, count)| Op::Delivered(to, count)),
        1 => (1..3_u32).prop_map(Op::Forget),
        2 => (1..3_u32, prop::option::weighted(0.8, 1..9_000_u64), kept_bytes())
            .prop_map(|(topic, ms, bytes)| Op::Keep(topic, ms, bytes)),
        1 => (0..60_u64).prop_map(Op::GiveWay),
    ]
}

/// Generates a topic's size limit. A published event has 9 bytes.
fn kept_bytes() -> impl Strategy<Value = u64> {
    prop_oneof![1 => Just(0), 4 => 1..200_u64, 2 => Just(1 << 20)]
}

fn arriving() -> impl Strategy<Value = Arriving> {
    let late = prop_oneof![2 => Just(0), 2 => 0..3_000_u64, 1 => 0..70_000_u64];
    (prop::bool::weighted(0.8), 1..=QUEUES + 1, delay(), late)
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => prop_oneof![3 => 0..3_000_u64, 1 => 0..70_000_u64].prop_map(Step::Wait),
        8 => vec(command(), 1..4).prop_map(Step::Batch),
        1 => Just(Step::Reopen),
    ]
}

/// A step in which the entries of one queue are likely to be received many times.
pub(crate) fn failing_step(queue: u32) -> impl Strategy<Value = Step> {
    let lease = prop_oneof![3 => Just(Some(0)), 2 => (1..2_000_u64).prop_map(Some)];
    let nack = (0..1_000_usize, Just(SettleVerb::Nack { delay_ms: None }));
    let command = prop_oneof![
        3 => vec(options(), 1..3).prop_map(move |events| Op::Send(queue, events, None)),
        14 => (1..5_u32, lease).prop_map(move |(max, lease)| Op::Receive(queue, max, lease, None)),
        6 => vec(nack, 1..6).prop_map(move |items| Op::Settle(queue, items)),
        3 => settlements().prop_map(move |items| Op::Settle(queue, items)),
        1 => limits().prop_map(move |limits| Op::Limit(queue, limits)),
        3 => Just(Op::Tick),
        2 => command(),
    ];
    prop_oneof![
        4 => (0..1_500_u64).prop_map(Step::Wait),
        10 => vec(command, 1..4).prop_map(Step::Batch),
        1 => Just(Step::Reopen),
    ]
}

/// Builds an event's options. Its key never equals that of a request.
pub(crate) fn event_options((delay_ms, key): Options) -> EventOptions {
    let once = key.map(|(key, request)| EventDeduplication {
        key: DeduplicationKey {
            key: [100 + key; 16],
            request,
        },
        window_ms: 1_500,
    });
    // A run begins at a million; some of these times have passed.
    let deliver_at = delay_ms.filter(|ms| ms % 5 == 3);
    EventOptions {
        delay_ms,
        once,
        deliver_at: deliver_at.map(|ms| Timestamp(1_000_000 + 20 * ms)),
    }
}

/// Builds the idempotency key of a request, some of whose events were already declined.
pub(crate) fn deduplication((key, request): (u8, u64)) -> Deduplication {
    Deduplication {
        key: DeduplicationKey {
            key: [key; 16],
            request,
        },
        window_ms: 2_000,
        declined: (0..request as u32 % 3)
            .map(|at| (at, declined("no")))
            .collect(),
    }
}

/// Builds the idempotency key of a commit or rollback.
pub(crate) fn transaction(sequence: u64, is_commit: bool) -> EventDeduplication {
    EventDeduplication {
        key: DeduplicationKey {
            key: [200 + sequence as u8; 16],
            request: u64::from(is_commit),
        },
        window_ms: 3_000,
    }
}

/// The configuration of a queue of this kind. Fair queues keep transactions.
pub(crate) fn queue_config(
    kind: QueueKind,
    (delay, retention, max, retries): (u64, Option<u64>, Option<u64>, Vec<u64>),
    dead: Option<(Name, u32)>,
) -> QueueConfig {
    let on_silence = match delay {
        0 => OnSilence::Park,
        _ => OnSilence::RollBack,
    };
    QueueConfig {
        visibility_seconds: 5,
        delay_seconds: delay,
        retention_seconds: retention,
        max_entries: max,
        max_bytes: max.filter(|max| max % 3 == 0).map(|max| 8 * max),
        overflow: match max {
            Some(max) if max % 2 == 0 => Overflow::DropOldest,
            _ => Overflow::Refuse,
        },
        ttl_seconds: (retries.len() == 1).then_some(15 + delay),
        kind,
        rewind_seconds: 20 * retries.len() as u64,
        retry_seconds: retries,
        dead_letter: dead.map(|(queue, max_receives)| DeadLetter {
            queue,
            max_receives,
            expired: max_receives % 2 == 0,
        }),
        transactions: (kind == QueueKind::Fair).then_some(Transactions {
            max_queries: 2,
            on_silence,
            ..Transactions::default()
        }),
        ..QueueConfig::default()
    }
}

/// One queue of each kind.
pub(crate) fn kind(queue: u32) -> QueueKind {
    match queue % 4 {
        0 => QueueKind::Fifo,
        1 => QueueKind::Fair,
        2 => QueueKind::Priority,
        _ => QueueKind::Standard,
    }
}

pub(crate) fn name(queue: u32) -> Name {
    Name::new(&format!("queue{queue}")).unwrap()
}

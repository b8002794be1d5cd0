//! Deliberate violations, which prove that the checkers can detect them.

use crate::scene::{Phase, SimulationState};

/// A violation to plant, usually once, some time after the load has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plant {
    /// An acknowledged event disappears without being delivered.
    Lost,
    /// An acked entry stays in its queue.
    Back,
    /// An event is delivered that was never published.
    Ghost,
    /// One byte of an event is changed.
    Byte,
    /// A batch takes effect twice.
    Batch,
    /// A plugin ran twice: the plan has all its deliveries twice.
    Plan,
    /// One byte of a plugin's output is changed.
    Body,
    /// A dead letter stays in its source queue.
    Copy,
    /// One lease is granted twice.
    Lease,
    /// An entry is received more often than its limit allows.
    Often,
    /// A retry with the same idempotency key gets a different response.
    Answer,
    /// A node serves a catalog that is older than a confirmed one.
    Catalog,
    /// The idempotency keys in the source group of a move are ignored.
    Keys,
    /// A move ends before the queue has arrived, which loses its keys or its entries.
    End,
    /// An entry overtakes another one.
    Order,
    /// An entry of the FIFO queue is delivered out of order.
    Lane,
    /// A publish to the FIFO queue succeeds before the group of the queue has the event.
    Relay,
    /// An entry is delivered with a different sequence than it was accepted with.
    Number,
    /// A retained event differs from the published one by a byte.
    Kept,
    /// One queue of a transaction has not got the event.
    Half,
    /// A group applies plans before it has adopted the catalog change that they depend on.
    Ahead,
    /// A revoked right still grants access.
    Right,
    /// A scheduled event is delivered twice.
    Again,
    /// A scheduled event is not delivered.
    Missed,
    /// An event that was never pushed counts as accepted.
    Post,
    /// An event is pushed more often than its limit allows.
    Tries,
    /// An event is pushed while an earlier one with its key is pending.
    Turn,
    /// A plugin's state misses an event that its subscription has processed.
    State,
    /// A subscription processes events without advancing its cursor.
    Cursor,
    /// A replay ends before its last event.
    Replay,
    /// A topic drops events that a subscription still needs.
    Early,
    /// A topic does not record the results of a redo.
    Redo,
    /// Groups end with one replica.
    Replicas,
    /// The controller does not learn the zones.
    Zones,
    /// A node keeps a replica that has moved away.
    Stray,
    /// A topic's move ends before its rows have arrived.
    Topic,
    /// A partition increase ends while the old partitions still have their keys.
    Raise,
    /// A replica that returns to a node elects itself without its old log.
    Fence,
    /// A group is dissolved before its messages have arrived in other groups.
    Dissolve,
    /// A full disk stops a move that has begun.
    Stall,
    /// A full disk refuses acks.
    Drain,
    /// A redrive drops other messages, as it does at format 2.
    Repair,
    /// The retry of an accepted request is refused by a limit.
    Retry,
    /// A publish ignores the side of a change that its event has drawn.
    Mixture,
    /// An erasure reports success, and deletes nothing.
    Unerased,
    /// A link's target drops an event that it confirms.
    Link,
    /// A link's target stores an event before earlier ones.
    Crossed,
    /// A queue gives one lease more than its limit.
    Limit,
    /// A key gets one lease more than its limit.
    Tenant,
    /// A paused queue delivers.
    Pause,
    /// A queue below its limits delivers nothing for a while.
    Starve,
    /// A queue stays paused after its resume.
    Resume,
    /// A receive ignores `max_per_key`.
    Portion,
    /// A nack loses its reason.
    Reason,
    /// An ordered batch continues after a refusal.
    Unordered,
    /// A message that keeps failing comes back at once.
    Spin,
}

impl Plant {
    const OF_FLOW_CONTROL: [Self; 9] = [
        Self::Limit,
        Self::Tenant,
        Self::Pause,
        Self::Starve,
        Self::Resume,
        Self::Portion,
        Self::Reason,
        Self::Unordered,
        Self::Spin,
    ];

    /// Other plants run without that workload, so that a change to it does not change their seeds.
    pub(crate) fn needs_flow_control(self) -> bool {
        Self::OF_FLOW_CONTROL.contains(&self)
    }

    /// Parses the name that is given on the command line.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let all = [
            Self::Lost,
            Self::Back,
            Self::Ghost,
            Self::Byte,
            Self::Batch,
            Self::Plan,
            Self::Body,
            Self::Copy,
            Self::Lease,
            Self::Often,
            Self::Answer,
            Self::Catalog,
            Self::Keys,
            Self::End,
            Self::Order,
            Self::Lane,
            Self::Relay,
            Self::Number,
            Self::Kept,
            Self::Half,
            Self::Ahead,
            Self::Right,
            Self::Again,
            Self::Missed,
            Self::Post,
            Self::Tries,
            Self::Turn,
            Self::State,
            Self::Cursor,
            Self::Replay,
            Self::Early,
            Self::Redo,
            Self::Replicas,
            Self::Zones,
            Self::Stray,
            Self::Topic,
            Self::Raise,
            Self::Fence,
            Self::Dissolve,
            Self::Stall,
            Self::Drain,
            Self::Repair,
            Self::Retry,
            Self::Mixture,
            Self::Unerased,
            Self::Link,
            Self::Crossed,
        ];
        all.into_iter()
            .chain(Self::OF_FLOW_CONTROL)
            .find(|plant| format!("{plant:?}").to_lowercase() == name)
    }
}

impl SimulationState {
    /// Whether to plant this fault now. Returns true at most once.
    pub(crate) fn is_planted(&self, plant: Plant) -> bool {
        /// By then, the queues have messages.
        const FROM_MS: u64 = 5_000;
        let now = self.phase.get() == Phase::Load && self.now_ms.get() >= FROM_MS;
        let done = now && self.plant.get() == Some(plant);
        if done {
            self.plant.set(None);
            self.log(format!("planted: {plant:?}"));
        }
        done
    }
}

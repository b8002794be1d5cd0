//! Broken promises on demand: a checker that finds nothing proves nothing.

use crate::scene::{Phase, Scene};

/// What is done once, some time after the load has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plant {
    /// An acknowledged event is gone, and nobody has got it.
    Lost,
    /// An acked entry stays in its queue.
    Back,
    /// Something comes that nobody has published.
    Ghost,
    /// A byte is another one.
    Byte,
    /// A batch takes effect twice.
    Batch,
    /// A plugin ran twice: the plan has all its deliveries twice.
    Plan,
    /// A byte of what a plugin made is another one.
    Body,
    /// A dead letter stays in the queue that it came from.
    Copy,
    /// One lease is given twice.
    Lease,
    /// An entry is received more often than it may be.
    Often,
    /// A retry with the same key is answered with something else.
    Answer,
    /// A catalog is shown that is older than a confirmed one.
    Catalog,
    /// What the group that a queue leaves knows of a key is not heeded.
    Keys,
    /// A move is said to be over before the queue has come: its keys are gone, or its entries.
    End,
    /// An entry overtakes another one.
    Order,
    /// An entry of the FIFO queue comes before its turn.
    Lane,
    /// A publish to the FIFO queue succeeds before the group of the queue has the event.
    Relay,
    /// An entry gets another number on its way.
    Number,
    /// A topic keeps another byte than was published.
    Kept,
    /// One queue of a transaction has not got the event.
    Half,
    /// Plans are followed before their group has adopted the change that they follow.
    Ahead,
    /// A right counts that was withdrawn.
    Right,
    /// An event of a schedule comes twice.
    Again,
    /// An event of a schedule does not come.
    Missed,
    /// An event that was never posted counts as taken.
    Post,
    /// An event is posted more often than it may be.
    Tries,
    /// An event is posted while an earlier one with its key waits.
    Turn,
    /// A plugin does not remember an event that its subscription has handled.
    State,
    /// A subscription handles events, and stays where it was.
    Cursor,
    /// A replay ends before its last event.
    Replay,
    /// A topic drops events that a subscription still needs.
    Early,
    /// A topic does not keep what a redo has made of its events.
    Redo,
    /// Groups end with one replica.
    Replicas,
    /// The controller does not learn the zones.
    Zones,
    /// A node keeps a replica that has moved away.
    Stray,
    /// A topic's move is said to be over before its rows have come.
    Topic,
    /// A raise is said to be over while the old partitions still have their keys.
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

    /// By the name that is given on the command line.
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
            Self::Link,
            Self::Crossed,
        ];
        all.into_iter()
            .chain(Self::OF_FLOW_CONTROL)
            .find(|plant| format!("{plant:?}").to_lowercase() == name)
    }
}

impl Scene {
    /// Whether `plant` is to be done now: true once at most.
    pub(crate) fn is_planted(&self, plant: Plant) -> bool {
        /// Something is there by then.
        const FROM_MS: u64 = 5_000;
        let now = self.phase.get() == Phase::Load && self.now_ms.get() >= FROM_MS;
        let done = now && self.plant.get() == Some(plant);
        if done {
            self.plant.set(None);
            self.tell(format!("planted: {plant:?}"));
        }
        done
    }
}

//! What can be wrong with a node or replica, and what follows from it.

use crate::GroupId;

/// One thing that is wrong with a node, or with one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Symptom {
    /// Its kind.
    pub condition: Condition,
    /// The replica's group; `None` if it concerns the whole node.
    pub group: Option<GroupId>,
    /// A sentence that names the node.
    pub text: String,
    /// The seconds of a stall or an offset, or the entries of a lag.
    pub amount: Option<u64>,
}

/// The kinds of symptoms, from the least to the most serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// It leads a group whose time is off by a recorded offset, and approaches real time.
    TimeConverging,
    /// It has repaired damage since its start.
    Repaired,
    /// Its plugin instances do not fit into their memory budget.
    PluginRestarts,
    /// It has missed polls several times.
    Unsteady,
    /// Its disk is slow, but so are those of the others.
    SlowSyncs,
    /// It leads a group whose time is off by an offset that is not recorded.
    TimeUnsynced,
    /// No majority of the voters' clocks agrees.
    ClockInDoubt,
    /// The replicas of one of its groups differ, and no majority of them agrees.
    Disputed,
    /// It had trouble a short time ago.
    Probation,
    /// It is compiling plugins after its start.
    Loading,
    /// It recently failed to take over a group.
    FailedTransfer,
    /// It recently gave up a group in which it committed nothing.
    Resigned,
    /// It has a damaged file, and is repairing it.
    Damaged,
    /// It has a damaged file, and could not repair it so far.
    Unrepaired,
    /// Its disk is much slower than that of another node.
    SlowDisk,
    /// It has no connection to a node that lacks even more connections.
    MissesPeer,
    /// It has no connection to another running node.
    CutOff,
    /// Its disk is too slow for heartbeats and elections.
    VerySlowDisk,
    /// Its disk refuses events.
    FullDisk,
    /// Its replica of group 0 is outvoted or in conflict.
    OtherCatalog,
    /// Its rows differ from those of the majority.
    Outvoted,
    /// Large packets between it and several other nodes are lost.
    LosesPackets,
    /// It is about to exit.
    Stopping,
    /// Its wall clock is minutes off.
    WrongClock,
    /// It is late with a write, a poll or its leader's entries, perhaps only for a moment.
    Late,
    /// It does not vote, and its group has enough voters.
    NoVote,
    /// It does not vote yet, and its group lacks a voter.
    Joining,
    /// It is seconds behind its leader.
    Behind,
    /// It gets no entries from its leader.
    NoAppends,
    /// It has stopped at a bad log entry, or at damaged rows that it cannot restore.
    Halted,
    /// It has stopped, because its leader's log contradicts the entries that it has applied.
    Conflict,
    /// Its disk completes no write.
    StalledDisk,
    /// It runs on an older copy of its data.
    RolledBack,
    /// It acknowledges heartbeats, but has not responded to polls for a while.
    Unresponsive,
    /// It connects to other nodes, but none can connect to it.
    Unreachable,
    /// It is down or unreachable.
    Silent,
}

/// What a condition means for leading a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leading {
    Fit,
    /// It gets a group only from a leader that is worse off, and keeps those that it has.
    Keeps,
    /// The same, but it hands its groups to a voter that is better off.
    Leaves,
    /// It gets a group only from a leader that cannot stay at all.
    Barred,
}

/// What a condition means for `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    Ready,
    /// It is not ready, as long as a node that is better off can take its clients.
    Yields,
    /// It takes no clients, and says so by itself if it can.
    Out,
}

pub(super) struct Effects {
    pub(super) is_copy: bool,
    pub(super) accepts_writes: bool,
    pub(super) leading: Leading,
    pub(super) readiness: Readiness,
    /// Whether it needs an operator if it lasts.
    pub(super) is_sickness: bool,
}

impl Condition {
    #[rustfmt::skip]
    #[allow(clippy::match_same_arms, reason = "a table with one row for each condition")]
    pub(super) fn effects(self) -> Effects {
        use Leading::{Barred, Fit, Keeps, Leaves};
        use Readiness::{Out, Ready, Yields};

        let (is_copy, accepts_writes, leading, readiness, is_sickness) = match self {
            Self::TimeConverging => (true,  true,  Fit,    Ready,  false),
            Self::Repaired       => (true,  true,  Fit,    Ready,  false),
            Self::PluginRestarts => (true,  true,  Fit,    Ready,  false),
            Self::Unsteady       => (true,  true,  Fit,    Ready,  false),
            Self::SlowSyncs      => (true,  true,  Fit,    Ready,  false),
            Self::TimeUnsynced   => (true,  true,  Fit,    Ready,  true),
            Self::ClockInDoubt   => (true,  true,  Fit,    Ready,  true),
            Self::Disputed       => (true,  true,  Fit,    Ready,  true),
            Self::Probation      => (true,  true,  Keeps,  Ready,  false),
            Self::Loading        => (true,  true,  Keeps,  Out,    false),
            Self::FailedTransfer => (true,  true,  Barred, Ready,  false),
            Self::Resigned       => (true,  true,  Barred, Ready,  false),
            Self::Damaged        => (false, true,  Leaves, Ready,  true),
            Self::Unrepaired     => (false, true,  Leaves, Ready,  true),
            Self::SlowDisk       => (true,  true,  Leaves, Ready,  true),
            Self::MissesPeer     => (true,  true,  Leaves, Ready,  false),
            Self::CutOff         => (true,  true,  Leaves, Yields, true),
            Self::VerySlowDisk   => (true,  false, Leaves, Yields, true),
            Self::FullDisk       => (true,  false, Leaves, Yields, true),
            Self::OtherCatalog   => (true,  true,  Leaves, Yields, false),
            Self::Outvoted       => (false, true,  Leaves, Ready,  true),
            Self::LosesPackets   => (false, false, Leaves, Yields, true),
            Self::Stopping       => (true,  false, Leaves, Out,    false),
            Self::WrongClock     => (true,  true,  Leaves, Yields, true),
            Self::Late           => (true,  false, Barred, Ready,  false),
            Self::NoVote         => (false, false, Barred, Ready,  false),
            Self::Joining        => (false, false, Barred, Yields, false),
            Self::Behind         => (false, false, Barred, Yields, false),
            Self::NoAppends      => (false, false, Barred, Yields, true),
            Self::Halted         => (false, false, Barred, Ready,  true),
            Self::Conflict       => (false, false, Barred, Out,    true),
            Self::StalledDisk    => (false, false, Leaves, Yields, true),
            Self::RolledBack     => (false, false, Leaves, Out,    true),
            Self::Unresponsive   => (true,  false, Barred, Out,    true),
            Self::Unreachable    => (false, false, Barred, Out,    true),
            Self::Silent         => (false, false, Barred, Out,    false),
        };
        Effects { is_copy, accepts_writes, leading, readiness, is_sickness }
    }

    /// Whether a running node with this condition needs an operator, if it lasts.
    #[must_use]
    pub fn is_sickness(self) -> bool {
        self.effects().is_sickness
    }
}

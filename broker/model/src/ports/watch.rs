//! The seam between the service and what a node remembers of queues, topics and the like.

use crate::observe::board::StatsKey;

/// The past and the present of whatever has figures. Implemented by `broker/watch`.
///
/// Figures are lists as [`crate::observe::metric::Figures::write`] gives them.
pub trait Watch: Send + Sync + 'static {
    /// The figures of a thing as this node has them, if it has any.
    fn now(&self, thing: StatsKey) -> Option<Vec<u64>>;

    /// The last figures of a thing that this node remembers, from before its start if there are no
    /// newer ones.
    fn last(&self, thing: StatsKey) -> Option<Vec<u64>> {
        self.now(thing)
    }

    /// The history of a thing, for a user. The node drops the histories that nobody asked for
    /// first.
    fn past(&self, thing: StatsKey, range: Range) -> TimeSeries;

    /// The same for the broker itself, which looks at everything.
    fn glance(&self, thing: StatsKey, range: Range) -> TimeSeries {
        self.past(thing, range)
    }

    /// Whether a thing had only zeros at a time in the last hour. The history cannot show that: it
    /// begins with a thing's first use.
    fn was_unused(&self, _thing: StatsKey, _at: u64) -> bool {
        false
    }
}

/// A range of the history, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// The first point is at this time or soon after.
    pub from: u64,
    /// The last point is at this time or before.
    pub until: u64,
    /// Seconds between two points. It may be more in the answer: the older the past, the coarser.
    pub step: u64,
}

/// Points in time, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeSeries {
    /// When the first point is, in seconds since 1970.
    pub from: u64,
    /// Seconds between two points.
    pub step: u64,
    /// The figures at each point; `None` where the node knows nothing.
    pub points: Vec<Option<Vec<u64>>>,
}

impl TimeSeries {
    /// The figures at a time, or at the last point before it.
    #[must_use]
    pub fn at(&self, time: u64) -> Option<&[u64]> {
        let place = time.checked_sub(self.from)? / self.step.max(1);
        self.points.get(usize::try_from(place).ok()?)?.as_deref()
    }
}

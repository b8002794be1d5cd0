//! The interface between the service and a node's metric history.

use crate::observe::board::StatsKey;

/// The current and past stats of resources. Implemented by `broker/watch`.
///
/// Stats are lists in the layout of [`crate::observe::metric::Stats::write`].
pub trait Watch: Send + Sync + 'static {
    /// The current stats of a resource on this node, if any.
    fn now(&self, resource: StatsKey) -> Option<Vec<u64>>;

    /// The last known stats of a resource, from before the node's start if there are no newer ones.
    fn last(&self, resource: StatsKey) -> Option<Vec<u64>> {
        self.now(resource)
    }

    /// The history of a resource, for a user. The node evicts unrequested histories first.
    fn past(&self, resource: StatsKey, range: Range) -> TimeSeries;

    /// Like [`Watch::past`], for the broker's own reads, which cover all resources.
    fn glance(&self, resource: StatsKey, range: Range) -> TimeSeries {
        self.past(resource, range)
    }

    /// Whether a resource had only zeros at a time in the last hour. The history cannot show that,
    /// since it begins with the resource's first use.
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
    /// Seconds between two points. The result may have a larger step: older history is coarser.
    pub step: u64,
}

/// Points in time, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeSeries {
    /// When the first point is, in seconds since 1970.
    pub from: u64,
    /// Seconds between two points.
    pub step: u64,
    /// The stats at each point; `None` where the node has no data.
    pub points: Vec<Option<Vec<u64>>>,
}

impl TimeSeries {
    /// The stats at a time, or at the last point before it.
    #[must_use]
    pub fn at(&self, time: u64) -> Option<&[u64]> {
        let place = time.checked_sub(self.from)? / self.step.max(1);
        self.points.get(usize::try_from(place).ok()?)?.as_deref()
    }
}

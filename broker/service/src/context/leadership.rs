//! The groups that this node leads, for work that only a leader does.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use millrace_model::admin::time_sync::TimeSync;
use millrace_model::catalog::Queue;
use millrace_model::{Catalog, GroupId, Timestamp, Unavailable};

use crate::Context;

/// The catalog and the groups that this node leads, at one moment.
#[derive(Clone, Debug, Default)]
pub struct Leadership {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) groups: BTreeSet<GroupId>,
    /// Whether this node is about to put the cluster on hold.
    pub(crate) awaits_hold: bool,
    pub(crate) time: TimeBase,
}

/// What work that follows the time of day depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeBase {
    pub(crate) is_clock_in_doubt: bool,
    /// Converts the timestamps of the catalog into real time.
    pub(crate) of_catalog: TimeSync,
}

/// An earlier [`Leadership`], which does not keep its catalog alive.
pub(crate) struct SeenLeadership {
    catalog: Weak<Catalog>,
    groups: BTreeSet<GroupId>,
    time: TimeBase,
}

impl Leadership {
    /// Returns whether pushes, schedules, links and the deletion of idle queues are suspended.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.awaits_hold || self.catalog.recovery.is_held()
    }

    pub(crate) fn leads_catalog(&self) -> bool {
        self.groups.contains(&GroupId::CATALOG)
    }

    pub(crate) fn data_groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups
            .iter()
            .copied()
            .filter(|group| *group != GroupId::CATALOG)
    }

    pub(crate) fn leads_data(&self) -> bool {
        self.data_groups().next().is_some()
    }

    /// Returns the queues in the led groups that need background work: see
    /// [`Catalog::tended_queues`].
    pub fn tended_queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        let queues = self.catalog.tended_queues();
        queues.filter(|queue| self.groups.contains(&queue.group))
    }

    /// Returns whether anything differs from `seen`, which is then updated.
    /// Catalogs are compared by identity, because changes of the alarm log do not raise the
    /// revision.
    pub(crate) fn has_changed(&self, seen: &mut Option<SeenLeadership>) -> bool {
        let catalog = Arc::downgrade(&self.catalog);
        let before = seen.replace(SeenLeadership {
            catalog: catalog.clone(),
            groups: self.groups.clone(),
            time: self.time,
        });
        before.is_none_or(|before| {
            !before.catalog.ptr_eq(&catalog)
                || before.groups != self.groups
                || before.time != self.time
        })
    }
}

impl Context {
    /// Returns the wall-clock time, for callers that store it or take irreversible action on it.
    ///
    /// # Errors
    /// The node's clock is in doubt, and may be days off.
    pub(crate) fn trusted_time(&self) -> Result<Timestamp, Unavailable> {
        let now = self.clock().now();
        if self.log().status().is_clock_in_doubt {
            let reason = "no majority of the nodes confirms its clock: see `millrace doctor`";
            return Err(Unavailable::NotReady(reason.to_owned()));
        }
        Ok(now)
    }

    /// Returns the current leadership of this node, with the catalog of all accounts. Cheap.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        let status = self.log().status();
        let time = TimeBase {
            is_clock_in_doubt: status.is_clock_in_doubt,
            of_catalog: status.catalog_time,
        };

        let node = Some(status.node);
        let led = status
            .groups
            .into_iter()
            .filter(|group| group.leader == node);
        Leadership {
            catalog: self.full_catalog(),
            awaits_hold: status.awaits_hold,
            time,
            groups: led.map(|group| group.id).collect(),
        }
    }
}

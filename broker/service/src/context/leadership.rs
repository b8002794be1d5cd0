//! The groups that this node leads, for work that only a leader does.

use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::{GroupId, QueueConfig, Revision};

use crate::Context;

/// Everything that decides for which queues a node pushes. While the scope is equal, so are the
/// queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    revision: Revision,
    /// The groups that the node leads.
    led: Vec<GroupId>,
}

impl Leadership {
    /// Whether the node leads a group.
    pub(crate) fn leads(&self, group: GroupId) -> bool {
        self.led.contains(&group)
    }
}

impl Context {
    /// The present scope of this node. Cheap.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        let status = self.log().status();
        let node = Some(status.node);
        let led = status.groups.into_iter().filter(|it| it.leader == node);
        Leadership {
            revision: self.log().catalog().revision,
            led: led.map(|group| group.id).collect(),
        }
    }

    /// The queues with such a configuration whose group this node leads, among those that the
    /// broker tends ([`QueueConfig::is_tended`]).
    pub(crate) fn led(
        &self,
        scope: &Leadership,
        wanted: impl Fn(&QueueConfig) -> bool,
    ) -> Vec<Arc<Queue>> {
        let catalog = self.full_catalog();
        let queues = catalog.tended_queues();
        let led = queues.filter(|queue| wanted(&queue.settings.config) && scope.leads(queue.group));
        led.cloned().collect()
    }

    /// Whether this node leads a group.
    pub(crate) fn leads(&self, group: GroupId) -> bool {
        let status = self.log().status();
        let mut groups = status.groups.iter();
        groups.any(|it| it.id == group && it.leader == Some(status.node))
    }
}

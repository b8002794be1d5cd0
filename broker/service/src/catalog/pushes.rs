//! Queues that push their messages: those of which this node has to take care.

use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::{GroupId, QueueConfig, Revision};

use crate::{Precondition, Principal, Service, ServiceError, Tag};

/// Everything that decides for which queues a node pushes. While the scope is equal, so are the
/// queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushScope {
    revision: Revision,
    /// The groups that the node leads.
    led: Vec<GroupId>,
}

impl PushScope {
    /// Whether the node leads a group.
    pub(crate) fn leads(&self, group: GroupId) -> bool {
        self.led.contains(&group)
    }
}

impl Service {
    /// The present scope of this node. Cheap.
    #[must_use]
    pub fn push_scope(&self) -> PushScope {
        let status = self.ledger().status();
        let node = Some(status.node);
        let led = status.groups.into_iter().filter(|it| it.leader == node);
        PushScope {
            revision: self.ledger().catalog().revision,
            led: led.map(|group| group.id).collect(),
        }
    }

    /// The queues that push their messages, and whose group this node leads.
    #[must_use]
    pub fn pushing(&self, scope: &PushScope) -> Vec<Arc<Queue>> {
        self.led(scope, |config| {
            config.push.as_ref().is_some_and(|push| !push.paused)
        })
    }

    /// The queues with such a configuration whose group this node leads, among those that the
    /// broker tends ([`QueueConfig::is_tended`]).
    pub(crate) fn led(
        &self,
        scope: &PushScope,
        wanted: impl Fn(&QueueConfig) -> bool,
    ) -> Vec<Arc<Queue>> {
        let catalog = self.whole();
        let queues = catalog.tended_queues();
        let led = queues.filter(|queue| wanted(&queue.settings.config) && scope.leads(queue.group));
        led.cloned().collect()
    }

    /// Pauses the pushes of a queue: its endpoint wants no more. Not if somebody has changed the
    /// queue meanwhile.
    ///
    /// # Errors
    /// As [`Service::put_queue`].
    pub async fn pause_push(
        &self,
        principal: Principal,
        queue: &Queue,
    ) -> Result<(), ServiceError> {
        let mut config = queue.settings.config.clone();
        if let Some(push) = &mut config.push {
            push.paused = true;
        }
        let unchanged = Precondition {
            matches: vec![Tag::Version(queue.settings.version)],
            matches_none: Vec::new(),
        };
        let put = self.put_queue(principal, queue.name.clone(), config, &unchanged);
        put.await.map(|_| ())
    }
}

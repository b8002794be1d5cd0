//! Records with a change the settings of queues that its project has altered with it.

use millrace_model::catalog::{Arrival, ChangeMember, Queue, RoutingChange};
use millrace_model::rollout::change::ChangeState;
use millrace_model::{Feature, QueueConfig, limit};

use crate::catalog::CatalogEdit;

/// An apply writes such a queue right after the opening. Much later, it is an edit of its own.
const WITH_CHANGE_MS_MAX: u64 = 60_000;

impl CatalogEdit<'_> {
    /// Notes the settings of `before` in the project's latest change that feeds the queue, if the
    /// project's put of `config` alters them while that change is new.
    pub(in crate::catalog) fn note_former_queue(&mut self, before: &Queue, config: &QueueConfig) {
        let former = Arrival::of(&before.settings.config);
        let Some(project) = &self.project else {
            return;
        };
        if former == Arrival::of(config) || !self.catalog.has(Feature::Repairs) {
            return;
        }

        let is_new = |change: &RoutingChange| {
            change.state == ChangeState::Running
                || self.at().since(change.latest.at) <= WITH_CHANGE_MS_MAX
        };
        let feeds_queue = |member: &ChangeMember| {
            let mut old_rules = member.old.iter();
            old_rules.any(|rules| {
                let queues = self.catalog.queues_fed_by(&member.name, rules);
                queues.contains(&before.id)
            })
        };

        let account = before.name.account().unwrap_or_default();
        let latest = self.catalog.changes.of(account).find(|change| {
            change.project.as_ref() == Some(&project.name)
                && is_new(change)
                && change.members.values().any(feeds_queue)
        });
        let Some(change) = latest.filter(|change| change.state != ChangeState::RolledBack) else {
            return;
        };

        let is_noted = change.former_queues.iter().any(|(id, _)| *id == before.id);
        if !is_noted && change.former_queues.len() < limit::FORMER_QUEUES_MAX {
            let mut change = RoutingChange::clone(change);
            change.former_queues.push((before.id, former));
            self.store_change(change);
        }
    }
}

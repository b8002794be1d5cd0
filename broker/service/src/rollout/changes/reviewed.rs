//! Refuses a change whose verdict another change has outdated.

use std::collections::BTreeSet;

use millrace_model::catalog::RoutingChange;
use millrace_model::config::routing::DestinationRef;
use millrace_model::log::command::MemberWrite;
use millrace_model::rollout::change::ChangeState;
use millrace_model::{Name, Revision};

use crate::{Rollout, ServiceError};

impl Rollout<'_> {
    /// Fails if a change on the paths of `writes` has ended since the revision `reviewed`. Those
    /// of the same project are left to `after`, since an apply ends some itself.
    pub(super) fn check_reviewed(
        self,
        reviewed: Revision,
        project: Option<&Name>,
        writes: &[MemberWrite],
    ) -> Result<(), ServiceError> {
        let account = self.context.account();
        let catalog = self.context.full_catalog();

        // The entries of a change are the topics that lead to it, so these also find one that
        // lies behind a destination.
        let mut topics = BTreeSet::new();
        for write in writes {
            topics.insert(write.name.topic.full(account));
            let Some(config) = &write.config else {
                continue;
            };
            for destination in config.rules().destinations() {
                if let DestinationRef::Topic(topic) = destination {
                    topics.insert(topic.full(account));
                }
            }
        }
        let sources = catalog.upstream(topics.iter()).into_iter();
        let routes = sources.filter_map(|name| catalog.topics.get(name));
        let entries = BTreeSet::from_iter(routes.map(|route| route.topic.id));

        let outdates_verdict = |change: &RoutingChange| {
            change.state != ChangeState::Running
                && change.latest.revision > reviewed
                && (project.is_none() || change.project.as_ref() != project)
                && !change.entries.is_disjoint(&entries)
        };
        let mut changes = catalog.changes.of(account);
        let Some(change) = changes.find(|change| outdates_verdict(change)) else {
            return Ok(());
        };

        let number = change.number;
        let detail = format!("change {number} has ended on the same topics since the review");
        Err(ServiceError::problem(
            "/reviewed",
            "precondition_failed",
            detail,
        ))
    }
}

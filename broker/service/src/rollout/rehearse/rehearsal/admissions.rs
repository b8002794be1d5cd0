//! Tells which admission has stored an event. A topic retains an event only as that one left it.

use millrace_model::catalog::{RoutingChange, Topic};
use millrace_model::config::canary::Canary;
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::rollout::change::Acceptance;
use millrace_model::{Catalog, Pipeline};

/// The admissions that one topic has had.
pub(in crate::rollout) struct AdmissionHistory<'a> {
    topic: &'a Topic,
    /// The changes that have altered it, with the old and the new admission.
    pub(in crate::rollout) changes: Vec<(&'a RoutingChange, [&'a [PluginBinding]; 2])>,
}

impl<'a> AdmissionHistory<'a> {
    /// The topic and the catalog have full names.
    pub(in crate::rollout) fn of(catalog: &'a Catalog, topic: &'a Topic) -> Self {
        let account = topic.name.account().unwrap_or_default();
        let changes = catalog.changes.of(account).filter_map(|change| {
            let member = change.members.get(&topic.admission_id())?;
            Some((&**change, member.admissions()?))
        });
        Self {
            topic,
            changes: changes.collect(),
        }
    }

    /// Returns the admission that has stored an event, if that is known.
    pub(in crate::rollout) fn storing(&self, acceptance: Acceptance) -> Option<Pipeline> {
        let open = self.changes.iter().find(|(change, _)| {
            (change.opened.revision..change.latest.revision).contains(&acceptance.revision)
        });
        if let Some((change, sides)) = open {
            return Some(sides[change.side_of(acceptance) as usize].into());
        }

        let history = self.topic.history();
        let mut deployments = history.iter();
        match deployments.rfind(|deployment| deployment.revision <= acceptance.revision) {
            Some(then) if then.canary.as_ref().is_none_or(Canary::is_shadow) => {
                Some(then.pipeline.clone())
            }
            None if history.first().is_none_or(|first| first.number == 1) => {
                Some(Pipeline::default())
            }
            _ => None,
        }
    }
}

//! Finds the admission pipeline that ran on an event. Topics retain only its output.

use millrace_model::catalog::{RoutingChange, Topic};
use millrace_model::config::canary::Canary;
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::rollout::change::Acceptance;
use millrace_model::{Catalog, Pipeline};

/// The history of a topic's admission pipeline.
pub(in crate::rollout) struct AdmissionHistory<'a> {
    topic: &'a Topic,
    /// Each change that edited the admission, with its old and new pipeline.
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

    /// Returns the pipeline that ran when the event was published, or `None` if it is unknown.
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

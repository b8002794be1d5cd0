//! The plugins that a topic runs on each event before it stores it.

use std::iter::once;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::config::pipeline::{Pipeline, PluginBinding};
use crate::limit::PIPELINE_STAGES_MAX;
use crate::problem::Problem;

/// One or more stages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "AdmissionFields", into = "AdmissionFields")]
pub struct Admission(Vec<PluginBinding>);

/// The plugins that validate, change or reject a topic's events before they are stored.
// Released clients require `plugin`, so a pipeline cannot take its place as in a subscription.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Admission)]
pub(super) struct AdmissionFields {
    /// The first plugin. Its world is `admission`, `filter` or `transform`.
    plugin: PluginBinding,
    /// Further such plugins. Each gets the output of the one before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 7)]
    then: Vec<PluginBinding>,
}

impl Admission {
    /// `None` for a version without plugins.
    #[must_use]
    pub fn of(pipeline: Pipeline) -> Option<Self> {
        (!pipeline.is_empty()).then_some(Self(pipeline.0))
    }

    pub(super) fn stages(&self) -> &[PluginBinding] {
        &self.0
    }

    pub(crate) fn stages_mut(&mut self) -> &mut [PluginBinding] {
        &mut self.0
    }

    /// Each stage with its JSON Pointer.
    pub(super) fn located(&self) -> impl Iterator<Item = (String, &PluginBinding)> {
        let later = (0..PIPELINE_STAGES_MAX).map(|at| format!("/admission/then/{at}"));
        once("/admission/plugin".to_owned())
            .chain(later)
            .zip(&self.0)
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let count = self.0.len();
        (count > PIPELINE_STAGES_MAX).then(|| {
            let detail =
                format!("a pipeline has at most {PIPELINE_STAGES_MAX} stages, got {count}");
            Problem::new("/admission/then", "out_of_range", detail)
        })
    }
}

impl From<AdmissionFields> for Admission {
    fn from(fields: AdmissionFields) -> Self {
        Self(once(fields.plugin).chain(fields.then).collect())
    }
}

impl From<Admission> for AdmissionFields {
    fn from(Admission(mut then): Admission) -> Self {
        let plugin = then.remove(0);
        Self { plugin, then }
    }
}

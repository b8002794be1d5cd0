//! The findings for the warnings of the placement controller.

use millrace_model::Feature;
use millrace_model::observe::finding::{Cause, Evidence, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;

use super::attention::{DiagnosisContext, WAIT_MAX};
use super::findings::finding;
use crate::Observe;

/// Parts of the warnings that a healthy cluster can have.
const ADVICE: [&str; 4] = [
    "was silent recently",
    "one zone has half of the replicas",
    "surplus data groups stay",
    "some nodes hold no data",
];

impl Observe<'_> {
    /// Reports the warnings of the placement plan. `earlier` are the findings for groups and nodes:
    /// a plan would wait for the nodes that they miss, only to repeat them.
    pub(super) async fn examine_placement(
        self,
        scope: DiagnosisContext<'_>,
        earlier: &[ResourceFinding],
    ) -> Vec<ResourceFinding> {
        let has_outage = earlier.iter().any(|other| {
            matches!(
                other.finding.code,
                Cause::NodeAway | Cause::NodesCutOff | Cause::NoLeader | Cause::GroupHalted
            )
        });
        if has_outage || !scope.catalog.has(Feature::Layout) {
            return Vec::new();
        }

        let plan = tokio::time::timeout(WAIT_MAX, self.state.cluster.plan(None)).await;
        let Ok(Ok(plan)) = plan else {
            return Vec::new();
        };

        let findings = plan.warnings.into_iter().filter_map(|warning| {
            let code = match warning.as_str() {
                text if text.starts_with("too few replicas") => Cause::TooFewReplicas,
                // The others are about what balancing would do.
                _ if plan.balancing.is_none() => return None,
                text if ADVICE.iter().any(|part| text.contains(part)) => return None,
                _ => Cause::Placement,
            };
            let evidence = Evidence {
                cause: Some(warning.clone()),
                ..Evidence::default()
            };
            Some(finding(code, Severity::Warn, warning, evidence).about(Object::Group, "0"))
        });
        findings.collect()
    }
}

//! The finding for subscriptions that carry events past a topic's redaction: admission does not run
//! for events from other topics.

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::plugin::World;
use millrace_model::config::subscription::{DestinationRef, SubscriptionConfig};
use millrace_model::observe::finding::{Cause, Evidence, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Catalog, Name};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::finding;
use crate::Observe;
use crate::auth::access::Resource;

const FIX: &str = "End this subscription with the same stages, or give its own topic the same \
                   admission.";

impl Observe<'_> {
    pub(super) fn examine_admissions(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut findings = Vec::new();
        for route in scope.catalog.topics.values() {
            for subscription in route.subscriptions.values() {
                findings.extend(self.bypassed_admission(scope, &route.topic, subscription));
            }
        }

        let omitted = findings.len().saturating_sub(EXAMINED_MAX);
        findings.truncate(EXAMINED_MAX);
        (findings, omitted)
    }

    /// Reports a subscription whose events skip the admission of a topic that it delivers to.
    fn bypassed_admission(
        self,
        scope: DiagnosisContext<'_>,
        source: &Topic,
        subscription: &Subscription,
    ) -> Option<ResourceFinding> {
        let may_get = |resource| self.auth().may_get(scope.principal, resource);
        let mut topics = bypassed(scope.catalog, source, &subscription.settings.config);
        topics.retain(|topic| may_get(Resource::Topic(topic.as_str())));
        let resource = Resource::Subscription(source.name.as_str(), subscription.name.as_str());
        if topics.is_empty() || !may_get(resource) {
            return None;
        }

        let names = Vec::from_iter(topics.iter().map(ToString::to_string));
        let text = format!(
            "Its events skip the admission of topic {}, and keep what that would remove.",
            names.join(" and ")
        );
        let evidence = Evidence {
            names,
            ..Evidence::default()
        };
        let bypass = finding(Cause::AdmissionBypassed, Severity::Warn, text, evidence);
        let path = format!("{}/{}", source.name, subscription.name);
        Some(
            bypass
                .with(FIX.to_owned())
                .about(Object::Subscription, &path),
        )
    }
}

/// The destination topics with an admission transform that these events skip.
fn bypassed<'c>(
    catalog: &'c Catalog,
    source: &Topic,
    config: &SubscriptionConfig,
) -> Vec<&'c Name> {
    let topics = config.all_destinations().filter_map(|to| match to {
        DestinationRef::Topic(name) => catalog.topics.get(name),
        DestinationRef::Queue(_) => None,
    });

    // Nothing is skipped if the subscription or the source topic runs the same stages.
    let skipped = topics.filter(|route| {
        let stages = route.topic.settings.config.stages();
        let mut plugins = stages
            .iter()
            .filter_map(|stage| catalog.plugin(&stage.name, &stage.version));
        plugins.any(|plugin| plugin.description.world == World::Transform)
            && !config.stages().ends_with(stages)
            && source.settings.config.stages() != stages
    });

    let mut names = Vec::from_iter(skipped.map(|route| &route.topic.name));
    names.sort();
    names.dedup();
    names
}

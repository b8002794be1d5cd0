//! The finding for subscriptions that carry events past a topic's redaction: admission does not run
//! for events from other topics.

use millrace_model::catalog::Topic;
use millrace_model::config::plugin::World;
use millrace_model::config::subscription::{DestinationRef, SubscriptionConfig};
use millrace_model::observe::finding::{Cause, Evidence, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Catalog, Name};

use super::attention::{EXAMINED_MAX, ExaminedFindings, Scope};
use super::findings::finding;
use crate::Observe;
use crate::auth::access::Resource;

const FIX: &str = "End this subscription with the same stages, or give its own topic the same \
                   admission.";

impl Observe<'_> {
    pub(super) fn examine_admissions(self, scope: Scope<'_>) -> ExaminedFindings {
        let may_get = |resource| self.auth().may_get(scope.principal, resource);
        let routes = scope.catalog.topics.values();
        let all = routes.flat_map(|it| it.subscriptions.values().map(move |one| (&it.topic, one)));
        let mut found = all.filter_map(|(source, one)| {
            let mut topics = bypassed(scope.catalog, source, &one.settings.config);
            topics.retain(|it| may_get(Resource::Topic(it.as_str())));
            let own = Resource::Subscription(source.name.as_str(), one.name.as_str());
            if topics.is_empty() || !may_get(own) {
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
            let found = finding(Cause::AdmissionBypassed, Severity::Warn, text, evidence);
            let name = format!("{}/{}", source.name, one.name);
            Some(
                found
                    .with(FIX.to_owned())
                    .about(Object::Subscription, &name),
            )
        });
        (found.by_ref().take(EXAMINED_MAX).collect(), found.count())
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
    let skipped = topics.filter(|route| {
        let stages = route.topic.settings.config.stages();
        let mut plugins = stages
            .iter()
            .filter_map(|it| catalog.plugin(&it.name, &it.version));
        plugins.any(|it| it.description.world == World::Transform)
            && !config.stages().ends_with(stages)
            && source.settings.config.stages() != stages
    });
    let mut names = Vec::from_iter(skipped.map(|it| &it.topic.name));
    names.sort();
    names.dedup();
    names
}

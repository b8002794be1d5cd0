//! The finding for filters whose meaning an upgrade may have changed.

use millrace_model::catalog::Subscription;
use millrace_model::observe::finding::{Cause, Evidence, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Advice, Catalog, Feature, Name};

use super::attention::{DiagnosisContext, ExaminedFindings};
use super::findings::finding;
use crate::Observe;
use crate::auth::access::Resource;

/// Most subscriptions that one diagnosis names.
const NAMED_MAX: usize = 200;

const TEXT: &str = "The filter's `exists: false` does not match events without any message \
                    attribute. If it was set before release 0.3.0, it did until that upgrade.";

impl Observe<'_> {
    pub(super) fn examine_filters(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut suspects = scope.catalog.topics.iter().flat_map(|(topic, route)| {
            let subscriptions = route
                .subscriptions
                .values()
                .map(move |subscription| (topic, subscription));
            subscriptions.filter(|(topic, subscription)| {
                let resource = Resource::Subscription(topic.as_str(), subscription.name.as_str());
                subscription.may_have_become_strict(scope.catalog.version)
                    && self.auth().may_get(scope.principal, resource)
            })
        });

        let findings = suspects
            .by_ref()
            .take(NAMED_MAX)
            .map(|(topic, subscription)| {
                let fix = self.absence_advice(scope.catalog, topic, subscription);
                let path = format!("{topic}/{}", subscription.name);
                finding(
                    Cause::FilterMayHaveChanged,
                    Severity::Info,
                    TEXT.to_owned(),
                    Evidence::default(),
                )
                .with(fix)
                .about(Object::Subscription, &path)
            });
        (findings.collect(), suspects.count())
    }

    fn absence_advice(
        self,
        catalog: &Catalog,
        topic: &Name,
        subscription: &Subscription,
    ) -> Advice {
        let update = match &subscription.owner {
            Some(link) => self.command("link update --absence lenient", &[link.as_str()]),
            None => self.command(
                "subscription update --absence lenient",
                &[topic.as_str(), subscription.name.as_str()],
            ),
        };
        let template = format!(
            "To match such events, {} {{}}. With `strict`, the filter stays as it is, and this \
             note ends too.",
            run_phrase(catalog, Feature::AbsenceSetting)
        );
        Advice::new(&template, [update])
    }
}

/// The words before a command that needs a format feature.
pub(super) fn run_phrase(catalog: &Catalog, feature: Feature) -> &'static str {
    if catalog.has(feature) {
        "run"
    } else {
        "finish the upgrade and run"
    }
}

//! The finding for filters whose meaning an upgrade may have changed.

use millrace_model::FormatVersion;
use millrace_model::catalog::Subscription;
use millrace_model::filter::{Filter, Scope as FilterScope};
use millrace_model::observe::finding::{Cause, Evidence, Severity};
use millrace_model::observe::metric::Object;

use super::attention::{Examined, Scope};
use super::findings::{Fix, finding};
use crate::Observe;
use crate::auth::access::Resource;

/// Most subscriptions that one diagnosis names.
const NAMED_MAX: usize = 200;

const TEXT: &str = "The filter's `exists: false` does not match events without any message \
                    attribute. If it was set before release 0.3.0, it did until that upgrade.";

impl Observe<'_> {
    pub(super) fn examine_filters(self, scope: Scope<'_>) -> Examined {
        let format = scope.catalog.version;
        let mut suspects = scope.catalog.topics.iter().flat_map(|(topic, route)| {
            let all = route.subscriptions.values().map(move |it| (topic, it));
            all.filter(|(topic, it)| {
                let resource = Resource::Subscription(topic.as_str(), it.name.as_str());
                is_suspect(it, format) && self.auth().may_get(scope.principal, resource)
            })
        });
        let affected = suspects.by_ref().filter(|(_, it)| depends_on_absence(it));
        let found = affected.take(NAMED_MAX).map(|(topic, it)| {
            let end = match it.filter_format {
                Some(_) => " Any change of the subscription, such as a label, ends this note.",
                None => "",
            };
            let fix = format!("To match such events, give the filter the scope `attributes`.{end}");
            let (cause, text) = (Cause::FilterMayHaveChanged, TEXT.to_owned());
            let found = finding(cause, Severity::Info, text, Evidence::default()).with(fix);
            found.about(Object::Subscription, &format!("{topic}/{}", it.name))
        });
        (found.collect(), suspects.count())
    }
}

fn is_suspect(subscription: &Subscription, format: FormatVersion) -> bool {
    let filter = subscription.settings.config.filter.as_ref();
    filter.is_some_and(|it| it.scope == Some(FilterScope::Message))
        && subscription.may_have_become_strict(format)
}

fn depends_on_absence(subscription: &Subscription) -> bool {
    let filter = subscription.settings.config.filter.as_ref();
    filter.is_some_and(|it| Filter::compile(it).is_ok_and(|it| it.depends_on_absence()))
}

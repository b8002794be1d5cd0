//! Before format 5 a timer does not name its version, and fires in the current one. A change on
//! both sides of the plugin could then miss a redaction that both versions have, and is refused.

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::subscription::{Canary, PluginBinding};
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::{Catalog, Feature, SubscriptionConfig, Timestamp};

use super::{BOTH_SIDES, Sides, conflict, earlier_stages};
use crate::base::lookup;
use crate::{CatalogApi, ServiceError};

const RESET: &str = "cancel the timers by a deployment with `--state reset`";

/// Returns whether a canary can come to fire another version's timers without a further request.
/// Such a request would be checked by itself.
pub(super) fn takes_timers(catalog: &Catalog, canary: &Canary) -> bool {
    let may_decide = canary.share_percent > 0 || canary.migrates || canary.guard.seconds.is_some();
    may_decide && !catalog.has(Feature::Versions)
}

/// Returns the sides of the version in force.
fn in_force(catalog: &Catalog, config: &SubscriptionConfig) -> Option<Sides> {
    match &config.canary {
        Some(canary) if canary.share_percent == 100 => Sides::from_canary(catalog, config),
        _ => Sides::of(catalog, config.routing()),
    }
}

impl CatalogApi<'_> {
    pub(super) async fn check_unnumbered(
        self,
        catalog: &Catalog,
        route: &TopicRoute,
        current: &Subscription,
        next: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let new = in_force(catalog, next);
        // It does not matter whether timers are pending: more can be set during the change.
        if let Some(old) = in_force(catalog, &current.settings.config) {
            return if new.is_some_and(|new| old.both_differ(&new)) {
                conflict(
                    "/plugins",
                    format!("{BOTH_SIDES}: change one side at a time, or {RESET}"),
                )
            } else {
                Ok(())
            };
        }
        let tried = next.canary.as_ref().filter(|it| takes_timers(catalog, it));
        let Some(new) = new.or_else(|| tried.and(Sides::from_canary(catalog, next))) else {
            return Ok(());
        };
        let is_complete = current.deployments.first().is_none_or(|it| it.number == 1);
        let stages = match last_earlier_stages(catalog, current) {
            Some(stages) if *stages == *new.before => return Ok(()),
            Some(_) => "had other stages before that plugin: deploy those stages",
            // No version has set timers, so any that are pending were imported.
            None if is_complete => return Ok(()),
            None => {
                "is no longer in the history: export and reset the state, deploy, and import it"
            }
        };
        // The storage space exists from the first timer until a reset, so it covers parked timers.
        let topic = route.topic.name.as_str();
        let timers = self.context.with_topic(topic, |fresh| async move {
            let group = lookup::topic(&fresh, topic)?.topic.group;
            let any = TimerSelection::Summary(Timestamp(0));
            self.messaging().timers_of(group, current.id, any).await
        });
        if timers.await?.size.state_id == 0 {
            return Ok(());
        }
        let detail =
            format!("the state is from an earlier version with timers, which {stages}, or {RESET}");
        conflict("/plugins", detail)
    }
}

/// Returns the stages before the timer plugin in the most recent deployed version that had one.
fn last_earlier_stages<'s>(
    catalog: &Catalog,
    found: &'s Subscription,
) -> Option<&'s [PluginBinding]> {
    let mut versions = found.deployments.iter().rev().flat_map(|it| {
        let tried = it.canary.iter().filter(|it| it.share_percent > 0);
        tried.map(Canary::stages).chain([&it.pipeline[..]])
    });
    versions.find_map(|it| earlier_stages(catalog, it))
}

//! Checks the versions of a subscription whose plugin has timers.
//!
//! An event passes the filter and the stages before that plugin when it arrives, and the later ones
//! when its timer fires. If both sides changed in between, the result would be that of neither
//! version, and could miss a redaction that both have.

use millrace_model::catalog::Subscription;
use millrace_model::config::subscription::{Canary, Destinations, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::{Catalog, Feature, SubscriptionConfig, Timestamp};

use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::messaging::plugin_state::has_timers;
use crate::{CatalogApi, ServiceError};

const BOTH_SIDES: &str = "the versions differ both before the plugin with timers (filter or \
                          stages) and after it (stages or destinations), so a pending timer would \
                          get a part of each";

const RESET: &str = "cancel the timers by a deployment with `--state reset`";

/// What surrounds the stage with timers in one version.
struct Sides<'v> {
    before: (Option<&'v FilterConfig>, &'v [PluginBinding]),
    after: (&'v [PluginBinding], &'v Destinations),
}

impl<'v> Sides<'v> {
    /// The sides of `canary`, or else of the stages of `config`; `None` without timers.
    fn of(
        catalog: &Catalog,
        config: &'v SubscriptionConfig,
        canary: Option<&'v Canary>,
    ) -> Option<Self> {
        let own = (config.stages(), &config.to);
        let (stages, to) = canary.map_or(own, |it| (it.stages(), config.canary_to()));
        let before = earlier_stages(catalog, stages)?;
        Some(Self {
            before: (config.filter.as_ref(), before),
            after: (&stages[before.len() + 1..], to),
        })
    }

    /// The sides of the version that decides most events.
    fn in_force(catalog: &Catalog, config: &'v SubscriptionConfig) -> Option<Self> {
        let switched = config.canary.as_ref().filter(|it| it.share_percent == 100);
        Self::of(catalog, config, switched)
    }

    fn both_differ(&self, other: &Self) -> bool {
        self.before != other.before && self.after != other.after
    }
}

/// The stages before the one with timers, if there is one.
fn earlier_stages<'v>(
    catalog: &Catalog,
    stages: &'v [PluginBinding],
) -> Option<&'v [PluginBinding]> {
    let at = stages.chunks(1).position(|it| has_timers(catalog, it))?;
    Some(&stages[..at])
}

/// Whether a canary can decide events without another request, which would be checked.
fn may_decide(canary: &Canary) -> bool {
    canary.share_percent > 0 || canary.migrates || canary.guard.seconds.is_some()
}

fn conflict(pointer: &str, detail: impl Into<String>) -> Result<(), ServiceError> {
    Err(ServiceError::problem(
        pointer,
        "conflicting_settings",
        detail,
    ))
}

/// Refuses timers in an older format, and a canary that is incompatible with the current timers.
pub(super) fn check_versions(
    catalog: &Catalog,
    config: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let canary = config.canary.as_ref();
    let [present, next] = [None, canary].map(|it| Sides::of(catalog, config, it));
    if present.is_some() || next.is_some() {
        check_feature(catalog, Feature::Timers, "a plugin with timers")?;
    }
    let shares = canary.is_some_and(|it| (1..100).contains(&it.share_percent));
    match (present, next) {
        (Some(_), None) | (None, Some(_)) if shares => conflict(
            "/canary/share_percent",
            "only one of the two versions has timers, so they cannot share the events: use a \
             shadow, or a share of 100",
        ),
        (Some(one), Some(other)) if canary.is_some_and(may_decide) && one.both_differ(&other) => {
            conflict(
                "/canary",
                format!("{BOTH_SIDES}: change one side at a time"),
            )
        }
        _ => Ok(()),
    }
}

impl CatalogApi<'_> {
    /// Refuses a change that keeps the state, if the subscription's timers could mix two versions.
    pub(crate) async fn check_timers_fit(
        self,
        (topic, name): (&str, &str),
        next: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let catalog = self.context.fresh_with_shipped().await?;
        let Ok((route, present)) = lookup::subscription(&catalog, topic, name) else {
            return Ok(());
        };
        let new = Sides::in_force(&catalog, next);
        // It does not matter whether timers are pending: more can be set during the change.
        if let Some(old) = Sides::in_force(&catalog, &present.settings.config) {
            return match new.is_some_and(|new| old.both_differ(&new)) {
                true => conflict(
                    "/plugins",
                    format!("{BOTH_SIDES}: change one side at a time, or {RESET}"),
                ),
                false => Ok(()),
            };
        }
        let tried = next.canary.as_ref().filter(|it| may_decide(it));
        let Some(new) = new.or_else(|| Sides::of(&catalog, next, tried)) else {
            return Ok(());
        };
        let is_complete = present.deployments.first().is_none_or(|it| it.number == 1);
        let stages = match last_earlier_stages(&catalog, present) {
            Some(stages) if stages == new.before.1 => return Ok(()),
            Some(_) => "had other stages before that plugin: deploy those stages",
            // No version has set timers, so any that are pending were imported.
            None if is_complete => return Ok(()),
            None => {
                "is no longer in the history: export and reset the state, deploy, and import it"
            }
        };
        // The storage space exists from the first timer until a reset, so it covers parked timers.
        let (place, any) = (
            (route.topic.group, present.id),
            TimerSelection::Summary(Timestamp(0)),
        );
        if self.messaging().timers_of(place, any).await?.size.space == 0 {
            return Ok(());
        }
        let detail =
            format!("the state is from an earlier version with timers, which {stages}, or {RESET}");
        conflict("/plugins", detail)
    }
}

/// The stages before the timer plugin in the most recent deployed version that had one.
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

//! Checks the versions of a subscription whose plugin has timers.
//!
//! An event passes the stages before that plugin when it arrives, and the later ones when its timer
//! fires. If both parts changed in between, the result would be that of neither version, and could
//! miss a redaction that both have.

use millrace_model::config::subscription::{Destinations, PluginBinding};
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::{Catalog, Feature, SubscriptionConfig, Timestamp};

use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::messaging::plugin_state::has_timers;
use crate::{CatalogApi, ServiceError};

type Version<'v> = (&'v [PluginBinding], &'v Destinations);

const BOTH_SIDES: &str = "the versions differ both before and after the plugin with timers, so an \
                          event could pass the earlier stages of one, and the later stages or \
                          destinations of the other";

/// Whether both versions have timers, and differ on both sides of that stage.
fn differ_on_both_sides<'v>(catalog: &Catalog, one: Version<'v>, other: Version<'v>) -> bool {
    let sides = |(stages, to): Version<'v>| {
        let at = stages.chunks(1).position(|it| has_timers(catalog, it))?;
        Some((&stages[..at], (&stages[at + 1..], to)))
    };
    let both = sides(one).zip(sides(other));
    both.is_some_and(|(one, other)| one.0 != other.0 && one.1 != other.1)
}

/// Refuses a trial whose versions could not share their timers.
pub(super) fn check_versions(
    catalog: &Catalog,
    config: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let present = has_timers(catalog, config.stages());
    let canary = config.canary.as_ref();
    let next = canary.is_some_and(|it| has_timers(catalog, it.stages()));
    if present || next {
        check_feature(catalog, Feature::Timers, "a plugin with timers")?;
    }
    let Some(canary) = canary else {
        return Ok(());
    };
    let (old, new) = (
        (config.stages(), &config.to),
        (canary.stages(), config.canary_to()),
    );
    // A shadow that is promoted by hand is checked then.
    let may_decide = canary.share_percent > 0 || canary.migrates || canary.guard.seconds.is_some();
    let (pointer, detail) = if present != next && (1..100).contains(&canary.share_percent) {
        let detail = "only one of the two versions has timers, so they cannot share the events: \
                      use a shadow, or a share of 100";
        ("/canary/share_percent", detail.to_owned())
    } else if may_decide && differ_on_both_sides(catalog, old, new) {
        (
            "/canary",
            format!("{BOTH_SIDES}: change one side at a time"),
        )
    } else {
        return Ok(());
    };
    Err(ServiceError::problem(
        pointer,
        "conflicting_settings",
        detail,
    ))
}

impl CatalogApi<'_> {
    /// Refuses a change that keeps the state, if its pending timers would mix two versions.
    pub(crate) async fn check_pending_timers(
        self,
        (topic, name): (&str, &str),
        next: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let catalog = self.context.fresh_with_shipped().await?;
        let Ok((route, found)) = lookup::subscription(&catalog, topic, name) else {
            return Ok(());
        };
        let [old, new] = [&found.settings.config, next].map(|it| (it.stages(), &it.to));
        if !differ_on_both_sides(&catalog, old, new) {
            return Ok(());
        }
        let (place, summary) = (
            (route.topic.group, found.id),
            TimerSelection::Summary(Timestamp(0)),
        );
        let pending = self.messaging().timers_of(place, summary).await?.size.keys;
        if pending == 0 {
            return Ok(());
        }
        let detail = format!(
            "{BOTH_SIDES}. Pending timers: {pending}. Wait until they have fired, change one side \
             at a time, or reset the state"
        );
        Err(ServiceError::problem(
            "/plugins",
            "conflicting_settings",
            detail,
        ))
    }
}

//! Checks the versions of a subscription whose plugin has timers.
//!
//! An event passes the stages before that plugin when it arrives, and the later ones when its timer
//! fires. If both parts changed in between, the result would be that of neither version, and could
//! miss a redaction that both have.

use millrace_model::catalog::Subscription;
use millrace_model::config::subscription::{Canary, Destinations, PluginBinding};
use millrace_model::rollout::deployment::OldState;
use millrace_model::{Catalog, Feature, SubscriptionConfig};

use crate::ServiceError;
use crate::base::feature::check_feature;
use crate::messaging::plugin_state::has_timers;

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

/// Refuses a change that keeps the state, if timers of `present` could mix two versions. Whether
/// any are pending does not matter: they may be parked, or be set during the change.
pub(crate) fn check_change(
    catalog: &Catalog,
    present: &Subscription,
    next: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let config = &present.settings.config;
    let history = &present.deployments;
    let reset = history
        .iter()
        .rposition(|it| it.old_state == OldState::Reset);
    // A version without timers holds those of an earlier one, or of a trial that was rolled back.
    let earlier = history[reset.unwrap_or(0)..].iter().rev().flat_map(|it| {
        let tried = it.canary.iter().filter(|it| it.share_percent > 0);
        tried.map(Canary::stages).chain([&it.pipeline[..]])
    });
    let mut versions = [config.stages()].into_iter().chain(earlier);
    let stages = versions
        .find(|it| has_timers(catalog, it))
        .unwrap_or_default();
    if !differ_on_both_sides(catalog, (stages, &config.to), (next.stages(), &next.to)) {
        return Ok(());
    }
    let detail = format!(
        "{BOTH_SIDES}: change one side at a time, or cancel the timers by a deployment with \
         `--state reset`"
    );
    Err(ServiceError::problem(
        "/plugins",
        "conflicting_settings",
        detail,
    ))
}

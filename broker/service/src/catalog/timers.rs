//! Refuses changes of a subscription that are incompatible with its timers.
//!
//! A timer fires in a version that is compatible with those that set it
//! (`millrace_model::rollout::version`). A migration is the exception: it hands all timers to the
//! new version.

mod format_3;

use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{Destinations, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::rollout::version::Versions;
use millrace_model::{Catalog, Feature, SubscriptionConfig, limit};

use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::messaging::plugin_state::has_timers;
use crate::{CatalogApi, ServiceError, SubscriptionName};

const BOTH_SIDES: &str = "the versions differ both before the plugin with timers (filter or \
                          stages) and after it (stages or destinations), so a pending timer would \
                          get a part of each";

/// The parts of a version before the stage with timers (`filter`, `before`), and after it.
struct Sides {
    filter: Option<FilterConfig>,
    before: Vec<PluginBinding>,
    after: Vec<PluginBinding>,
    to: Option<Destinations>,
}

impl Sides {
    /// Splits a version at its stage with timers; `None` if it has none.
    fn of(catalog: &Catalog, routing: Routing) -> Option<Self> {
        let Routing { filter, stages, to } = routing;
        let before = earlier_stages(catalog, &stages)?;
        Some(Self {
            filter,
            before: before.to_vec(),
            after: stages[before.len() + 1..].to_vec(),
            to,
        })
    }

    fn from_canary(catalog: &Catalog, config: &SubscriptionConfig) -> Option<Self> {
        Self::of(catalog, config.canary.as_ref()?.routing(&config.routing()))
    }

    fn both_differ(&self, other: &Self) -> bool {
        let input_differs = self.filter != other.filter || self.before != other.before;
        let output_differs = self.after != other.after || self.to != other.to;
        input_differs && output_differs
    }
}

/// Returns the stages before the one with timers, if there is one.
fn earlier_stages<'v>(
    catalog: &Catalog,
    stages: &'v [PluginBinding],
) -> Option<&'v [PluginBinding]> {
    let index = stages
        .chunks(1)
        .position(|stage| has_timers(catalog, stage))?;
    Some(&stages[..index])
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
    let current = Sides::of(catalog, config.routing());
    let next = Sides::from_canary(catalog, config);
    if current.is_some() || next.is_some() {
        check_feature(catalog, Feature::Timers, "a plugin with timers")?;
    }

    let shares_events = canary.is_some_and(|canary| (1..100).contains(&canary.share_percent));
    let takes_timers =
        canary.is_some_and(|canary| canary.migrates || format_3::takes_timers(catalog, canary));
    match (current, next) {
        (Some(_), None) | (None, Some(_)) if shares_events => conflict(
            "/canary/share_percent",
            "only one of the two versions has timers, so they cannot share the events: use a \
             shadow, or a share of 100",
        ),
        (Some(current), Some(next)) if takes_timers && current.both_differ(&next) => conflict(
            "/canary",
            format!("{BOTH_SIDES}: change one side at a time"),
        ),
        _ => Ok(()),
    }
}

/// Checks the limit on versions with timers. The catalog enforces it too, with a less helpful
/// error.
fn check_count(
    catalog: &Catalog,
    versions: &Versions,
    next: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let max = limit::TIMED_VERSIONS_MAX;
    let new = match &next.canary {
        Some(canary) if canary.share_percent > 0 => canary.routing(&next.routing()),
        _ => next.routing(),
    };
    let is_new = versions.number_of(&new).is_none() && has_timers(catalog, &new.stages);
    if versions.with_timers.len() < max || !is_new {
        return Ok(());
    }

    let detail = format!(
        "{max} versions already have timers: wait until those of one version have fired, or deploy \
         with `--adopt-timers` if no redaction has moved since"
    );
    Err(ServiceError::problem("", "limit_reached", detail))
}

/// Refuses a migration to the version `new` if that is incompatible with any version's timers.
fn check_migration(
    catalog: &Catalog,
    versions: &Versions,
    new: &Sides,
) -> Result<(), ServiceError> {
    for old in versions
        .with_timers
        .iter()
        .filter_map(|number| versions.get(*number))
    {
        let old_sides = Sides::of(catalog, old.routing.clone());
        if old_sides.is_some_and(|sides| sides.both_differ(new)) {
            let detail = format!(
                "a migration would take over the timers of version {}, but {BOTH_SIDES}: wait \
                 until they have fired",
                old.number
            );
            return conflict("/canary", detail);
        }
    }
    Ok(())
}

impl CatalogApi<'_> {
    /// Refuses a change that keeps the state, if the subscription's timers could mix two versions.
    pub(crate) async fn check_timers_fit(
        self,
        subscription: SubscriptionName<'_>,
        next: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let SubscriptionName { topic, name } = subscription;
        let mut catalog = self.context.fresh_with_shipped().await?;
        let Ok((route, current)) = lookup::subscription(&catalog, topic, name) else {
            return Ok(());
        };
        if !catalog.has(Feature::Versions) {
            return self.check_unnumbered(&catalog, route, current, next).await;
        }

        // The background job may not have released the unused versions yet.
        let versions_with_timers = current.versions.with_timers.len();
        let migrates = next.migration().is_some();
        if versions_with_timers >= limit::TIMED_VERSIONS_MAX
            || (migrates && versions_with_timers > 1)
        {
            self.release_versions(topic, name).await?;
            catalog = self.context.fresh_with_shipped().await?;
        }

        let versions = &lookup::subscription(&catalog, topic, name)?.1.versions;
        if migrates && let Some(new) = Sides::from_canary(&catalog, next) {
            return check_migration(&catalog, versions, &new);
        }
        check_count(&catalog, versions, next)
    }
}

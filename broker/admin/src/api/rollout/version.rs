//! `…/versions` of a subscription or of a topic's admission.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::rfc3339;
use millrace_model::config::subscription::{Destinations, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::rollout::deployment::{Deployment, State};
use millrace_model::rollout::version::Version;
use millrace_service::VersionList;
use serde::Serialize;
use utoipa::ToSchema;

use super::target;
use crate::api::reply::{Reply, ok};

/// The versions that a subscription or admission keeps.
#[derive(Serialize, ToSchema)]
#[schema(as = Versions)]
pub(crate) struct VersionsView<'a> {
    /// The versions, newest first.
    items: Vec<VersionView<'a>>,
    /// The pending timers; absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    timers: Option<TimersView>,
}

/// An immutable combination of filter, plugins and destinations.
#[derive(Serialize, ToSchema)]
#[schema(as = Version)]
struct VersionView<'a> {
    /// Its number, counted from 1 for each subscription or admission.
    number: u64,
    state: VersionState,
    /// The share of new events that it handles.
    share_percent: u8,
    /// The filter; absent if it takes all events.
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<&'a FilterConfig>,
    /// The stages, in order.
    plugins: &'a [PluginBinding],
    /// The destinations; absent for an admission.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<&'a Destinations>,
    /// When it was last deployed; absent if no deployment in the history did that.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    deployed_at: Option<String>,
    /// Pending and parked timers that it will fire.
    timers: u64,
}

/// The role of a version.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum VersionState {
    /// It remains if a trial fails.
    InForce,
    /// It is a shadow, a canary or a guarded switch, or it migrates the state.
    OnTrial,
    /// Its last deployment was rolled back.
    RolledBack,
    /// Another version has replaced it.
    Replaced,
}

/// The pending timers of a subscription.
#[derive(Serialize, ToSchema)]
#[schema(as = VersionTimers)]
struct TimersView {
    /// Their number.
    pending: u64,
    /// Parked timers; counted only while several versions have timers.
    parked: u64,
    /// Those of both kinds that finish in an earlier version, or wait for a version with timers.
    behind: u64,
    /// Those that were set behind another filter or other earlier stages than the newest version
    /// has. New events may no longer reach them.
    other_input: u64,
    /// Those from before format 5 that any of several versions may have set; absent if there are
    /// none. While one version has all timers, only the first 1,000 are examined.
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown_version: Option<u64>,
    /// Those of them that may skip a stage, such as a redaction, with the newest version in force.
    #[serde(skip_serializing_if = "Option::is_none")]
    may_skip_stages: Option<u64>,
    /// Set if there were too many to count them all by version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    partial: bool,
}

fn view<'a>(
    list: &VersionList,
    Version {
        number, routing, ..
    }: &'a Version,
) -> VersionView<'a> {
    let history = &list.history;
    let last_deployment = history
        .iter()
        .rposition(|deployment| deployment.version == Some(*number));
    let (state, share_percent) = state_and_share(list, *number, last_deployment);

    VersionView {
        number: *number,
        state,
        share_percent,
        filter: routing.filter.as_ref(),
        plugins: &routing.stages,
        to: routing.to.as_ref(),
        deployed_at: last_deployment.map(|at| rfc3339::text(history[at].at)),
        timers: list.timers.by_version.get(number).copied().unwrap_or(0),
    }
}

/// Returns the role of a version, and the share of new events that it handles. `last_deployment`
/// is its latest place in the history.
fn state_and_share(
    list: &VersionList,
    number: u64,
    last_deployment: Option<usize>,
) -> (VersionState, u8) {
    let versions = &list.versions;
    let trial_share = versions.trial.map_or(0, |trial| trial.share_percent);
    let is_on_trial = versions.trial.is_some_and(|trial| trial.version == number);
    let was_rolled_back = |index| Deployment::state_at(&list.history, index).0 == State::RolledBack;

    match (versions.baseline == number, is_on_trial) {
        (true, true) => (VersionState::InForce, 100),
        (true, false) => (VersionState::InForce, 100 - trial_share),
        (false, true) => (VersionState::OnTrial, trial_share),
        _ if last_deployment.is_some_and(was_rolled_back) => (VersionState::RolledBack, 0),
        _ => (VersionState::Replaced, 0),
    }
}

/// Lists the kept versions, newest first.
pub(crate) async fn list(call: Call) -> Reply {
    let catalog = call.service().catalog();
    let list = catalog.versions(call.principal, target::of(&call)).await?;

    let timers = &list.timers;
    let if_any = |count: u64| (count > 0).then_some(count);
    Ok(ok(&VersionsView {
        items: list
            .versions
            .kept
            .iter()
            .rev()
            .map(|version| view(&list, version))
            .collect(),
        timers: (timers.pending + timers.parked > 0).then_some(TimersView {
            pending: timers.pending,
            parked: timers.parked,
            behind: timers.behind,
            other_input: timers.other_input,
            unknown_version: if_any(timers.unnumbered.unknown_version),
            may_skip_stages: if_any(timers.unnumbered.may_skip_stages),
            partial: timers.is_partial,
        }),
    }))
}

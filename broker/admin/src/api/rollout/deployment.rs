//! `…/deployments` of a subscription or of a topic's admission: its plugin versions, another one,
//! and the way back.

use std::collections::BTreeMap;

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{Kind, Param, invalid};
use millrace_gateway::http::{etag, json, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_model::Name;
use millrace_model::auth::audit::Actor;
use millrace_model::config::guard::Guard;
use millrace_model::config::subscription::{Destination, Destinations, PluginBinding};
use millrace_model::rollout::deployment::{
    Candidate, Candidates, Deploy, Mode, OldState, Permissions, State,
};
use millrace_model::rollout::score::Figures;
use millrace_service::{
    Deployed, DeploymentEnd, DeploymentRef, DeploymentStatus, EndDeploymentRequest, PluginTarget,
    Principal, Service, ServiceError,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::target;
use crate::api::catalog::project;
use crate::api::jobs::progress::{self, Followed};
use crate::api::observe::history::words;
use crate::api::reply::{Reply, ok, single_page};

/// The body of a promotion or rollback.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ReasonBody {
    /// The reason, recorded in the history. At most 1,024 bytes.
    reason: Option<String>,
    /// For a rollback: restores exactly this version. The deployment in the path must be `latest`.
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    #[schema(minimum = 1)]
    use_version: Option<u64>,
    /// Assigns all pending timers to the resulting version, as in a deployment.
    adopt_timers: bool,
}

/// The query of a request for a version's permissions in a subscription.
pub(crate) const PERMISSIONS: &[Param] = &[Param {
    name: "destinations",
    kind: Kind::Text,
    about: "The names of the version's destinations, with commas. Default: the current ones.",
}];

/// A change of the plugin of a subscription or admission, and its outcome.
#[derive(Serialize, ToSchema)]
#[schema(as = Deployment)]
pub(crate) struct DeploymentView<'a> {
    /// The id, counted from 1 for each subscription or admission.
    id: u64,
    /// The number of the version that is deployed. Absent before format 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// The number of the version that was in force before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_version: Option<u64>,
    /// When it was created.
    #[schema(format = DateTime)]
    at: String,
    /// Who created it: a user, an identity provider's subject, `operator` or `broker`. Absent if
    /// the request required no token.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<&'a str>,
    /// The reason given.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    /// The previous plugin; absent if there was none, or a pipeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<&'a PluginBinding>,
    /// The previous pipeline, if it had several stages.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_plugins: Option<&'a [PluginBinding]>,
    /// Set on a first deployment that replaced no plugin, and can be rolled back to that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    follows_no_plugin: bool,
    /// The plugin that is deployed; absent for no plugin, or a pipeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<&'a PluginBinding>,
    /// The pipeline that is deployed, if it has several stages.
    #[serde(skip_serializing_if = "Option::is_none")]
    plugins: Option<&'a [PluginBinding]>,
    /// The destinations of the deployed version, if it changes them.
    #[serde(skip_serializing_if = "Option::is_none")]
    destinations: Option<&'a Destinations>,
    /// Eight hex digits that identify the deployed configuration, as in explanations.
    #[serde(skip_serializing_if = "Option::is_none")]
    config_digest: Option<String>,
    /// How it replaces the previous plugin.
    mode: Mode,
    /// The share of the events that it handles.
    share_percent: u8,
    /// The conditions for an automatic rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    guard: Option<&'a Guard>,
    /// Set if the previous version handles the events on which this one fails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    fallback: bool,
    /// The shares through which the broker takes it. Each step is a deployment.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(value_type = Vec<u32>, required = false)]
    steps: &'a [u8],
    /// Its current state.
    state: State,
    /// How it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    ended: Option<EndView<'a>>,
    /// The first event it applied to; absent if the topic no longer retains that event, or the
    /// subscription runs from events.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_sequence: Option<u64>,
    /// The last event it applied to.
    #[serde(skip_serializing_if = "Option::is_none")]
    to_sequence: Option<u64>,
    /// What happened to the previous plugin's state.
    #[serde(skip_serializing_if = "OldState::is_kept")]
    #[schema(required = false)]
    old_state: OldState,
    /// A comparison of both versions on the same events, summed over all nodes since they started.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<Figures>,
    /// While a trial runs, the events of `score` on which only the new version has failed. The
    /// guard's `failures_percent` applies to these.
    #[serde(skip_serializing_if = "Option::is_none")]
    newly_failed: Option<u64>,
    /// The plugin's permissions; only in the response that creates the deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    permissions: Option<&'a Permissions>,
    /// Set in the response to a request that changed nothing, whose `reason` is not recorded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    unchanged: bool,
}

/// How a deployment ended.
#[derive(Serialize, ToSchema)]
#[schema(as = DeploymentEnd)]
pub(crate) struct EndView<'a> {
    #[schema(format = DateTime)]
    at: String,
    /// Who ended it, in the same form as a deployment's `by`.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<&'a str>,
    /// The reason given.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

impl<'a> From<&'a DeploymentStatus> for DeploymentView<'a> {
    fn from(history: &'a DeploymentStatus) -> Self {
        let deployment = &history.deployment;
        let canary = deployment.canary.as_ref();
        let (from, from_plugins) = fields(&history.before);
        let (to, plugins) = fields(deployment.deployed());

        Self {
            id: deployment.number,
            version: deployment.version,
            previous_version: deployment.previous_version,
            fallback: canary.is_some_and(|canary| canary.fallback),
            steps: canary.map_or(&[], |canary| &canary.steps),
            at: rfc3339::text(deployment.at),
            by: actor_name(deployment.by.as_ref()),
            reason: deployment.reason.as_deref(),
            from,
            from_plugins,
            follows_no_plugin: deployment.follows_no_plugin,
            to,
            plugins,
            destinations: deployment.deployed_destinations(),
            config_digest: millrace_model::config::digest::of(deployment.deployed()),
            mode: Mode::of(canary),
            share_percent: canary.map_or(100, |canary| canary.share_percent),
            guard: canary
                .filter(|canary| !canary.migrates)
                .map(|canary| &canary.guard),
            state: history.state,
            ended: history.ended.as_ref().map(EndView::from),
            from_sequence: history.from_sequence,
            to_sequence: history.to_sequence,
            old_state: deployment.old_state,
            score: history.score,
            newly_failed: history.newly_failed,
            permissions: None,
            unchanged: false,
        }
    }
}

impl<'a> From<&'a DeploymentEnd> for EndView<'a> {
    fn from(ended: &'a DeploymentEnd) -> Self {
        Self {
            at: rfc3339::text(ended.at),
            by: actor_name(ended.by.as_ref()),
            reason: ended.reason.as_deref(),
        }
    }
}

/// A version as its only plugin, or as its several stages.
fn fields(stages: &[PluginBinding]) -> (Option<&PluginBinding>, Option<&[PluginBinding]>) {
    match stages {
        [] | [_] => (stages.first(), None),
        _ => (None, Some(stages)),
    }
}

/// Who did something, in a word.
pub(super) fn actor_name(actor: Option<&Actor>) -> Option<&str> {
    let Some(actor) = actor else {
        return Some("broker");
    };
    let user = actor.user.as_ref().map(Name::as_str);
    let operator = actor.is_operator.then_some("operator");
    user.or(actor.subject.as_deref()).or(operator)
}

impl Followed for DeploymentStatus {
    fn is_over(&self) -> bool {
        self.state != State::Running
    }

    fn text(&self) -> Vec<u8> {
        json::text(&DeploymentView::from(self), 0)
    }

    async fn after(
        &self,
        service: &Service,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<Option<Self>, ServiceError> {
        let rollout = service.rollout();
        rollout.deployment_after(principal, target, self).await
    }
}

/// Lists the deployments that are remembered, newest first.
pub(crate) async fn list(call: Call) -> Reply {
    let target = target::of(&call);
    let rollout = call.service().rollout();
    let deployments = rollout.deployments(call.principal, target).await?;
    let page = single_page(deployments.iter().map(DeploymentView::from));
    Ok(ok(&page))
}

/// Shows a deployment, or streams what becomes of it.
pub(crate) async fn show(call: Call) -> Reply {
    let target = target::of(&call);
    let which = which(&call)?;
    let rollout = call.service().rollout();
    let deployment = rollout.deployment(call.principal, target, which).await?;
    progress::respond(&call, target, deployment)
}

/// Deploys another plugin, or a canary.
pub(crate) async fn deploy(mut call: Call) -> Reply {
    project::enter(&mut call)?;
    let wanted: Deploy = json::exact_body(&mut call).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let rollout = call.service().rollout();
    let deployed = rollout.deploy(call.principal, target::of(&call), wanted, &precondition);
    newest(&call, StatusCode::CREATED, &deployed.await?).await
}

/// What a plugin version may do.
pub(crate) async fn permissions(mut call: Call) -> Reply {
    let query = call.query()?;
    let names = words(&query, "destinations").into_iter().map(|word| {
        let name = Name::new(word).map_err(|why| invalid("destinations", &why.to_string()))?;
        // A plugin sees only the names.
        Ok((name.clone(), Destination::Queue(name)))
    });
    let names = names.collect::<Result<BTreeMap<_, _>, Failure>>()?;
    let to = (!names.is_empty()).then_some(Destinations::Destinations(names));

    let wanted: Candidate = json::body(&mut call).await?;
    let target = target::of(&call);
    let catalog = call.service().catalog();
    let wanted = Candidates::of(Some(&wanted), None);
    let permissions = catalog.permissions(call.principal, target, wanted, to.as_ref());
    Ok(ok(&permissions.await?))
}

/// Lets the canary or shadow handle all events.
pub(crate) async fn promote(mut call: Call) -> Reply {
    let body: ReasonBody = json::body(&mut call).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    if body.use_version.is_some() {
        let detail = "a promotion takes the version on trial: deploy another version instead";
        return Err(ServiceError::problem("/use_version", "conflicting_settings", detail).into());
    }
    let wanted = ending(&call, body.reason, body.adopt_timers)?;
    let rollout = call.service().rollout();
    let promoted = rollout.promote(call.principal, target::of(&call), wanted, &precondition);
    newest(&call, StatusCode::OK, &promoted.await?).await
}

/// Brings back the plugin from before a deployment.
pub(crate) async fn roll_back(mut call: Call) -> Reply {
    let body: ReasonBody = json::body(&mut call).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let ending = ending(&call, body.reason, body.adopt_timers)?;
    let rollout = call.service().rollout();
    let back = rollout.roll_back(
        call.principal,
        target::of(&call),
        ending,
        body.use_version,
        &precondition,
    );
    newest(&call, StatusCode::OK, &back.await?).await
}

fn ending(
    call: &Call,
    reason: Option<String>,
    adopts_timers: bool,
) -> Result<EndDeploymentRequest, Failure> {
    Ok(EndDeploymentRequest {
        deployment: which(call)?,
        reason,
        adopts_timers,
    })
}

/// The deployment that the path names.
fn which(call: &Call) -> Result<DeploymentRef, Failure> {
    let word = call.param("deployment");
    let number = word.parse().map(DeploymentRef::Number).ok();
    let latest = (word == "latest").then_some(DeploymentRef::Latest);
    number.or(latest).ok_or_else(|| {
        let detail = "the deployment must be a number from the list of deployments, or `latest`";
        Failure::new("invalid_sequence", detail).at("deployment")
    })
}

/// The deployment that a change has made.
async fn newest(call: &Call, status: StatusCode, deployed: &Deployed) -> Reply {
    let rollout = call.service().rollout();
    let deployment = rollout.deployment(call.principal, target::of(call), deployed.deployment);
    let deployment = deployment.await?;
    let view = DeploymentView {
        permissions: deployed.permissions.as_ref(),
        unchanged: deployed.is_unchanged,
        ..DeploymentView::from(&deployment)
    };
    Ok(json::versioned(status, deployed.version, &view))
}

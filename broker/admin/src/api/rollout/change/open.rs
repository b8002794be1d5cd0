//! `POST /v1/changes`: checks the puts of a change with the usual handlers in a dry run, and opens
//! it.

use bytes::Bytes;
use http::{Request, StatusCode};
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::http::router::Router;
use millrace_gateway::problem::Failure;
use millrace_model::log::command::Expect;
use millrace_model::rollout::change::{MemberName, TrialOptions};
use millrace_model::{Name, Revision};
use millrace_service::{ChangeRequest, DryRunRights, RequestedMember};
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::view::ChangeView;
use crate::api::catalog::dry_run::{self, ACCOUNT, DryRun};
use crate::api::reply::Reply;

/// A change to open.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct OpenChangeBody<'a> {
    /// The topics and subscriptions that differ on the new side, each after those that it needs.
    #[schema(min_items = 1, max_items = 20_000)]
    #[serde(borrow)]
    members: Vec<MemberBody<'a>>,
    /// How the new side replaces the old one. Default: at once.
    #[serde(default)]
    #[schema(required = false)]
    rollout: TrialOptions,
    /// The project that makes the change.
    project: Option<Name>,
    /// Refuses the change if its project has one with a higher number on the same topics.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    after: Option<u64>,
    /// The `revision` of its verdict. Refuses the change if another project's has ended on the same
    /// topics since.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    reviewed: Option<u64>,
    /// The reason, recorded with the change. At most 1,024 bytes.
    reason: Option<String>,
    /// Asynchronous subscriptions whose backlog takes the side in force, and not the old one.
    #[serde(default)]
    #[schema(required = false)]
    hand_over: Vec<CursorName>,
}

/// A topic or subscription on the new side.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MemberBody<'a> {
    /// The topic.
    topic: Name,
    /// The subscription; absent for the topic itself.
    subscription: Option<Name>,
    /// The body of its `PUT`, or `null` to remove it from the routing.
    #[schema(value_type = Option<Object>, required = true)]
    #[serde(borrow)]
    config: &'a RawValue,
    /// The `version` that it must have now; 0 if it must be absent or dormant.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    version: Option<u64>,
    /// As the header `Millrace-Project` of a `PUT`.
    record: Option<String>,
}

/// Names an asynchronous subscription.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CursorName {
    /// The topic.
    topic: Name,
    /// The subscription.
    subscription: Name,
}

pub(crate) async fn open(mut call: Call, router: &'static Router) -> Reply {
    let (text, _) = dry_run::read_body(&mut call).await?;
    let body: OpenChangeBody<'_> = json::parse(&text)?;
    let members = body.members.iter().enumerate();
    let cursors = body.hand_over.iter();
    let request = ChangeRequest {
        project: body.project,
        after: body.after,
        reviewed: body.reviewed.map(Revision),
        reason: body.reason,
        members: members
            .map(|(index, member)| member.to_requested(index))
            .collect::<Result<_, _>>()?,
        rollout: body.rollout,
        hand_over: cursors
            .map(|name| MemberName::new(&name.topic, Some(&name.subscription)))
            .collect(),
    };
    call.service()
        .rollout()
        .check_change(call.principal, &request)
        .await?;

    let mut dry_run = DryRun::start(&call, router, DryRunRights::Write).await?;
    for (index, member) in body.members.iter().enumerate() {
        if !member.is_removed() {
            dry_run.check_time()?;
            let result = dry_run.send(member.to_put(&call)?).await;
            result.map_err(|failure| failure.at(format!("/members/{index}/config")))?;
        }
    }

    let status = call
        .service()
        .open_change(dry_run.finish(), call.principal, request)
        .await?;
    Ok(json::response(
        StatusCode::CREATED,
        &ChangeView::new(&call, &status, usize::MAX),
    ))
}

impl MemberBody<'_> {
    fn is_removed(&self) -> bool {
        self.config.get() == "null"
    }

    fn to_requested(&self, index: usize) -> Result<RequestedMember, Failure> {
        let invalid =
            |why: String| Failure::new("invalid_value", why).at(format!("/members/{index}/record"));
        Ok(RequestedMember {
            name: MemberName::new(&self.topic, self.subscription.as_ref()),
            is_removed: self.is_removed(),
            record: self
                .record
                .as_deref()
                .map(str::parse)
                .transpose()
                .map_err(invalid)?,
            expect: match self.version {
                None => Expect::Any,
                Some(0) => Expect::Absent,
                Some(version) => Expect::Version(Revision(version)),
            },
        })
    }

    fn to_put(&self, call: &Call) -> Result<Request<Bytes>, Failure> {
        let mut request = Request::put(match &self.subscription {
            Some(name) => format!("/v1/topics/{}/subscriptions/{name}", self.topic),
            None => format!("/v1/topics/{}", self.topic),
        });
        if let Some(account) = call.head.headers.get(ACCOUNT) {
            request = request.header(ACCOUNT, account);
        }

        let request = request.body(Bytes::copy_from_slice(self.config.get().as_bytes()));
        request.map_err(|_| Failure::internal("a name is a valid segment of a path"))
    }
}

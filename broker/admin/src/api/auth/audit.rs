//! `GET /v1/audit`: who changed what.

use std::net::IpAddr;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::page::Page;
use millrace_gateway::http::query::{LIMIT, Param};
use millrace_gateway::http::rfc3339;
use millrace_model::auth::audit::{ChainedRecord, ErasureCounts, RedoCounts};
use millrace_model::{Name, Revision};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::param;
use crate::api::reply::{Reply, ok};

pub(crate) const LIST: &[Param] = &[LIMIT, param::OLDER];

/// A configuration change and who requested it.
#[derive(Serialize, ToSchema)]
#[schema(as = Record)]
pub(crate) struct RecordView<'a> {
    /// The number of the record, from 1, without gaps.
    sequence: u64,
    #[schema(format = DateTime)]
    at: String,
    /// The user; null if no token was required or the token came from the node's token file.
    user: Option<&'a Name>,
    /// The key of the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key: Option<u64>,
    /// The identity provider's subject, if the caller was not a user, as in
    /// `github/repo:acme/shop`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    subject: Option<&'a str>,
    /// Whether the request used a token from the node's token file.
    operator: bool,
    /// The address that the request came from.
    #[schema(value_type = Option<String>)]
    from: Option<IpAddr>,
    /// The action requested through another protocol, as in `sqs:CreateQueue`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    via: Option<&'a str>,
    /// The action, as in `queue:put`.
    action: &'a str,
    /// The resource, as in `queue/orders`.
    resource: &'a str,
    /// The version of the resource after the change.
    #[schema(value_type = u64)]
    version: Revision,
    /// Chains the record to the previous one, so `millrace check` can detect altered or missing
    /// records.
    hash: String,
    /// What a step of a redo has done.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    redo: Option<&'a RedoCounts>,
    /// What a step of an erasure has deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    erasure: Option<&'a ErasureCounts>,
}

impl<'a> From<&'a ChainedRecord> for RecordView<'a> {
    fn from(ChainedRecord { record, hash }: &'a ChainedRecord) -> Self {
        Self {
            sequence: record.sequence,
            at: rfc3339::text(record.at),
            user: record.actor.user.as_ref(),
            key: record.actor.key.map(|key| key.0),
            subject: record.actor.subject.as_deref(),
            operator: record.actor.is_operator,
            from: record.actor.from,
            via: record.actor.via.as_deref(),
            action: &record.action,
            resource: &record.resource,
            version: record.revision,
            hash: hash.to_string(),
            redo: record.redo.as_ref(),
            erasure: record.erasure.as_ref(),
        }
    }
}

/// Lists changes, the newest first.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let limit = query.limit();
    let auth = call.service().auth();
    let records = auth.audit_log(call.principal, query.number("after"), limit);
    let records = records.await?;
    let last = records.last().map(|last| last.record.sequence);
    let next = last.filter(|last| records.len() == limit as usize && *last > 1);
    let page = Page {
        items: records.iter().map(RecordView::from).collect(),
        next: next.map(|last| last.to_string()),
    };
    Ok(ok(&page))
}

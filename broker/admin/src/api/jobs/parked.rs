//! The parked list of a subscription: events that its plugin failed on, and their second chance.

use std::collections::BTreeSet;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::page::{self, Page};
use millrace_gateway::http::query::{AFTER_SEQUENCE, LIMIT, Param, SEQUENCE_MAX};
use millrace_gateway::http::{json, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_model::limit;
use millrace_model::log::query::ParkedEvent;
use millrace_service::{ParkedList, ParkedSelection, ServiceError};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::observe::plugin_log::LineView;
use crate::api::param;
use crate::api::reply::{Reply, no_content, ok};

/// A parked event.
#[derive(Serialize, ToSchema)]
pub(crate) struct ParkedView<'a> {
    /// Its sequence in the parked list.
    sequence: u64,
    /// When it was parked.
    #[schema(format = DateTime)]
    parked_at: String,
    /// Stable code of the reason.
    code: &'a str,
    /// A human-readable reason.
    reason: &'a str,
    /// The plugin version that failed, as `name@version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    plugin: Option<&'a str>,
    /// WebAssembly instructions that the plugin used for the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    fuel: Option<u64>,
    /// The event.
    #[schema(value_type = millrace_gateway::http::shape::CloudEvent)]
    event: &'a RawValue,
    /// The plugin's log lines for the event, if the nodes still have them. Not included in lists.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    log: Vec<LineView<'a>>,
}

/// The parameters of the list.
pub(crate) const LIST: &[Param] = &[
    param::text("code", "Only events parked with this reason code."),
    param::text(
        "plugin",
        "Only events that this plugin version failed on, `name@version`.",
    ),
    LIMIT,
    AFTER_SEQUENCE,
];

/// The body of a purge of parked events. An empty one purges all.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ParkedPurgeBody {
    /// Only events with a larger sequence; use `next` from the previous response.
    #[schema(minimum = 0, maximum = 9007199254740991_i64)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    after: Option<u64>,
    /// Only events with these sequences, at most 1,000.
    #[serde(deserialize_with = "millrace_model::whole::list")]
    sequences: Option<Vec<u64>>,
    /// Only events parked with this reason code.
    code: Option<String>,
    /// Only events that this plugin version failed on, `name@version`.
    plugin: Option<String>,
}

/// The response to a purge of parked events.
#[derive(Serialize, ToSchema)]
pub(crate) struct ParkedPurgeAnswer {
    /// Number of events deleted.
    purged: u64,
    /// The last sequence examined, to pass as `after` in the next purge; absent when none remain.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<u64>,
}

/// The body of a redrive of parked events.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ParkedRedriveBody {
    /// Maximum number of events.
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    max: u32,
    /// Only events with a larger sequence; use it to skip events that keep failing.
    #[schema(minimum = 0, maximum = 9007199254740991_i64)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    after: Option<u64>,
    /// Only events with these sequences, at most 1,000.
    #[serde(deserialize_with = "millrace_model::whole::list")]
    sequences: Option<Vec<u64>>,
    /// Only events parked with this reason code.
    code: Option<String>,
    /// Only events that this plugin version failed on, `name@version`.
    plugin: Option<String>,
}

impl Default for ParkedRedriveBody {
    fn default() -> Self {
        Self {
            max: limit::REDRIVE_MESSAGES_MAX,
            after: None,
            sequences: None,
            code: None,
            plugin: None,
        }
    }
}

/// The response to a redrive of parked events.
#[derive(Serialize, ToSchema)]
pub(crate) struct ParkedRedriveAnswer {
    /// Number of events that left the parked list.
    redriven: u64,
    /// Number of events that remain parked: with a new reason, or with the old one if the request's
    /// limit was reached.
    parked: u64,
    /// The last sequence examined, if more may follow; pass it as `after` in the next redrive.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<u64>,
}

/// Drops parked events for good: all, or those that the body names.
pub(crate) async fn purge(mut call: Call) -> Reply {
    let (body, key) = json::keyed_body::<ParkedPurgeBody>(&mut call).await?;
    let messaging = call.service().messaging();
    let list = parked(&call);
    ServiceError::check_range("/after", body.after.unwrap_or(0), 0, SEQUENCE_MAX)?;

    let has_reason = body.code.is_some() || body.plugin.is_some();
    let is_all = !has_reason && body.sequences.is_none() && body.after.is_none();
    let (purged, next) = if is_all {
        let purged = messaging.discard_parked(call.principal, list, None, key);
        (purged.await?, None)
    } else {
        let wanted = ParkedSelection {
            after: body.after,
            sequences: sequences(body.sequences)?,
            code: body.code,
            plugin: body.plugin,
        };
        let purged = messaging
            .discard_selected(call.principal, list, &wanted, key)
            .await?;
        (purged.discarded, purged.next)
    };
    Ok(ok(&ParkedPurgeAnswer { purged, next }))
}

/// The sequences that a body names.
///
/// # Errors
/// 422 `out_of_range` when there are too many or none.
fn sequences(named: Option<Vec<u64>>) -> Result<Option<BTreeSet<u64>>, ServiceError> {
    let Some(named) = named else { return Ok(None) };
    let most = limit::REDRIVE_MESSAGES_MAX;
    ServiceError::check_range("/sequences", named.len() as u64, 1, most.into())?;
    Ok(Some(named.into_iter().collect()))
}

/// Drops one parked event for good.
pub(crate) async fn delete(call: Call) -> Reply {
    let sequence = call.sequence()?;
    let messaging = call.service().messaging();
    let dropped = messaging.discard_parked(call.principal, parked(&call), Some(sequence), None);
    dropped.await?;
    Ok(no_content())
}

/// Lists parked events, oldest first.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let wanted = ParkedSelection {
        after: query.number("after"),
        sequences: None,
        code: query.get("code").map(str::to_owned),
        plugin: query.get("plugin").map(str::to_owned),
    };
    let messaging = call.service().messaging();
    let listed = messaging.parked(call.principal, parked(&call), &wanted, query.limit());
    let listed = listed.await?;
    let items = listed
        .items
        .iter()
        .map(|(parked, event)| show(parked, event));
    let items = items.collect::<Result<Vec<_>, _>>()?;
    let next = listed.next.map(|sequence| sequence.to_string());
    let text = json::text(&Page { items, next }, listed.bytes);
    Ok(json::charged(listed.charge, text))
}

/// Shows one parked event, with what its plugin wrote.
pub(crate) async fn show_one(call: Call) -> Reply {
    let sequence = call.sequence()?;
    let messaging = call.service().messaging();
    let request = messaging.parked_event(call.principal, parked(&call), sequence);
    let (listed, lines) = request.await?;

    let (parked, event) = &listed.items[0];
    let view = ParkedView {
        log: lines.iter().map(LineView::from).collect(),
        ..show(parked, event)?
    };
    let text = json::text(&view, listed.bytes);
    Ok(json::charged(listed.charge, text))
}

/// Plans parked events anew and delivers them, oldest first.
pub(crate) async fn redrive(mut call: Call) -> Reply {
    let (body, key) = json::keyed_body::<ParkedRedriveBody>(&mut call).await?;
    ServiceError::check_range("/after", body.after.unwrap_or(0), 0, SEQUENCE_MAX)?;
    let wanted = ParkedSelection {
        after: body.after,
        sequences: sequences(body.sequences)?,
        code: body.code,
        plugin: body.plugin,
    };
    let messaging = call.service().messaging();
    let done = messaging.redrive_parked(call.principal, parked(&call), &wanted, body.max, key);
    let done = done.await?;
    let answer = ParkedRedriveAnswer {
        redriven: done.redriven,
        parked: done.parked,
        next: done.next,
    };
    Ok(ok(&answer))
}

/// The list that the path names.
fn parked(call: &Call) -> ParkedList<'_> {
    ParkedList {
        topic: call.param("topic"),
        subscription: call.param("subscription"),
    }
}

fn show<'a>(parked: &'a ParkedEvent, event: &'a [u8]) -> Result<ParkedView<'a>, Failure> {
    Ok(ParkedView {
        sequence: parked.sequence,
        parked_at: rfc3339::text(parked.parked_at),
        code: &parked.code,
        reason: &parked.detail,
        plugin: parked.plugin.as_deref(),
        fuel: Some(parked.fuel).filter(|fuel| *fuel > 0),
        event: page::stored(event)?,
        log: Vec::new(),
    })
}

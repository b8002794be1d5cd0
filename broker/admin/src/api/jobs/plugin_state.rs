//! What the plugin of a subscription remembers: shown, and set.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{LIMIT, Param};
use millrace_gateway::http::{json, rfc3339};
use millrace_model::Timestamp;
use millrace_model::messaging::state::{Entry, Size, StateSelection, Value, Write};
use millrace_service::ServiceError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::param;
use crate::api::reply::{Reply, ok};

/// The parameters of the list.
pub(crate) const LIST: &[Param] = &[
    param::text("key", "Only this key."),
    param::text("prefix", "Only keys with this prefix."),
    LIMIT,
    param::text(
        "after",
        "Only keys after this one; use `next` from the previous page.",
    ),
];

/// A key with its value.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PluginStateItem<'a> {
    /// The key.
    #[schema(value_type = String)]
    key: Cow<'a, str>,
    /// The value, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    value: Option<Cow<'a, str>>,
    /// Any other value, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value_base64: Option<String>,
    /// The value is expired for events accepted at or after this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    expires_at: Option<String>,
}

/// A page of plugin state.
#[derive(Serialize, ToSchema)]
pub(crate) struct PluginStateView<'a> {
    /// Keys with their values, in order.
    items: Vec<PluginStateItem<'a>>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next: Option<&'a str>,
    /// Total number of keys.
    keys: u64,
    /// Bytes of all keys and values.
    bytes: u64,
}

/// An update of plugin state.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PluginStateBody {
    /// Up to 1,000 keys with their new values; a key without a value is deleted.
    #[serde(default)]
    #[schema(required = false)]
    items: Vec<PluginStateItem<'static>>,
    /// Whether to delete all other keys.
    #[serde(default)]
    #[schema(required = false)]
    reset: bool,
}

/// The size of a plugin's state.
#[derive(Serialize, ToSchema)]
pub(crate) struct PluginStateSize {
    /// Number of keys.
    keys: u64,
    /// Bytes of keys and values.
    bytes: u64,
}

/// Shows some of what a plugin remembers.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let text = |name: &str| query.get(name).map(str::to_owned);
    let range = ["prefix", "after"].into_iter();
    let mut range = range.filter(|name| query.get(name).is_some_and(|it| !it.is_empty()));
    if let (Some(_), Some(name)) = (query.get("key"), range.next()) {
        let detail = format!("`key` selects one key: omit `{name}`");
        return Err(ServiceError::problem(name, "invalid_value", detail).into());
    }
    let wanted = match text("key") {
        Some(key) => StateSelection::Keys(vec![key]),
        None => StateSelection::Prefix {
            prefix: text("prefix").unwrap_or_default(),
            after: text("after"),
            limit: query.limit(),
        },
    };
    let place = call.subscription();
    let jobs = call.service().jobs();
    let page = jobs.state(call.principal, place, wanted).await?;
    let Size { keys, bytes, .. } = page.size;
    let view = PluginStateView {
        items: page.entries.iter().map(show).collect(),
        next: page.next.as_deref(),
        keys,
        bytes,
    };
    let text = json::text(&view, page.bytes);
    Ok(json::charged(page.charge, text))
}

/// Sets keys, or has the plugin forget everything.
pub(crate) async fn set(mut call: Call) -> Reply {
    let body: PluginStateBody = json::body(&mut call).await?;
    let items = body.items.into_iter().enumerate();
    let writes: Result<Vec<_>, ServiceError> = items.map(|(at, item)| write(at, item)).collect();
    let place = call.subscription();
    let change = (body.reset, writes?);
    let jobs = call.service().jobs();
    let set = jobs.set_state(call.principal, place, change);
    let Size { keys, bytes, .. } = set.await?.state;
    Ok(ok(&PluginStateSize { keys, bytes }))
}

fn show((key, value): &Entry) -> PluginStateItem<'_> {
    let text = str::from_utf8(&value.bytes).ok();
    PluginStateItem {
        key: key.into(),
        value: text.map(Cow::Borrowed),
        value_base64: text.is_none().then(|| STANDARD.encode(&value.bytes)),
        expires_at: value.expires_at.map(rfc3339::text),
    }
}

/// The change that an item asks for, which stands at this place of the list.
fn write(at: usize, item: PluginStateItem<'static>) -> Result<Write, ServiceError> {
    let wrong = |field: &str, detail| {
        let pointer = format!("/items/{at}/{field}");
        ServiceError::problem(&pointer, "invalid_value", detail)
    };
    let bytes = match (item.value, item.value_base64) {
        (Some(_), Some(_)) => {
            return Err(wrong(
                "value_base64",
                "set either `value` or `value_base64`",
            ));
        }
        (Some(text), None) => Some(text.into_owned().into_bytes()),
        (None, Some(text)) => {
            let bytes = STANDARD.decode(text);
            Some(bytes.map_err(|_| wrong("value_base64", "must be a string in base64"))?)
        }
        (None, None) if item.expires_at.is_some() => {
            let detail = "an item without a value deletes its key: set `value`, or omit this";
            return Err(wrong("expires_at", detail));
        }
        (None, None) => None,
    };
    let expires_at = item.expires_at.map(|text| {
        let wanted = "must be a time as in 2026-12-31T23:00:00Z";
        Timestamp::read(&text).ok_or_else(|| wrong("expires_at", wanted))
    });
    let expires_at = expires_at.transpose()?;
    Ok(Write {
        key: item.key.into_owned(),
        value: bytes.map(|bytes| Value {
            bytes: bytes.into(),
            expires_at,
        }),
    })
}

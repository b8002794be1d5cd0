//! What the plugin of a subscription remembers: shown, and set.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{LIMIT, Param};
use millrace_gateway::http::{json, rfc3339};
use millrace_model::event::Event;
use millrace_model::messaging::state::{Entry, ImportPart, Size, StateSelection, Value, Write};
use millrace_model::messaging::timer::{self, Attributes, Timer, TimerId};
use millrace_model::{Timestamp, limit};
use millrace_service::{ServiceError, StateChange};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::cursor::TimersView;
use crate::api::param;
use crate::api::reply::{Reply, ok};

const TIME_FORMAT: &str = "must be a time as in 2026-12-31T23:00:00Z";

/// The parameters of the list.
pub(crate) const LIST: &[Param] = &[
    param::text("key", "Only this key."),
    param::text("prefix", "Only keys with this prefix."),
    param::flag("timers", "List the pending timers instead of the values."),
    LIMIT,
    param::text(
        "after",
        "Only keys after this one; use `next` from the previous page.",
    ),
];

/// A key with its value, or a timer with its data.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PluginStateItem<'a> {
    /// The key.
    #[schema(value_type = String)]
    key: Cow<'a, str>,
    /// The value, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    value: Option<Cow<'a, str>>,
    /// Any other value, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// The value is expired for events accepted at or after this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    expires_at: Option<String>,
    /// Makes the item a timer, which fires at this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    due_at: Option<String>,
    /// The extension attributes of a timer's event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<BTreeMap<String, serde_json::Value>>)]
    attributes: Option<Attributes>,
    /// Identifies the stages of the versions that have set a timer. An import refuses it unless one
    /// of the subscription's versions fits them. Without it, the version in force takes the timer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    set_by: Vec<String>,
}

/// A page of plugin state.
#[derive(Serialize, ToSchema)]
pub(crate) struct PluginStateView<'a> {
    /// Keys with their values, in order.
    items: Vec<PluginStateItem<'a>>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<&'a str>,
    /// Total number of keys.
    keys: u64,
    /// Bytes of all keys and values.
    bytes: u64,
    /// The timers; absent if none is pending.
    #[serde(skip_serializing_if = "Option::is_none")]
    timers: Option<TimersView>,
}

/// An update of plugin state.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PluginStateBody {
    /// Up to 1,000 keys with their new values, or timers; any other key without a value is deleted.
    #[serde(default)]
    #[schema(required = false)]
    items: Vec<PluginStateItem<'static>>,
    /// Whether to delete all other keys and timers.
    #[serde(default)]
    #[schema(required = false)]
    reset: bool,
    /// Up to 1,000 keys of timers to cancel.
    #[serde(default)]
    #[schema(required = false)]
    cancel_timers: Vec<String>,
    /// Only check the items and permissions. The response has the present size.
    #[serde(default)]
    #[schema(required = false)]
    dry_run: bool,
    /// Makes the request a part of an import. The items of all parts replace the state together,
    /// with the last part. A state that is not empty needs `reset` in each part.
    #[serde(default)]
    import: Option<ImportPart>,
}

/// The size of a plugin's state.
#[derive(Serialize, ToSchema)]
pub(crate) struct PluginStateSize {
    /// Number of keys.
    keys: u64,
    /// Bytes of keys and values.
    bytes: u64,
    /// Only in a dry run: the plugin has timers, or an earlier version has set some.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    uses_timers: bool,
}

/// Lists a page of a plugin's keys or timers.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;

    let mut range_params = ["prefix", "after"].into_iter();
    let range_param =
        range_params.find(|name| query.get(name).is_some_and(|value| !value.is_empty()));
    if query.get("key").is_some()
        && let Some(name) = range_param
    {
        let detail = format!("`key` selects one key: omit `{name}`");
        return Err(ServiceError::problem(name, "invalid_value", detail).into());
    }

    let text = |name: &str| query.get(name).map(str::to_owned);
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
    let are_timers = query.flag("timers");
    let page = match are_timers {
        true => jobs.timers(call.principal, place, wanted).await?,
        false => jobs.state(call.principal, place, wanted).await?,
    };

    let items = match are_timers {
        true => page
            .entries
            .iter()
            .zip(&page.set_by)
            .map(show_timer)
            .collect(),
        false => page.entries.iter().map(show).collect(),
    };
    let Size { keys, bytes, .. } = page.size;
    let view = PluginStateView {
        items,
        next: page.next.as_deref(),
        keys,
        bytes,
        timers: TimersView::of(&page.timers),
    };
    let text = json::text(&view, page.bytes);
    Ok(json::charged(page.charge, text))
}

/// Sets keys and timers, or resets the plugin's state.
pub(crate) async fn set(mut call: Call) -> Reply {
    let body: PluginStateBody = json::body(&mut call).await?;
    let mut change = StateChange {
        clears: body.reset,
        items: Vec::new(),
        timers: Vec::new(),
        cancelled: body.cancel_timers,
        is_dry: body.dry_run,
        import: body.import,
    };

    for (at, mut item) in body.items.into_iter().enumerate() {
        match item.due_at.take() {
            Some(due) => {
                let set_by = std::mem::take(&mut item.set_by);
                change
                    .timers
                    .push((at, read_timer(at, item, &due)?, set_by));
            }
            None => change.items.push((at, write(at, item)?)),
        }
    }

    let place = call.subscription();
    let jobs = call.service().jobs();
    let changed = jobs.set_state(call.principal, place, change).await?;
    Ok(ok(&PluginStateSize {
        keys: changed.size.keys,
        bytes: changed.size.bytes,
        uses_timers: changed.uses_timers,
    }))
}

fn show((key, value): &Entry) -> PluginStateItem<'_> {
    let text = str::from_utf8(&value.bytes).ok();
    PluginStateItem {
        key: key.into(),
        value: text.map(Cow::Borrowed),
        value_base64: text.is_none().then(|| STANDARD.encode(&value.bytes)),
        expires_at: value.expires_at.map(rfc3339::text),
        due_at: None,
        attributes: None,
        set_by: Vec::new(),
    }
}

fn show_timer<'a>((entry, set_by): (&'a Entry, &Vec<String>)) -> PluginStateItem<'a> {
    let timer = Timer::from_entry(entry.clone());
    let (mut attributes, data) = timer.parts();
    attributes.remove(timer::VERSIONS);
    let text = str::from_utf8(&data).ok();
    PluginStateItem {
        key: entry.0.as_str().into(),
        value: text.map(|text| text.to_owned().into()),
        value_base64: text.is_none().then(|| STANDARD.encode(&data)),
        expires_at: None,
        due_at: Some(rfc3339::text(timer.id.due)),
        attributes: Some(attributes).filter(|attributes| !attributes.is_empty()),
        set_by: set_by.clone(),
    }
}

fn wrong(at: usize, field: &str, detail: &str) -> ServiceError {
    ServiceError::problem(&format!("/items/{at}/{field}"), "invalid_value", detail)
}

/// Converts the item at index `at` of the request to a timer.
fn read_timer(
    at: usize,
    mut item: PluginStateItem<'static>,
    due: &str,
) -> Result<Timer, ServiceError> {
    let due = Timestamp::read(due).ok_or_else(|| wrong(at, "due_at", TIME_FORMAT))?;
    if item.expires_at.is_some() {
        return Err(wrong(at, "expires_at", "a timer does not expire"));
    }

    let attributes = item.attributes.take().unwrap_or_default();
    let event = Event {
        id: "1".to_owned(),
        source: "/".to_owned(),
        kind: timer::EVENT_TYPE.to_owned(),
        extensions: attributes.clone().into_iter().collect(),
        ..Event::default()
    };
    if !event.problems().is_empty() || timer::inherited(&event) != attributes {
        return Err(wrong(
            at,
            "attributes",
            "must be extension attributes that a timer can inherit",
        ));
    }

    let Write { key, value } = write(at, item)?;
    if !timer::is_key(&key) {
        return Err(wrong(
            at,
            "key",
            "must be 1 to 256 bytes, without control characters",
        ));
    }

    let data = value.map(|value| value.bytes).unwrap_or_default();
    if data.len() > limit::STATE_VALUE_BYTES_MAX {
        return Err(wrong(at, "value", "must be at most 64 KiB"));
    }
    Ok(Timer::new(TimerId { due, key }, &attributes, &data))
}

/// Converts the item at index `at` of the request to the write of a key.
fn write(at: usize, item: PluginStateItem<'static>) -> Result<Write, ServiceError> {
    let wrong = |field: &str, detail| wrong(at, field, detail);
    if item.attributes.is_some() || !item.set_by.is_empty() {
        return Err(wrong(
            "attributes",
            "only a timer has attributes: set `due_at`",
        ));
    }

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

    let expires_at = item
        .expires_at
        .map(|text| Timestamp::read(&text).ok_or_else(|| wrong("expires_at", TIME_FORMAT)));
    let expires_at = expires_at.transpose()?;
    Ok(Write {
        key: item.key.into_owned(),
        value: bytes.map(|bytes| Value {
            bytes: bytes.into(),
            expires_at,
        }),
    })
}

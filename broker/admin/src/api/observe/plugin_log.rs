//! What plugins wrote to their logs.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{Kind, LIMIT, Param, invalid};
use millrace_gateway::http::rfc3339;
use millrace_gateway::problem::Failure;
use millrace_model::Timestamp;
use millrace_model::observe::plugin_log::{Level, LogLine, LogPosition};
use millrace_service::LogRequest;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::param;
use crate::api::reply::{Reply, ok};

/// The parameters of a log.
pub(crate) const READ: &[Param] = &[
    param::text(
        "topic",
        "Only lines written for subscriptions of this topic.",
    ),
    param::text(
        "subscription",
        "Only lines written for subscriptions of this name.",
    ),
    Param {
        name: "level",
        kind: Kind::Word(&Level::WORDS),
        about: "Only lines of this level and higher ones.",
    },
    param::text(
        "since",
        "Only lines from this time (RFC 3339), or after the `next` of a response, oldest \
         first. Defaults to the newest lines.",
    ),
    param::flag(
        "follow",
        "If there is no line, wait up to 20 seconds for one.",
    ),
    LIMIT,
];

/// The log lines of a plugin that the nodes still have.
#[derive(Serialize, ToSchema)]
#[schema(as = PluginLog)]
pub(crate) struct LogAnswer<'a> {
    /// The lines, oldest first.
    items: Vec<LineView<'a>>,
    /// The value of `since` that returns the following lines.
    next: String,
    /// Nodes that did not respond, whose lines are missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    missing: Vec<u64>,
}

/// A line that a plugin wrote.
#[derive(Serialize, ToSchema)]
#[schema(as = PluginLogLine)]
pub(crate) struct LineView<'a> {
    /// When it was written, by the clock of its node.
    #[schema(format = DateTime)]
    at: String,
    /// `trace`, `debug`, `info`, `warn` or `error`.
    level: &'static str,
    /// The text, truncated to 4 KiB.
    text: &'a str,
    /// The version of the plugin.
    version: &'a str,
    /// The node on which the plugin ran.
    node: u64,
    /// The topic of the subscription for which the plugin ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    /// The subscription.
    #[serde(skip_serializing_if = "Option::is_none")]
    subscription: Option<&'a str>,
    /// The `id` of the event, if the plugin was called with one event.
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<&'a str>,
    /// Number of events in the call; 0 during initialization.
    events: u32,
}

impl<'a> From<&'a (u64, LogLine)> for LineView<'a> {
    fn from((node, line): &'a (u64, LogLine)) -> Self {
        let names = line.subscription.as_ref();
        Self {
            at: rfc3339::text(line.at()),
            level: line.level.as_str(),
            text: &line.text,
            version: line.plugin.rsplit('@').next().unwrap_or_default(),
            node: *node,
            topic: names.map(|(topic, _)| topic.as_str()),
            subscription: names.map(|(_, subscription)| subscription.as_str()),
            event: line.event.as_deref(),
            events: line.events,
        }
    }
}

/// Shows what a plugin version wrote on all nodes.
pub(crate) async fn read(call: Call) -> Reply {
    let version = call.param("version").to_owned();
    lines(call, Some(&version)).await
}

/// Shows what all versions of a plugin wrote on all nodes.
pub(crate) async fn read_all(call: Call) -> Reply {
    lines(call, None).await
}

async fn lines(mut call: Call, version: Option<&str>) -> Reply {
    let query = call.query()?;
    let since = query.get("since").map(position).transpose()?;
    call.keep_path_only();
    let request = LogRequest {
        topic: query.get("topic"),
        subscription: query.get("subscription"),
        level: query.get("level").and_then(Level::read).unwrap_or_default(),
        since,
        follows: query.flag("follow"),
        limit: query.limit(),
    };

    let plugin = &call.name("plugin")?;
    let observe = call.service().observe();
    let log = observe.plugin_log(
        call.principal,
        plugin,
        version,
        request,
        call.exchange.closed(),
    );
    let log = log.await?;

    let response = LogAnswer {
        items: log.lines.iter().map(LineView::from).collect(),
        next: log.next.to_string(),
        missing: log.missing,
    };
    Ok(ok(&response))
}

fn position(text: &str) -> Result<LogPosition, Failure> {
    let time = Timestamp::read(text).map(LogPosition::before);
    let detail = "must be a time like 2026-01-31T12:00:00Z, or the `next` of a response";
    time.or_else(|| text.parse().ok())
        .ok_or_else(|| invalid("since", detail))
}

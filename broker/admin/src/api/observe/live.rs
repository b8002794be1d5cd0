//! `GET /v1/live`: what queues, topics and the like look like now, once or again and again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::exchange::Exchange;
use millrace_gateway::http::query::Param;
use millrace_gateway::http::{accept, json, rfc3339, sse};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{Body, EVENTS, JSON};
use millrace_service::{LiveStreamPermit, Principal, Service};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::observe::history::{Value, words};
use crate::api::param;
use crate::api::reply::{Reply, Source, ok, streamed};

/// The parameters.
pub(crate) const LIVE: &[Param] = &[param::text(
    "watch",
    "Up to 200 comma-separated objects: `queue:NAME`, `topic:NAME`, \
     `subscription:TOPIC/NAME`, `plugin:NAME@VERSION`, `group:NUMBER`, `node:NUMBER`, \
     `link:NAME`, `user:NAME`, `queues` or `topics`.",
)];

/// Interval between two messages of a stream.
const EVERY: Duration = Duration::from_secs(2);

/// After so many samples without a change a comment says that the stream is alive.
const SILENT_MAX: u32 = 7;

/// The series of an object with their values.
type Figures = BTreeMap<&'static str, Value>;

/// The current metrics of some objects.
#[derive(Serialize, ToSchema)]
pub(crate) struct LiveView {
    /// When they were sampled.
    #[schema(format = DateTime)]
    at: String,
    /// The series of each object. A stream event has only those that changed; null marks a deleted
    /// object.
    #[schema(value_type = BTreeMap<String, Option<BTreeMap<String, f64>>>)]
    objects: BTreeMap<String, Option<Figures>>,
}

/// Tells what things look like; as a stream to whoever asks for one.
pub(crate) async fn show(call: Call) -> Reply {
    let query = call.query()?;
    let objects: Vec<_> = words(&query, "watch")
        .into_iter()
        .map(str::to_owned)
        .collect();
    let is_stream = accept::choose(&call.head.headers, &[JSON, EVENTS]) == 1;
    let mut looker = Looker {
        service: call.service().clone(),
        principal: call.principal,
        objects,
        told: BTreeMap::new(),
    };
    let first = looker.changes().await?;
    if !is_stream {
        return Ok(ok(&first));
    }
    if call.head.method == Method::HEAD {
        return Ok(sse::stream_response(Body::default()));
    }
    let live = Live {
        _place: call.service().observe().open_live_stream(call.principal)?,
        looker,
        exchange: Arc::clone(&call.exchange),
        first: Some(event("sample", &first)),
        is_over: false,
    };
    Ok(sse::stream_response(streamed(&call, live)))
}

/// Looks at things for one client.
struct Looker {
    service: Service,
    principal: Principal,
    objects: Vec<String>,
    /// What the client knows; nothing before the first look.
    told: BTreeMap<String, Option<Figures>>,
}

impl Looker {
    /// What has changed since the last look. What does not exist is refused at the first look, and
    /// told as gone later.
    async fn changes(&mut self) -> Result<LiveView, Failure> {
        let at = self.service.context().clock().now();
        let names: Vec<_> = self.objects.iter().map(String::as_str).collect();
        let is_first = self.told.is_empty();
        let current_stats = self
            .service
            .observe()
            .current_stats(self.principal, &names, is_first)
            .await?;

        let mut changed = BTreeMap::new();
        for (name, stats) in self.objects.iter().zip(current_stats) {
            // `None` stands for an object that is gone.
            let current: Option<Figures> = stats.map(|stats| {
                let values = stats
                    .into_iter()
                    .map(|(series, value)| (series, Value(value)));
                values.collect()
            });
            let last_sent = self.told.get(name);
            if last_sent == Some(&current) {
                continue;
            }

            // Only the series with a new value are sent.
            let mut update = current.clone();
            if let (Some(update), Some(Some(last_sent))) = (&mut update, last_sent) {
                update.retain(|series, value| last_sent.get(series) != Some(value));
            }
            changed.insert(name.clone(), update);
            self.told.insert(name.clone(), current);
        }

        Ok(LiveView {
            at: rfc3339::text(at),
            objects: changed,
        })
    }
}

/// A stream on its way to its client.
struct Live {
    looker: Looker,
    /// The first sample, until it is sent.
    first: Option<Bytes>,
    exchange: Arc<Exchange>,
    is_over: bool,
    _place: LiveStreamPermit,
}

impl Source for Live {
    async fn next(&mut self) -> Option<Bytes> {
        if self.first.is_some() {
            return self.first.take();
        }
        for _ in 0..SILENT_MAX {
            let service = self.looker.service.clone();
            tokio::select! {
                () = tokio::time::sleep(EVERY) => {}
                () = service.context().stopped() => return None,
            }
            if self.is_over || self.exchange.is_closed() {
                return None;
            }
            match self.looker.changes().await {
                Ok(view) if view.objects.is_empty() => {}
                Ok(view) => return Some(event("sample", &view)),
                Err(failure) => {
                    self.is_over = true;
                    return Some(sse::event("problem", &failure.text()));
                }
            }
        }
        Some(Bytes::from_static(b":\n\n"))
    }
}

fn event(name: &str, view: &LiveView) -> Bytes {
    sse::event(name, &json::text(view, 0))
}

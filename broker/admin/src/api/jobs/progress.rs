//! The progress of a deployment or backtest, as Server-Sent Events.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use millrace_gateway::http::call::Call;
use millrace_gateway::http::exchange::Exchange;
use millrace_gateway::http::sse::{event, stream_response};
use millrace_gateway::http::{accept, json};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{EVENTS, JSON};
use millrace_service::{LiveStreamPermit, PluginTarget, Principal, Service, ServiceError};

use crate::api::reply::{Reply, Source, streamed};

/// Something of a subscription or admission that changes until it is over.
pub(crate) trait Followed: PartialEq + Send + Sync + Sized + 'static {
    /// Whether it changes no more.
    fn is_over(&self) -> bool;

    /// Its JSON form, in one line.
    fn text(&self) -> Vec<u8>;

    /// Waits until it has changed, or long enough. `None` when the node stops.
    fn after(
        &self,
        service: &Service,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> impl Future<Output = Result<Option<Self>, ServiceError>> + Send;
}

/// The state of one progress stream.
struct Progress<T> {
    service: Service,
    principal: Principal,
    topic: String,
    subscription: Option<String>,
    exchange: Arc<Exchange>,
    has_begun: bool,
    known: T,
    is_over: bool,
    /// Counts against the limit of streams, since each update queries all nodes.
    _place: LiveStreamPermit,
}

/// Responds with `found` as JSON. If the client prefers an event stream, it gets the current state
/// and then every change until the job ends.
///
/// # Errors
/// `too_many_streams`.
pub(crate) fn respond<T: Followed>(call: &Call, target: PluginTarget<'_>, found: T) -> Reply {
    let is_followed = accept::choose(&call.head.headers, &[JSON, EVENTS]) == 1;
    if !is_followed || call.head.method == Method::HEAD {
        return Ok(json::raw(StatusCode::OK, found.text()));
    }
    let progress = Progress {
        _place: call.service().observe().open_live_stream(call.principal)?,
        service: call.service().clone(),
        principal: call.principal,
        topic: target.topic.to_owned(),
        subscription: target.subscription.map(str::to_owned),
        exchange: Arc::clone(&call.exchange),
        has_begun: false,
        known: found,
        is_over: false,
    };
    Ok(stream_response(streamed(call, progress)))
}

impl<T: Followed> Source for Progress<T> {
    async fn next(&mut self) -> Option<Bytes> {
        if self.is_over {
            return None;
        }
        if !self.has_begun {
            self.has_begun = true;
            return Some(self.tell());
        }
        let target = PluginTarget {
            topic: &self.topic,
            subscription: self.subscription.as_deref(),
        };
        let more = self.known.after(&self.service, self.principal, target);
        let more = tokio::select! {
            more = more => more,
            () = self.exchange.closed() => return None,
        };
        match more {
            Ok(Some(now)) if now == self.known => Some(Bytes::from_static(b":\n\n")),
            Ok(now) => {
                self.known = now?;
                Some(self.tell())
            }
            Err(denied) => {
                self.is_over = true;
                Some(event("problem", &Failure::from(denied).text()))
            }
        }
    }
}

impl<T: Followed> Progress<T> {
    /// The thing as it is known: an event `progress`, or `ended` as the last one.
    fn tell(&mut self) -> Bytes {
        self.is_over = self.known.is_over();
        let name = if self.is_over { "ended" } else { "progress" };
        event(name, &self.known.text())
    }
}

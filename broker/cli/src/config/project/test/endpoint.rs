//! A local endpoint that gives the canned responses of one queue.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::config::project::file::{Response, Responses};
use crate::output::count;

/// It stops when this is dropped.
pub(super) struct CannedEndpoint {
    pub(super) url: String,
    script: Arc<Script>,
    _server: JoinSet<()>,
}

struct Script {
    responses: Responses,
    requests: AtomicUsize,
}

impl CannedEndpoint {
    pub(super) async fn start(responses: Responses) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.context("cannot start an endpoint for `responses`")?;
        let url = format!("http://{}/", listener.local_addr()?);
        let script = Arc::new(Script {
            responses,
            requests: AtomicUsize::new(0),
        });

        let mut server = JoinSet::new();
        server.spawn(serve(listener, Arc::clone(&script)));
        Ok(Self {
            url,
            script,
            _server: server,
        })
    }

    /// Describes the mismatch if a list has not had one response for each request.
    pub(super) fn miscount(&self) -> Option<String> {
        let requests = self.script.requests.load(Ordering::Relaxed);
        match &self.script.responses {
            Responses::Listed(list) if list.len() != requests => Some(format!(
                "the test lists {}, but its push made {}",
                count(list.len() as u64, "response"),
                count(requests as u64, "request")
            )),
            _ => None,
        }
    }
}

async fn serve(listener: TcpListener, script: Arc<Script>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let script = Arc::clone(&script);
        let service = service_fn(move |request| Arc::clone(&script).respond(request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

impl Script {
    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<hyper::Response<String>, Infallible> {
        // An unread body would close the connection, perhaps while the broker still sends it.
        drop(request.into_body().collect().await);

        let index = self.requests.fetch_add(1, Ordering::Relaxed);
        let canned = match &self.responses {
            Responses::Always(response) => Some(response),
            Responses::Listed(list) => list.get(index),
        };
        // A request beyond the list gives no event, and `miscount` fails the test.
        let Response { status, body } = canned.cloned().unwrap_or(Response {
            status: StatusCode::NO_CONTENT.as_u16(),
            body: String::new(),
        });

        let head = hyper::Response::builder().status(status);
        let response = head.header(CONTENT_TYPE, "application/json").body(body);
        Ok(response.expect("the status is a 2xx, or the broker has accepted it"))
    }
}

//! Responds to health probes while the node opens its data, so that no supervisor kills a slow
//! start.
//!
//! Other clients wait for the server, as they would in the listen backlog. With TLS, a probe can be
//! recognized only after the handshake, so the connection cannot be left for the server. If the
//! start takes longer than [`TLS_DELAY`], all other requests over TLS therefore get a 503.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use millrace_model::BoxFuture;
use millrace_trust::ServerTls;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::problem::Failure;
use crate::server::connection::Stream;

/// The first bytes of requests for `/livez` and `/readyz`.
const PROBES: [[u8; 10]; 2] = [*b"GET /livez", *b"GET /ready"];

/// How long clients with TLS wait in the backlog. Most starts take less.
const TLS_DELAY: Duration = Duration::from_secs(3);

/// Maximum number of connections that are accepted before the server runs.
const CONNECTIONS_MAX: usize = 256;

/// The time limit for serving one probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A listening socket, and the clients that were accepted from it and wait for the server.
#[derive(Debug)]
pub struct Listener {
    /// The bound socket, from which the server accepts further connections.
    pub socket: TcpListener,
    pub(crate) waiting: Vec<TcpStream>,
}

impl From<TcpListener> for Listener {
    fn from(socket: TcpListener) -> Self {
        let waiting = Vec::new();
        Self { socket, waiting }
    }
}

/// A handle to the task that responds to probes.
#[derive(Debug)]
pub struct ProbeResponder {
    stop: watch::Sender<()>,
    task: JoinHandle<Listener>,
}

impl ProbeResponder {
    /// Starts responding to probes in a new task.
    #[must_use]
    pub fn begin(listener: Listener, tls: Option<Arc<ServerTls>>) -> Self {
        let (stop, stopped) = watch::channel(());
        let task = tokio::spawn(accept(listener, tls, stopped));
        Self { stop, task }
    }

    /// Stops the task, and returns the listener for [`crate::serve`].
    pub fn end(self) -> BoxFuture<'static, Listener> {
        drop(self.stop);
        Box::pin(async { self.task.await.expect("the task is never aborted") })
    }
}

async fn accept(
    mut listener: Listener,
    tls: Option<Arc<ServerTls>>,
    mut stopped: watch::Receiver<()>,
) -> Listener {
    // Leave TLS clients in the backlog at first. If the start ends meanwhile, none gets a 503.
    if tls.is_some() && timeout(TLS_DELAY, stopped.changed()).await.is_ok() {
        return listener;
    }

    let mut clients = JoinSet::new();
    loop {
        let has_capacity = clients.len() + listener.waiting.len() < CONNECTIONS_MAX;
        tokio::select! {
            biased;
            _ = stopped.changed() => break,
            Some(joined) = clients.join_next() => {
                let unread_connection = joined.ok().flatten();
                listener.waiting.extend(unread_connection);
            }
            accepted = listener.socket.accept(), if has_capacity => match accepted {
                Ok((stream, _)) => {
                    clients.spawn(serve_if_probe(stream, tls.clone(), stopped.clone()));
                }
                // Probably a lack of file descriptors, which a retry at once would not cure.
                Err(_) => sleep(Duration::from_millis(50)).await,
            },
        }
    }

    let unread_connections = clients.join_all().await.into_iter().flatten();
    listener.waiting.extend(unread_connections);
    listener
}

/// Responds to a probe or a TLS client. Returns any other connection unread.
async fn serve_if_probe(
    stream: TcpStream,
    tls: Option<Arc<ServerTls>>,
    mut stopped: watch::Receiver<()>,
) -> Option<TcpStream> {
    let mut first_bytes = [0; PROBES[0].len()];
    if tls.is_none() {
        let has_peeked = tokio::select! {
            peeked = stream.peek(&mut first_bytes) => peeked.is_ok(),
            _ = stopped.changed() => false,
        };
        if !has_peeked || !PROBES.contains(&first_bytes) {
            return Some(stream);
        }
    }
    let _ = timeout(PROBE_TIMEOUT, serve_probe(stream, tls)).await;
    None
}

async fn serve_probe(stream: TcpStream, tls: Option<Arc<ServerTls>>) -> Option<()> {
    let (is_http2, stream) = match tls {
        Some(tls) => {
            let stream = tls.accept(stream).await.ok()?;
            (stream.is_http2(), Stream::Secured(Box::new(stream)))
        }
        None => (false, Stream::Plain(stream)),
    };

    let stream = TokioIo::new(stream);
    let service = service_fn(respond);
    if is_http2 {
        let protocol = http2::Builder::new(TokioExecutor::new());
        return protocol.serve_connection(stream, service).await.ok();
    }
    let served = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(stream, service);
    served.await.ok()
}

async fn respond(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let (status, media_type, body) = if request.uri().path() == "/livez" {
        let body = br#"{"status":"ok"}"#.to_vec();
        (StatusCode::OK, "application/json", body)
    } else {
        let failure = Failure::new("not_ready", "the node is opening its data: retry shortly");
        (failure.status(), "application/problem+json", failure.text())
    };
    let response = Response::builder()
        .status(status)
        .header(CONTENT_TYPE, media_type);
    Ok(response.body(body.into()).expect("the head is valid"))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn a_probe_is_served_during_startup_while_other_clients_wait() {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = socket.local_addr().expect("bound");
        let responder = ProbeResponder::begin(socket.into(), None);
        let connect = async |request: &str| {
            let mut stream = TcpStream::connect(address).await.expect("connected");
            stream.write_all(request.as_bytes()).await.expect("sent");
            stream
        };
        let _others = (
            connect("GET /v1/queues HTTP/1.1\r\n").await,
            connect("").await,
        );
        let probe = async |request: &str| {
            let (mut stream, mut text) = (connect(request).await, String::new());
            stream.read_to_string(&mut text).await.expect("a response");
            text
        };
        let response = probe("GET /livez HTTP/1.1\r\n\r\n").await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert!(response.ends_with(r#"{"status":"ok"}"#), "{response}");
        let response = probe("GET /readyz HTTP/1.1\r\n\r\n").await;
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
        assert!(response.contains("opening its data"), "{response}");
        let waiting = responder.end().await.waiting;
        assert_eq!(waiting.len(), 2);
        let unread_bytes = waiting
            .iter()
            .filter_map(|it| it.try_read(&mut [0; 64]).ok());
        assert_eq!(
            unread_bytes.sum::<usize>(),
            "GET /v1/queues HTTP/1.1\r\n".len()
        );
    }
}

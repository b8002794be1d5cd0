//! Serves connections with HTTP/1.1 or HTTP/2, over TCP or TLS, and shuts them down gracefully.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use millrace_model::{BoxFuture, repolling};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

use crate::auth::certificate;
use crate::http::exchange::{Client, Exchange, Serving};
use crate::server::acceptor::Acceptor;
use crate::server::connection::{Connection, Stream};
use crate::server::gateway::Gateway;
use crate::server::starting::Listener;
use crate::server::{preface, request};

/// Serves clients on `listener` until `shutdown` resolves. Then stops accepting, ends long polls,
/// and waits up to [`crate::GatewayConfig::stop_max`] for requests in flight.
///
/// The future is boxed, so that the connection code is compiled in this crate.
///
/// # Errors
/// Fails if the acceptor thread cannot be spawned.
pub fn serve(
    listener: impl Into<Listener>,
    gateway: Gateway,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, io::Result<()>> {
    boxed(listener.into(), gateway, shutdown)
}

/// Not generic, so that it is compiled in this crate rather than in the caller's.
fn boxed(
    listener: Listener,
    gateway: Gateway,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(run(listener, gateway, shutdown))
}

async fn run(
    listener: Listener,
    gateway: Gateway,
    shutdown: BoxFuture<'static, ()>,
) -> io::Result<()> {
    let graceful = Arc::new(GracefulShutdown::new());
    let clients = Clients {
        protocols: Arc::new(Protocols {
            gateway: gateway.clone(),
            http1: http1(&gateway),
            http2: http2(&gateway),
        }),
        graceful: Arc::clone(&graceful),
    };
    let connections_max = gateway.state.config().connections_max;
    let acceptor = Acceptor::start(listener, connections_max, move |stream, permit| {
        clients.serve(stream, permit);
    })?;
    shutdown.await;
    acceptor.stop();
    gateway.state.service().context().stop();
    let graceful = Arc::into_inner(graceful).expect("the thread that shared it has ended");
    let finished = tokio::time::timeout(gateway.state.config().stop_max, graceful.shutdown()).await;
    if finished.is_err() {
        tracing::warn!("requests were still in flight when the shutdown timeout expired");
    }
    Ok(())
}

/// Configures HTTP/1.1. [`Connection`] enforces the timeouts.
///
/// `half_close` lets a client close its sending half and still get the response. `pipeline_flush`
/// stays off, because with it hyper 1.12 does not flush its response to a malformed head while
/// there is unread input.
fn http1(gateway: &Gateway) -> http1::Builder {
    let config = gateway.state.config();
    let mut protocol = http1::Builder::new();
    protocol.max_buf_size(config.head_bytes_max);
    protocol.half_close(true);
    protocol
}

/// Configures HTTP/2. Idle clients are pinged to detect dead connections.
fn http2(gateway: &Gateway) -> http2::Builder<TokioExecutor> {
    let config = gateway.state.config();
    let head = u32::try_from(config.head_bytes_max).unwrap_or(u32::MAX);
    let mut protocol = http2::Builder::new(TokioExecutor::new());
    protocol
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(head)
        .keep_alive_interval(config.idle_max)
        .keep_alive_timeout(config.unread_max);
    protocol
}

/// Maximum number of concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 128;

/// How long an HTTP/2 connection that exceeds a quota stays open, so that it can receive the error.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

/// Spawns a task for each accepted connection.
struct Clients {
    protocols: Arc<Protocols>,
    graceful: Arc<GracefulShutdown>,
}

impl Clients {
    /// Serves a connection in a new task, which holds `permit` until the connection ends.
    fn serve(&self, stream: std::net::TcpStream, permit: OwnedSemaphorePermit) {
        if permit.semaphore().available_permits() == 0 {
            self.protocols
                .gateway
                .state
                .metrics()
                .note_connection_limit();
        }

        let config = self.protocols.gateway.state.config();
        let stream = match configure(stream, config.unread_max) {
            Ok(stream) => stream,
            Err(error) => return tracing::warn!(%error, "a connection could not be set up"),
        };

        let address = stream.peer_addr().ok();
        // An IPv6 socket reports IPv4 clients as IPv4-mapped addresses.
        let address = address.map(|address| address.ip().to_canonical());
        let preauth_limits = self.protocols.gateway.state.preauth_limits();
        let preauth = preauth_limits
            .zip(address)
            .map(|(limits, address)| limits.add(address));
        let mut client = Client {
            address,
            preauth: preauth.clone(),
            ..Client::default()
        };

        let watcher = self.graceful.watcher();
        let protocols = Arc::clone(&self.protocols);
        let task = tokio::spawn(repolling(async move {
            let negotiated = protocols.negotiate(stream, &mut client).await;
            let ended = match negotiated {
                Ok(Negotiated::Http1(stream)) => protocols.http1(stream, client, watcher).await,
                // Boxed, so that the tasks of HTTP/1 connections stay small.
                Ok(Negotiated::Http2(stream)) => {
                    Box::pin(protocols.http2(stream, client, watcher)).await
                }
                Err(error) => {
                    return tracing::debug!(%error, "a client failed the connection handshake");
                }
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection ended early");
            }
            drop(permit);
        }));

        if let Some(preauth) = preauth {
            preauth.set_task(task.abort_handle());
        }
    }
}

/// A connection whose HTTP version is known.
enum Negotiated {
    Http1(Stream),
    Http2(Stream),
}

impl Negotiated {
    fn new(stream: Stream, is_http2: bool) -> Self {
        if is_http2 {
            Self::Http2(stream)
        } else {
            Self::Http1(stream)
        }
    }
}

/// The gateway, and hyper's settings for each HTTP version.
struct Protocols {
    gateway: Gateway,
    http1: http1::Builder,
    http2: http2::Builder<TokioExecutor>,
}

impl Protocols {
    /// Determines the HTTP version: by ALPN in the TLS handshake, or else by the first bytes.
    async fn negotiate(&self, stream: TcpStream, client: &mut Client) -> io::Result<Negotiated> {
        let config = self.gateway.state.config();
        if let Some(tls) = &config.tls {
            if let Some(preauth) = client.preauth() {
                Box::pin(preauth.throttle()).await;
            }
            // Boxed, so that the tasks of plain connections stay small.
            let stream = Box::pin(tls.accept(stream)).await?;
            client.login = certificate::log_in(&self.gateway.state, &stream);
            let is_http2 = stream.is_http2();
            return Ok(Negotiated::new(Stream::Secured(Box::new(stream)), is_http2));
        }
        let context = self.gateway.state.service().context();
        let is_http2 = tokio::select! {
            is_http2 = preface::is_http2(&stream) => is_http2?,
            () = tokio::time::sleep(config.idle_max) => return Err(ErrorKind::TimedOut.into()),
            () = context.stopped() => return Err(ErrorKind::ConnectionAborted.into()),
        };
        Ok(Negotiated::new(Stream::Plain(stream), is_http2))
    }

    /// Serves an HTTP/1 connection until it ends.
    fn http1(
        &self,
        stream: Stream,
        client: Client,
        watcher: Watcher,
    ) -> impl Future<Output = hyper::Result<()>> + Send + use<> {
        let stream = Connection::new(stream, client, self.gateway.state.clone());
        let gateway = self.gateway.clone();
        let exchange = stream.exchange();
        let service = service_fn(move |request| {
            let serving = Serving::begin(&exchange);
            let response = request::respond(&gateway, Arc::clone(&exchange), request);
            response.map(|response| {
                drop(serving);
                Ok::<_, Infallible>(response)
            })
        });
        watcher.watch(self.http1.serve_connection(stream, service))
    }

    /// Serves an HTTP/2 connection until it ends.
    fn http2(
        &self,
        stream: Stream,
        client: Client,
        watcher: Watcher,
    ) -> impl Future<Output = hyper::Result<()>> + Send + use<> {
        let gateway = self.gateway.clone();
        let connection = Arc::clone(&client.connection);
        let service = service_fn(move |request| {
            let exchange = Arc::new(Exchange::new(client.clone()));
            let response = request::respond(&gateway, exchange, request);
            response.map(Ok::<_, Infallible>)
        });
        let stream = TokioIo::new(stream);
        let served = watcher.watch(self.http2.serve_connection(stream, service));

        // HTTP/2 has no `Connection: close`, so a connection that exceeds a quota is dropped.
        let dismissed = async move {
            connection.refused().await;
            tokio::time::sleep(REFUSAL_TIME).await;
        };
        async move {
            tokio::select! {
                biased;
                ended = served => ended,
                () = dismissed => Ok(()),
            }
        }
    }
}

/// Sets the socket options, and registers the socket with the runtime.
fn configure(stream: std::net::TcpStream, unread_max: Duration) -> io::Result<TcpStream> {
    stream.set_nonblocking(true)?;
    // The options fail only if the client is already gone, which the first read detects. Responses
    // are written whole, so Nagle's algorithm would only delay them.
    let _ = stream.set_nodelay(true);
    let _ = millrace_platform::close_when_stalled(&stream, unread_max);
    TcpStream::from_std(stream)
}

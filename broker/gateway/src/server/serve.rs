//! Connections: HTTP/1.1 and HTTP/2, over TCP or TLS, with a bound on everything that a client
//! could hold open.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use millrace_model::BoxFuture;
use rustix::net::sockopt::set_tcp_user_timeout;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

use crate::auth::certificate;
use crate::http::exchange::{Client, Exchange, Serving};
use crate::server::acceptor::Acceptor;
use crate::server::connection::{Connection, Stream};
use crate::server::gateway::Gateway;
use crate::server::starting::Listener;
use crate::server::{preface, request};

/// Serves clients on `listener` until `shutdown` is ready; then takes no more of them, answers long
/// polls, and lets what is in flight finish, for [`crate::GatewayConfig::stop_max`] at most.
///
/// The futures are boxed, so that the code of all connections is compiled here.
///
/// # Errors
/// When the operating system refuses the thread that takes clients in.
pub fn serve(
    listener: impl Into<Listener>,
    gateway: Gateway,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, io::Result<()>> {
    boxed(listener.into(), gateway, shutdown)
}

/// Not generic, so that it is compiled here.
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
            http1: protocol(&gateway),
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

/// HTTP/1.1 with its bounds; the one on the time of a head is the connection's. With `half_close`:
/// a client that closes its half behind a request is answered. Without `pipeline_flush`: while it
/// has unread input it does not flush the answer to a head that it cannot read (hyper 1.12).
fn protocol(gateway: &Gateway) -> http1::Builder {
    let config = gateway.state.config();
    let mut protocol = http1::Builder::new();
    protocol.max_buf_size(config.head_bytes_max);
    protocol.half_close(true);
    protocol
}

/// HTTP/2 with its bounds. A client that is silent is asked now and then whether it is still there.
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

/// Most requests at one time over one connection of HTTP/2.
const STREAMS_MAX: u32 = 128;

/// How long a connection of HTTP/2 that is one too many stays open for its refusal.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

/// What every client is served with.
struct Clients {
    protocols: Arc<Protocols>,
    graceful: Arc<GracefulShutdown>,
}

impl Clients {
    /// Serves a client in a task of its own, which holds its permit.
    fn serve(&self, stream: std::net::TcpStream, permit: OwnedSemaphorePermit) {
        let config = self.protocols.gateway.state.config();
        let stream = match configure(stream, config.unread_max) {
            Ok(stream) => stream,
            Err(error) => return tracing::warn!(%error, "a connection could not be set up"),
        };
        let address = stream.peer_addr().ok();
        // A socket of IPv6 shows clients of IPv4 in a form of its own.
        let address = address.map(|address| address.ip().to_canonical());
        let preauth_limits = self.protocols.gateway.state.preauth_limits();
        let preauth = preauth_limits.zip(address).map(|(all, it)| all.enter(it));
        let mut client = Client {
            address,
            preauth: preauth.clone(),
            ..Client::default()
        };
        let (watcher, protocols) = (self.graceful.watcher(), Arc::clone(&self.protocols));
        let task = tokio::spawn(async move {
            let begun = protocols.begin(stream, &mut client).await;
            let ended = match begun {
                Ok((stream, false)) => protocols.http1(stream, client, watcher).await,
                // Boxed: it is larger than what a client of HTTP/1 needs.
                Ok((stream, true)) => Box::pin(protocols.http2(stream, client, watcher)).await,
                Err(error) => {
                    return tracing::debug!(%error, "a client failed the connection handshake");
                }
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection ended early");
            }
            drop(permit);
        });
        if let Some(preauth) = preauth {
            preauth.served_by(task.abort_handle());
        }
    }
}

/// The protocols that clients speak.
struct Protocols {
    gateway: Gateway,
    http1: http1::Builder,
    http2: http2::Builder<TokioExecutor>,
}

impl Protocols {
    /// Finds out what a client speaks: with TLS the two sides agree on it, without TLS the first
    /// bytes tell. The connection, and whether it is one of HTTP/2.
    async fn begin(&self, stream: TcpStream, client: &mut Client) -> io::Result<(Stream, bool)> {
        let config = self.gateway.state.config();
        if let Some(tls) = &config.tls {
            if let Some(preauth) = client.preauth() {
                Box::pin(preauth.wait()).await;
            }
            // Boxed: it is larger than a connection without TLS.
            let stream = Box::pin(tls.accept(stream)).await?;
            client.login = certificate::log_in(&self.gateway.state, &stream);
            let is_http2 = stream.is_http2();
            return Ok((Stream::Secured(Box::new(stream)), is_http2));
        }
        let is_http2 = tokio::select! {
            is_http2 = preface::is_http2(&stream) => is_http2?,
            () = tokio::time::sleep(config.idle_max) => return Err(ErrorKind::TimedOut.into()),
            () = self.gateway.state.service().context().stopped() => return Err(ErrorKind::ConnectionAborted.into()),
        };
        Ok((Stream::Plain(stream), is_http2))
    }

    /// Serves a client to the end of its connection.
    fn http1(
        &self,
        stream: Stream,
        client: Client,
        watcher: Watcher,
    ) -> impl Future<Output = hyper::Result<()>> + Send + use<> {
        let stream = Connection::new(stream, client, self.gateway.state.clone());
        let (gateway, exchange) = (self.gateway.clone(), stream.exchange());
        let service = service_fn(move |request| {
            let serving = Serving::begin(&exchange);
            let answer = request::answer(&gateway, Arc::clone(&exchange), request);
            answer.map(|answer| {
                drop(serving);
                Ok::<_, Infallible>(answer)
            })
        });
        watcher.watch(self.http1.serve_connection(stream, service))
    }

    /// Serves a client of HTTP/2 to the end of its connection.
    fn http2(
        &self,
        stream: Stream,
        client: Client,
        watcher: Watcher,
    ) -> impl Future<Output = hyper::Result<()>> + Send + use<> {
        let (gateway, connection) = (self.gateway.clone(), Arc::clone(&client.connection));
        let service = service_fn(move |request| {
            let exchange = Arc::new(Exchange::with(client.clone()));
            let answer = request::answer(&gateway, exchange, request);
            answer.map(Ok::<_, Infallible>)
        });
        let stream = TokioIo::new(stream);
        let served = watcher.watch(self.http2.serve_connection(stream, service));
        // HTTP/2 has no header that closes a connection.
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

/// A client's socket as it is used here.
fn configure(stream: std::net::TcpStream, unread_max: Duration) -> io::Result<TcpStream> {
    stream.set_nonblocking(true)?;
    // What fails here fails because the client is gone already, which is found out soon enough.
    // An answer is written in one piece; waiting for more of it would only delay it.
    let _ = stream.set_nodelay(true);
    // The kernel counts how long sent bytes wait, also for a client whose window stays shut.
    let ms = u32::try_from(unread_max.as_millis()).unwrap_or(u32::MAX);
    let _ = set_tcp_user_timeout(&stream, ms);
    TcpStream::from_std(stream)
}

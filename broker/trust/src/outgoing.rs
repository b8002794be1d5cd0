//! The HTTP client for the broker's own requests: it obeys a guard, uses a proxy, and adds TLS.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Uri};
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tower_service::Service;

use crate::client::ClientTls;
use crate::guard::Guard;
use crate::proxy::Proxy;

/// How long a server or a proxy may take to accept a connection.
const CONNECT_MAX: Duration = Duration::from_secs(10);

/// How long a connection stays open between two requests.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The address guard and the proxy for outgoing requests.
#[derive(Clone, Debug)]
pub struct Route {
    /// Refuses addresses that are not allowed. With a proxy, this is best effort.
    pub guard: Guard,
    /// The proxy's own address is not checked, because the operator configures it.
    pub proxy: Proxy,
}

/// Sends requests, and keeps connections for the next ones. Redirects are not followed.
#[derive(Clone, Debug)]
pub struct HttpClient {
    client: Client<HttpsConnector<Connector>, Full<Bytes>>,
    proxy: Proxy,
}

impl HttpClient {
    /// A client that speaks HTTP/2 where a server offers it with TLS.
    #[must_use]
    pub fn new(route: &Route, tls: &ClientTls) -> Self {
        let secured = HttpsConnectorBuilder::new().with_tls_config(tls.config());
        let secured = secured.https_or_http().enable_all_versions();
        Self::over(secured.wrap_connector(Connector(route.clone())), route)
    }

    /// A client with a connection for each concurrent request. Over long distances, the flow
    /// control of a shared HTTP/2 connection would limit the throughput.
    #[must_use]
    pub fn http1(route: &Route, tls: &ClientTls) -> Self {
        let secured = HttpsConnectorBuilder::new()
            .with_tls_config(tls.config())
            .https_or_http()
            .enable_http1();
        Self::over(secured.wrap_connector(Connector(route.clone())), route)
    }

    /// Creates an HTTP/1.1 client that requires TLS.
    pub(crate) fn https_only(route: &Route, tls: &ClientTls) -> Self {
        let secured = HttpsConnectorBuilder::new().with_tls_config(tls.config());
        let secured = secured.https_only().enable_http1();
        Self::over(secured.wrap_connector(Connector(route.clone())), route)
    }

    fn over(connector: HttpsConnector<Connector>, route: &Route) -> Self {
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .build(connector);
        let proxy = route.proxy.clone();
        Self { client, proxy }
    }

    /// Sends a request to its absolute URL. The caller limits the time for the response.
    pub fn request(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        let (mut head, body) = request.into_parts();
        self.proxy.authorize(&head.uri, &mut head.headers);
        self.client.request(Request::from_parts(head, body))
    }
}

#[derive(Clone, Debug)]
struct Connector(Route);

type BoxError = Box<dyn Error + Send + Sync>;

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<TokioIo<Stream>, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(connect(self.0.clone(), url))
    }
}

async fn connect(route: Route, url: Uri) -> Result<TokioIo<Stream>, BoxError> {
    let Route { guard, proxy } = route;
    guard.check(&url).map_err(|closed| closed.to_string())?;
    let is_forwarded = proxy.forwards(&url);
    let tcp = if proxy.is_used_for(&url) {
        guard.check_for_proxy(&url).await?;
        let connected = tokio::time::timeout(CONNECT_MAX, proxy.connect(&url)).await;
        connected.map_err(|_| "cannot connect through the proxy: timed out")??
    } else {
        let mut plain = HttpConnector::new_with_resolver(guard);
        plain.enforce_http(false);
        plain.set_connect_timeout(Some(CONNECT_MAX));
        plain.set_nodelay(true);
        plain.call(url).await?.into_inner()
    };
    Ok(TokioIo::new(Stream { tcp, is_forwarded }))
}

/// A connection that tells the client whether a proxy forwards its requests.
#[derive(Debug)]
struct Stream {
    tcp: TcpStream,
    is_forwarded: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        self.tcp.connected().proxy(self.is_forwarded)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}

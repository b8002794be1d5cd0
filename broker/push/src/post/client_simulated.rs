//! The client of a simulated node: a connection of its own for each request, over the simulated
//! network.

use std::io::{Error, Result};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use millrace_trust::{ClientTls, Route};
use turmoil::net::TcpStream;

#[derive(Clone, Debug)]
pub(super) struct Client;

/// A client. The simulated network has no addresses to be guarded.
pub(super) fn open(_: &Route, _: Option<&ClientTls>) -> Client {
    Client
}

impl Client {
    pub(super) async fn request(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>> {
        let url = request.uri();
        let host = url.host().unwrap_or_default().to_owned();
        let stream = TcpStream::connect((host, url.port_u16().unwrap_or(80))).await?;
        let connected = http1::handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = connected.map_err(Error::other)?;
        tokio::spawn(connection);
        sender.send_request(request).await.map_err(Error::other)
    }
}

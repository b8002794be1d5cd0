//! A local HTTP server that receives the pushes.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::{JoinHandle, JoinSet};

use super::arrivals::Arrivals;
use crate::response;

/// The highest `max_in_flight`: the broker opens that many connections at once.
const LISTEN_BACKLOG: u32 = 1000;

/// An endpoint that accepts every message at once, until it is dropped.
pub(super) struct Webhook {
    address: SocketAddr,
    arrivals: Arc<Mutex<Arrivals>>,
    server: JoinHandle<()>,
}

impl Webhook {
    pub(super) fn start(arrivals: Arrivals) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket
            .bind((Ipv4Addr::LOCALHOST, 0).into())
            .context("cannot listen on a free port")?;
        let listener = socket.listen(LISTEN_BACKLOG)?;

        let arrivals = Arc::new(Mutex::new(arrivals));
        Ok(Self {
            address: listener.local_addr()?,
            server: tokio::spawn(accept(listener, arrivals.clone())),
            arrivals,
        })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    /// See [`Arrivals::count`].
    pub(super) fn arrived(&self) -> Result<u64> {
        self.arrivals.lock().expect("no holder panics").count()
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// A failure here shows as messages that do not arrive.
async fn accept(listener: TcpListener, arrivals: Arc<Mutex<Arrivals>>) {
    let mut connections = JoinSet::new();

    while let Ok((stream, _)) = listener.accept().await {
        let arrivals = arrivals.clone();
        let service = service_fn(move |request| record(request, arrivals.clone()));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn record(
    request: Request<Incoming>,
    arrivals: Arc<Mutex<Arrivals>>,
) -> hyper::Result<Response<Empty<Bytes>>> {
    let body = request.into_body().collect().await?.to_bytes();

    for number in response::stamps(&body) {
        arrivals.lock().expect("no holder panics").record(number);
    }
    Ok(Response::default())
}

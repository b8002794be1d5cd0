//! A client of the broker that runs in the same process.

use std::pin::Pin;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::{Request, Response};

use super::{Client, HttpResponse, Payload};

/// Handles a request without a connection.
pub type LocalHandler = Box<
    dyn Fn(Request<Bytes>) -> Pin<Box<dyn Future<Output = Response<Bytes>> + Send>> + Send + Sync,
>;

impl Client {
    /// Creates a client that passes its requests to `handler`. It cannot [`Client::download`].
    #[must_use]
    pub fn local(handler: LocalHandler) -> Self {
        let mut client = Self::new("localhost").expect("a valid address");
        client.local = Some(handler);
        client
    }
}

pub(super) async fn exchange(handler: &LocalHandler, request: Request<Payload>) -> HttpResponse {
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await;
    let response = handler(Request::from_parts(head, body.to_bytes())).await;
    let (head, body) = response.into_parts();
    HttpResponse::new(&head, body)
}

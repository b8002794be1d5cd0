//! Requests to the other end of a link.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::request::Builder;
use http::{Method, Request, Uri};
use http_body_util::{BodyExt, Full, Limited};
use millrace_model::link::{ClusterTag, LINK_HEADER};
use millrace_trust::{HttpClient, cause};
use serde::Deserialize;

use crate::failure::Failure;

/// How long a request may take, beyond the wait of a long poll.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The largest response: a full batch of any source, with its escapes.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(crate) struct Client {
    pub(crate) http: HttpClient,
    pub(crate) urls: Vec<Uri>,
    pub(crate) credentials: BTreeMap<String, String>,
    /// This cluster.
    pub(crate) cluster: ClusterTag,
    /// Selects the URL.
    pub(crate) turn: AtomicUsize,
}

/// The error response of Millrace or SQS.
#[derive(Deserialize)]
struct ErrorBody {
    #[serde(alias = "__type")]
    code: String,
    #[serde(default, alias = "message", alias = "Message")]
    detail: String,
}

impl Client {
    pub(crate) fn url(&self) -> &Uri {
        &self.urls[self.turn.load(Ordering::Relaxed) % self.urls.len()]
    }

    /// Makes later requests use the next URL.
    pub(crate) fn rotate(&self) {
        self.turn.fetch_add(1, Ordering::Relaxed);
    }

    /// A request to Millrace's own API: a `GET` if the body is empty.
    pub(crate) async fn native(
        &self,
        path: &str,
        body: Vec<u8>,
        wait_seconds: u32,
    ) -> Result<Bytes, Failure> {
        let url = [self.url().to_string().trim_end_matches('/'), path].concat();
        let mut request = Request::builder()
            .method(if body.is_empty() {
                Method::GET
            } else {
                Method::POST
            })
            .uri(url)
            .header(CONTENT_TYPE, "application/json");
        if let Some(token) = self.credentials.get("token") {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        self.send(request, body, wait_seconds).await
    }

    /// Removes the credentials from an error message. AWS quotes the session token.
    pub(crate) fn redact(&self, text: String) -> String {
        // Replacing a dummy value such as `a` would garble the text.
        self.credentials
            .values()
            .filter(|it| it.len() >= 8)
            .fold(text, |text, value| text.replace(value, "***"))
    }

    /// Returns the body of a 2xx response.
    pub(crate) async fn send(
        &self,
        request: Builder,
        body: Vec<u8>,
        wait_seconds: u32,
    ) -> Result<Bytes, Failure> {
        let request = request
            .header(USER_AGENT, concat!("millrace/", env!("CARGO_PKG_VERSION")))
            .header(LINK_HEADER, self.cluster.to_string())
            .body(Full::from(body))
            .map_err(|error| Failure::new("invalid_url", error.to_string()))?;
        let (server, limit) = (
            origin(request.uri()),
            TIMEOUT + Duration::from_secs(wait_seconds.into()),
        );
        let exchange = async {
            let (head, body) = self
                .http
                .request(request)
                .await
                .map_err(|it| cause(&it))?
                .into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX)
                .collect()
                .await
                .map_err(|it| cause(&*it))?;
            Ok((head, body.to_bytes()))
        };
        let response = tokio::time::timeout(limit, exchange)
            .await
            .unwrap_or_else(|_| Err(format!("no response within {} s", limit.as_secs())));
        let (head, body) = response
            .map_err(|why| Failure::new("unreachable", format!("cannot reach {server}: {why}")))?;
        if head.status.is_success() {
            return Ok(body);
        }
        let ErrorBody { code, detail } =
            serde_json::from_slice(&body).unwrap_or_else(|_| ErrorBody {
                code: "remote_error".to_owned(),
                detail: String::from_utf8_lossy(&body[..body.len().min(16_384)]).into_owned(),
            });
        let detail = self.redact(detail);
        let mut failure = Failure::new(
            code.rsplit('#').next().unwrap_or_default(),
            format!("{server} responded {}: {detail}", head.status.as_u16()),
        );
        let seconds = head
            .headers
            .get(RETRY_AFTER)
            .and_then(|it| it.to_str().ok()?.parse().ok());
        failure.retry_after = Duration::from_secs(seconds.unwrap_or(0));
        Err(failure)
    }
}

pub(crate) fn host(url: &Uri) -> &str {
    url.authority().map_or("", |it| it.as_str())
}

/// The scheme, host and port.
pub(crate) fn origin(url: &Uri) -> String {
    format!("{}://{}", url.scheme_str().unwrap_or_default(), host(url))
}

pub(crate) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| {
        Failure::new(
            "invalid_response",
            format!("unexpected response; check the link's URLs and kind: {error}"),
        )
    })
}

//! Requests to the other end of a link, whose responses are untrusted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::request::Builder;
use http::response::Parts;
use http::{Method, Request, Response, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use millrace_model::BoxFuture;
use millrace_model::config::link::{ClusterTag, LINK_HEADER};
use millrace_service::MemoryReservation;
use millrace_trust::{HttpClient, cause};
use serde::Deserialize;

use crate::budget::Budget;
use crate::failure::Failure;

/// How long a request may take, beyond the wait of a long poll.
const TIMEOUT: Duration = Duration::from_secs(20);

/// How much of an error response is read.
const ERROR_BYTES_MAX: usize = 16 << 10;

/// A response takes this many times its size: as text, parsed, and as events.
const COPIES: usize = 3;

/// The body of a response, whose errors are sentences.
pub type ResponseBody = UnsyncBoxBody<Bytes, String>;

/// Carries the requests of links.
pub trait Transport: Send + Sync {
    /// Sends a request, and returns the response or why there is none.
    fn exchange(
        &self,
        request: Request<Full<Bytes>>,
    ) -> BoxFuture<'_, Result<Response<ResponseBody>, String>>;
}

impl Transport for HttpClient {
    fn exchange(
        &self,
        request: Request<Full<Bytes>>,
    ) -> BoxFuture<'_, Result<Response<ResponseBody>, String>> {
        Box::pin(async {
            let response = self.request(request).await.map_err(|error| cause(&error))?;
            Ok(response.map(|body| body.map_err(|error| cause(&error)).boxed_unsync()))
        })
    }
}

pub(crate) struct Client {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) urls: Vec<Uri>,
    pub(crate) credentials: BTreeMap<String, String>,
    /// This cluster.
    pub(crate) cluster: ClusterTag,
    /// Selects the URL.
    pub(crate) turn: AtomicUsize,
    pub(crate) budget: Budget,
}

/// The size and wait limits of a response. Every request must state them.
#[derive(Clone, Copy)]
pub(crate) struct ResponseLimits {
    pub(crate) bytes_max: usize,
    pub(crate) wait_seconds: u32,
}

impl ResponseLimits {
    /// A count, a position, or the failures of at most 16 receipts.
    pub(crate) const SMALL: Self = Self::at_once(64 << 10);

    pub(crate) const fn at_once(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            wait_seconds: 0,
        }
    }
}

/// The body of a 2xx response. `charge` covers the body and the values parsed from it.
pub(crate) struct Reply {
    pub(crate) text: Bytes,
    pub(crate) charge: Arc<MemoryReservation>,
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

    pub(crate) fn credential(&self, name: &str) -> Option<&str> {
        self.credentials.get(name).map(String::as_str)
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
        expect: ResponseLimits,
    ) -> Result<Reply, Failure> {
        let url = [self.url().to_string().trim_end_matches('/'), path].concat();
        let mut request = Request::builder()
            .method(if body.is_empty() {
                Method::GET
            } else {
                Method::POST
            })
            .uri(url)
            .header(CONTENT_TYPE, "application/json");
        if let Some(token) = self.credential("token") {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        self.send(request, body, expect).await
    }

    /// Builds a failure from the remote side's error code and text. Credentials are redacted from
    /// both, because AWS quotes them, and the text stays out of logs.
    pub(crate) fn failure(&self, code: &str, detail: &str, text: &str) -> Failure {
        // SQS puts a namespace and `#` before its codes.
        let code = self.redact(code.rsplit('#').next().unwrap_or_default());

        // A code is shown without `peek` and is logged, so it must be a name or a small number.
        let is_name_char = |letter: char| letter.is_ascii_alphabetic() || "._-".contains(letter);
        let is_name = (1..=64).contains(&code.len()) && code.chars().all(is_name_char);
        let is_safe = is_name || code.parse::<u16>().is_ok();
        let code = if is_safe { &code } else { "remote_error" };

        Failure::new(code, detail).quoting(&self.redact(text))
    }

    /// Replaces the link's credentials in `text`, even if they are encoded.
    pub(crate) fn redact(&self, text: &str) -> String {
        // Replacing a dummy value such as `a` would garble the text.
        let secrets = self.credentials.values().filter(|secret| secret.len() >= 8);
        let encodings = secrets.clone().flat_map(|secret| {
            let url_encoded = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
            [secret.clone(), url_encoded, secret.replace('/', "\\/")]
        });

        // Other encodings leave letters and digits as they are, so hide long runs of them too.
        let runs = secrets
            .flat_map(|secret| secret.split(|letter: char| !letter.is_ascii_alphanumeric()))
            .filter(|run| run.len() >= 6)
            .map(str::to_owned);

        encodings
            .chain(runs)
            .fold(text.to_owned(), |text, secret| text.replace(&secret, "***"))
    }

    /// Sends a request with the link's headers, and reads the response within `limits`.
    pub(crate) async fn send(
        &self,
        request: Builder,
        body: Vec<u8>,
        limits: ResponseLimits,
    ) -> Result<Reply, Failure> {
        let request = request
            .header(USER_AGENT, concat!("millrace/", env!("CARGO_PKG_VERSION")))
            .header(LINK_HEADER, self.cluster.to_string())
            .body(Full::from(body))
            .map_err(|error| Failure::new("invalid_url", error.to_string()))?;
        let server = origin(request.uri());

        let timeout = TIMEOUT + Duration::from_secs(limits.wait_seconds.into());
        let exchange = self.exchange(request, &server, limits.bytes_max);
        tokio::time::timeout(timeout, exchange)
            .await
            .unwrap_or_else(|_| {
                let reason = format!("no response within {} s", timeout.as_secs());
                Err(self.unreachable(&server, &reason))
            })
    }

    /// Sends a request to `server`, and reads a successful response of at most `bytes_max`.
    async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
        server: &str,
        bytes_max: usize,
    ) -> Result<Reply, Failure> {
        let unreachable = |reason: String| self.unreachable(server, &reason);
        let response = self.transport.exchange(request).await;
        let (head, body) = response.map_err(unreachable)?.into_parts();
        if !head.status.is_success() {
            let (text, is_truncated) = read(body, ERROR_BYTES_MAX).await.unwrap_or_default();
            return Err(self.error_response(server, &head, text, is_truncated));
        }

        // Reserve memory before reading: for the declared length, or else for the limit.
        let declared = head.headers.get(CONTENT_LENGTH);
        let declared = declared.and_then(|value| value.to_str().ok()?.parse().ok());
        let bytes = declared.unwrap_or(bytes_max);
        if bytes > bytes_max {
            return Err(too_large(server, bytes_max));
        }
        let charge = Arc::new(self.budget.take(COPIES * bytes).await?);

        let (text, is_truncated) = read(body, bytes).await.map_err(unreachable)?;
        if is_truncated {
            return Err(too_large(server, bytes_max));
        }
        Ok(Reply {
            text: text.into(),
            charge,
        })
    }

    fn unreachable(&self, server: &str, reason: &str) -> Failure {
        let detail = format!("cannot reach {server}: {}", self.redact(reason));
        Failure::new("unreachable", detail)
    }

    /// Builds the failure for a response whose status is not 2xx.
    fn error_response(
        &self,
        server: &str,
        head: &Parts,
        mut body: Vec<u8>,
        is_truncated: bool,
    ) -> Failure {
        // Redaction would miss a credential that is cut in two, so the last word is dropped below.
        if is_truncated {
            body.truncate(ERROR_BYTES_MAX / 4);
        }
        let ErrorBody { code, detail } =
            serde_json::from_slice(&body).unwrap_or_else(|_| ErrorBody {
                code: String::new(),
                detail: String::from_utf8_lossy(&body).into_owned(),
            });
        let mut text = self.redact(&detail);
        if is_truncated {
            text.truncate(text.rfind(' ').unwrap_or(0));
        }

        let status = head.status.as_u16();
        let mut failure = self.failure(&code, &format!("{server} responded {status}"), &text);
        let seconds = head.headers.get(RETRY_AFTER);
        let seconds = seconds.and_then(|value| value.to_str().ok()?.parse().ok());
        failure.retry_after = Duration::from_secs(seconds.unwrap_or(0));
        failure
    }

    /// Parses a response. A large one is parsed off the threads that serve requests.
    pub(crate) async fn parse<T: Send + 'static>(
        &self,
        reply: Reply,
        parse: impl FnOnce(Reply) -> serde_json::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let bytes = reply.text.len();
        let parsed = self.budget.compute(bytes, || parse(reply)).await?;
        parsed.map_err(|error| {
            let detail = "unexpected response: check the link's URLs and kind";
            self.failure("invalid_response", detail, &error.to_string())
        })
    }

    /// Parses a response without events.
    pub(crate) async fn json<T>(&self, reply: Reply) -> Result<T, Failure>
    where
        T: serde::de::DeserializeOwned + Send + 'static,
    {
        self.parse(reply, |reply| serde_json::from_slice(&reply.text))
            .await
    }
}

fn too_large(server: &str, bytes_max: usize) -> Failure {
    let detail = format!("{server} sent more than {bytes_max} bytes");
    Failure::new("response_too_large", detail)
}

/// Reads at most `bytes_max` bytes, and returns whether the body has more.
async fn read(mut body: ResponseBody, bytes_max: usize) -> Result<(Vec<u8>, bool), String> {
    let mut text = Vec::with_capacity(bytes_max);
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        let fitting = data.len().min(bytes_max - text.len());
        text.extend_from_slice(&data[..fitting]);
        if fitting < data.len() {
            return Ok((text, true));
        }
    }
    Ok((text, false))
}

pub(crate) fn host(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

/// The scheme, host and port.
pub(crate) fn origin(url: &Uri) -> String {
    format!("{}://{}", url.scheme_str().unwrap_or_default(), host(url))
}

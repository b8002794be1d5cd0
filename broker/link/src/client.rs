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
use millrace_service::Charge;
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
            let response = self.request(request).await.map_err(|it| cause(&it))?;
            Ok(response.map(|body| body.map_err(|it| cause(&it)).boxed_unsync()))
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
pub(crate) struct Expect {
    pub(crate) bytes_max: usize,
    pub(crate) wait_seconds: u32,
}

impl Expect {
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
    pub(crate) charge: Arc<Charge>,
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
        expect: Expect,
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
        // A code is shown without `peek` and is logged, so it is a name or a small number.
        let is_word = |it: char| it.is_ascii_alphabetic() || "._-".contains(it);
        let code = self.redact(code.rsplit('#').next().unwrap_or_default());
        let is_code = (1..=64).contains(&code.len()) && code.chars().all(is_word)
            || code.parse::<u16>().is_ok();
        let code = if is_code { &code } else { "remote_error" };
        Failure::new(code, detail).quoting(&self.redact(text))
    }

    pub(crate) fn redact(&self, text: &str) -> String {
        // Replacing a dummy value such as `a` would garble the text.
        let secrets = self.credentials.values().filter(|it| it.len() >= 8);
        let forms = secrets.clone().flat_map(|it| {
            let encoded = form_urlencoded::byte_serialize(it.as_bytes()).collect();
            [it.clone(), encoded, it.replace('/', "\\/")]
        });
        // Other encodings leave letters and digits as they are, so hide long runs of them too.
        let runs = secrets.flat_map(|it| it.split(|it: char| !it.is_ascii_alphanumeric()));
        let forms = forms.chain(runs.filter(|it| it.len() >= 6).map(str::to_owned));
        forms.fold(text.to_owned(), |text, form| text.replace(&form, "***"))
    }

    pub(crate) async fn send(
        &self,
        request: Builder,
        body: Vec<u8>,
        expect: Expect,
    ) -> Result<Reply, Failure> {
        let request = request
            .header(USER_AGENT, concat!("millrace/", env!("CARGO_PKG_VERSION")))
            .header(LINK_HEADER, self.cluster.to_string())
            .body(Full::from(body))
            .map_err(|error| Failure::new("invalid_url", error.to_string()))?;
        let server = origin(request.uri());
        let unreachable = |why: &str| {
            let detail = format!("cannot reach {server}: {}", self.redact(why));
            Failure::new("unreachable", detail)
        };
        let exchange = async {
            let response = self.transport.exchange(request).await;
            let (head, body) = response.map_err(|it| unreachable(&it))?.into_parts();
            if !head.status.is_success() {
                let read = read(body, ERROR_BYTES_MAX).await;
                return Err(self.refusal(&server, &head, read.unwrap_or_default()));
            }
            let too_large = || {
                let detail = format!("{server} sent more than {} bytes", expect.bytes_max);
                Failure::new("response_too_large", detail)
            };
            let declared = head.headers.get(CONTENT_LENGTH);
            let bytes = declared.and_then(|it| it.to_str().ok()?.parse().ok());
            let bytes = bytes.unwrap_or(expect.bytes_max);
            if bytes > expect.bytes_max {
                return Err(too_large());
            }
            let charge = Arc::new(self.budget.take(COPIES * bytes).await?);
            match read(body, bytes).await.map_err(|it| unreachable(&it))? {
                (_, true) => Err(too_large()),
                (text, false) => Ok(Reply {
                    text: text.into(),
                    charge,
                }),
            }
        };
        let limit = TIMEOUT + Duration::from_secs(expect.wait_seconds.into());
        let late = |_| {
            Err(unreachable(&format!(
                "no response within {} s",
                limit.as_secs()
            )))
        };
        tokio::time::timeout(limit, exchange)
            .await
            .unwrap_or_else(late)
    }

    fn refusal(&self, server: &str, head: &Parts, (mut body, is_cut): (Vec<u8>, bool)) -> Failure {
        if is_cut {
            // A credential that the cut has split would not be recognized.
            body.truncate(ERROR_BYTES_MAX / 4);
        }
        let ErrorBody { code, detail } =
            serde_json::from_slice(&body).unwrap_or_else(|_| ErrorBody {
                code: String::new(),
                detail: String::from_utf8_lossy(&body).into_owned(),
            });
        let mut text = self.redact(&detail);
        if is_cut {
            text.truncate(text.rfind(' ').unwrap_or(0));
        }
        let status = head.status.as_u16();
        let mut failure = self.failure(&code, &format!("{server} responded {status}"), &text);
        let seconds = head.headers.get(RETRY_AFTER);
        let seconds = seconds.and_then(|it| it.to_str().ok()?.parse().ok());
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
        self.parse(reply, |it| serde_json::from_slice(&it.text))
            .await
    }
}

/// Reads at most `most` bytes, and returns whether the body has more.
async fn read(mut body: ResponseBody, most: usize) -> Result<(Vec<u8>, bool), String> {
    let mut text = Vec::with_capacity(most);
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        let fitting = data.len().min(most - text.len());
        text.extend_from_slice(&data[..fitting]);
        if fitting < data.len() {
            return Ok((text, true));
        }
    }
    Ok((text, false))
}

pub(crate) fn host(url: &Uri) -> &str {
    url.authority().map_or("", |it| it.as_str())
}

/// The scheme, host and port.
pub(crate) fn origin(url: &Uri) -> String {
    format!("{}://{}", url.scheme_str().unwrap_or_default(), host(url))
}

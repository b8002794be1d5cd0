//! One HTTP exchange with one node, and what its failure means.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::error::{Error, ErrorKind, Problem, Result};

const CHUNK_BYTES: usize = 64 << 10;

/// A response of the broker.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The headers, such as `etag`.
    pub headers: HeaderMap,
    /// The body.
    pub body: Vec<u8>,
}

impl Response {
    /// Parses the body. An empty one counts as `null`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        let body: &[u8] = if self.body.is_empty() {
            b"null"
        } else {
            &self.body
        };
        serde_json::from_slice(body)
            .map_err(|error| Error::invalid(format!("cannot parse the response: {error}")))
    }

    /// The error that a problem in this response stands for.
    pub(crate) fn error(&self, problem: Problem) -> Error {
        let header = |name| self.headers.get(name).and_then(|it| it.to_str().ok());
        let seconds = header("retry-after").and_then(|it| it.parse::<u32>().ok());
        Error {
            request_id: header("x-request-id").map(Into::into),
            retry_after: Duration::from_secs(seconds.unwrap_or(0).into()),
            ..problem.into()
        }
    }

    fn failure(&self, node: &str, method: &Method) -> Option<Error> {
        let status = self.status;
        if status < 300 || status == 304 {
            return None;
        }
        if let (400.., Ok(problem)) = (status, self.json::<Problem>()) {
            return Some(self.error(Problem { status, ..problem }));
        }
        let bare = |detail| {
            self.error(Problem {
                code: format!("http_{status}"),
                status,
                detail,
                ..Problem::default()
            })
        };
        if status >= 400 && method == Method::HEAD {
            return Some(bare(
                "a response to HEAD has no details; use GET to see them".into(),
            ));
        }
        if matches!(status, 401 | 403 | 408 | 413 | 429 | 500..) {
            let mut error = bare(format!("a proxy at {node} failed"));
            // Only the broker's own 503 promises that nothing has happened.
            error.in_doubt = status >= 500;
            return Some(error);
        }
        let detail =
            format!("{node} answers {status}, and not as a Millrace broker; check the URL");
        let mut error = Error::new(ErrorKind::BadAddress, detail);
        error.status = Some(status);
        Some(error)
    }
}

/// A response of any status. Even a failed one can have a result for each event.
pub(crate) struct Answer {
    pub(crate) response: Response,
    pub(crate) error: Option<Error>,
}

impl Answer {
    /// The number of the node to which a successful request was forwarded.
    pub(crate) fn leader(&self) -> Option<u64> {
        let hint = self.response.headers.get("millrace-leader");
        hint.filter(|_| self.error.is_none())?
            .to_str()
            .ok()?
            .parse()
            .ok()
    }

    /// Whether the node has failed, rather than served or refused the request.
    pub(crate) fn is_faulty(&self) -> bool {
        self.error.as_ref().is_some_and(|error| !error.is_refusal())
    }

    /// Whether it is an error in the broker's own format.
    pub(crate) fn is_problem(&self) -> bool {
        self.response.status >= 400 && self.response.json::<Problem>().is_ok()
    }

    pub(crate) fn success(self) -> Result<Response> {
        self.error.map_or(Ok(self.response), Err)
    }

    /// Parses the JSON body of a successful response, or returns the error of a failed one.
    pub(crate) fn parse<T: DeserializeOwned>(self) -> Result<T> {
        self.success()?.json().map_err(|_| not_a_broker())
    }
}

/// What a foreign response means where a broker is known to be. One that is not HTTP has no status.
pub(crate) fn outage(node: &str, status: Option<u16>) -> Error {
    let detail = match status {
        Some(status) => format!("{node} answers {status}, and not as a Millrace broker"),
        None => format!("{node} does not answer with HTTP"),
    };
    Error {
        status,
        in_doubt: !matches!(status, Some(300..500)),
        ..Error::new(ErrorKind::Unavailable, detail)
    }
}

pub(crate) fn not_a_broker() -> Error {
    let detail = "the response is not that of a Millrace broker; check the URL";
    Error::new(ErrorKind::BadAddress, detail)
}

/// A body that reports each chunk that a connection takes, and its end by being dropped.
///
/// That tells a timeout while connecting, which has had no effect, from one after sending.
struct Upload {
    rest: Bytes,
    has_left: Arc<AtomicBool>,
    progress: mpsc::UnboundedSender<()>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.progress.send(()).is_err() {
            return Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())));
        }
        self.has_left.store(true, Relaxed);
        let length = self.rest.len().min(CHUNK_BYTES);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

/// How long a node may be silent.
#[derive(Clone, Copy)]
pub(crate) struct Patience {
    pub(crate) limit: Duration,
    /// Added from the connection to the response, since buffers hide the progress of an upload.
    pub(crate) upload: Duration,
    /// Added before the response, for the time that the broker may take on purpose.
    pub(crate) wait: Duration,
}

/// Sends a request. Each piece that is written or read restarts the time limit.
pub(crate) async fn exchange(
    node: &str,
    method: &Method,
    request: RequestBuilder,
    body: Bytes,
    has_left: Arc<AtomicBool>,
    patience: Patience,
) -> Result<Answer> {
    let limit = patience.limit;
    let (progress, mut chunks) = mpsc::unbounded_channel();
    let upload = Upload {
        rest: body,
        has_left,
        progress,
    };
    let mut sending = pin!(request.body(reqwest::Body::wrap(upload)).send());
    let (mut is_connected, mut is_sent) = (false, false);
    let mut incoming = loop {
        let silence = match (is_connected, is_sent) {
            (false, _) => limit,
            (true, false) => limit + patience.upload,
            (true, true) => limit + patience.upload + patience.wait,
        };
        tokio::select! {
            biased;
            result = &mut sending => break result.map_err(|it| classify(node, &it))?,
            chunk = chunks.recv(), if !is_sent => (is_connected, is_sent) = (true, chunk.is_none()),
            () = sleep(silence) => {
                chunks.close();
                let mut error = broken(node, is_connected || !chunks.is_empty(), "timed out");
                error.is_timeout = is_connected;
                return Err(error);
            }
        }
    };
    let mut response = Response {
        status: incoming.status().as_u16(),
        headers: std::mem::take(incoming.headers_mut()),
        body: Vec::new(),
    };
    loop {
        match timeout(limit, incoming.chunk()).await {
            Ok(Ok(Some(chunk))) => response.body.extend_from_slice(&chunk),
            Ok(Ok(None)) => break,
            Ok(Err(error)) => return Err(broken(node, true, &error.without_url().to_string())),
            Err(_) => return Err(broken(node, true, "timed out")),
        }
    }
    let error = response.failure(node, method);
    Ok(Answer { response, error })
}

fn broken(node: &str, is_connected: bool, reason: &str) -> Error {
    if is_connected {
        return Error::unanswered(format!("no response from {node}: {reason}"));
    }
    Error::new(
        ErrorKind::Unavailable,
        format!("cannot connect to {node}: {reason}"),
    )
}

/// reqwest does not expose the errors of rustls, so these are known by their texts.
fn classify(node: &str, failure: &reqwest::Error) -> Error {
    let causes = || iter::successors(std::error::Error::source(failure), |it| it.source());
    let reason = causes()
        .last()
        .map_or("the connection broke".into(), ToString::to_string);
    let names_certificate =
        ["Certificate", "UnknownCA", "DecryptError"].map(|it| reason.contains(it));
    let mut of_hyper = causes().filter_map(|it| it.downcast_ref::<hyper::Error>());
    let (kind, detail) = if failure.is_builder() {
        (
            ErrorKind::InvalidArgument,
            format!("the request is invalid: {reason}"),
        )
    } else if reason.contains("invalid peer certificate") {
        let detail = format!("the certificate of {node} is not trusted: {reason}; check `ca`");
        (ErrorKind::Certificate, detail)
    } else if reason.contains("received fatal alert") && names_certificate.contains(&true) {
        let detail = format!("{node} refused the client's certificate: {reason}; check `cert`");
        (ErrorKind::Certificate, detail)
    } else if failure.is_connect() && reason.contains("received corrupt message") {
        let detail = format!("{node} does not speak TLS; check the scheme and the port");
        (ErrorKind::BadAddress, detail)
    } else if of_hyper.any(hyper::Error::is_parse) {
        let detail = format!("{node} does not speak HTTP; check the port, or use https");
        (ErrorKind::BadAddress, detail)
    } else {
        return broken(node, !failure.is_connect(), &reason);
    };
    Error::new(kind, detail)
}

//! Attempts at the nodes of a broker: tokens, failover and optional features.

use std::collections::HashMap;
use std::fmt::{self, Display};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::background::Background;
use crate::connector::Connector;
use crate::error::{Error, ErrorKind, Result};
use crate::http::{Answer, Patience, exchange, outage};
use crate::log::Log;
use crate::nodes::Nodes;
use crate::sync::lock;

const CONCURRENT_REQUESTS: usize = 32;
const FEATURE_RETRY: Duration = Duration::from_secs(300);
/// The slowest upload, in bytes per second, that a first attempt waits for.
const UPLOAD_RATE: f64 = 32_768.0;
const UPLOAD_DOUBLINGS_MAX: u32 = 6;

pub(crate) type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

#[derive(Clone)]
pub(crate) enum Token {
    Fixed(String),
    /// Gives the token, or a cause that is safe to show.
    Function(Arc<dyn Fn() -> BoxFuture<Result<String, String>> + Send + Sync>),
}

/// What an older broker may refuse.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Feature {
    Ordered,
    MaxPerKey,
    Reason,
    Release,
    Untried,
}

/// A request that can be sent any number of times.
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// How long a node may be silent, if that is less than usual.
    pub(crate) limit: Duration,
    /// The time that the broker may take on purpose.
    pub(crate) wait: Duration,
    /// Whether it must not queue behind other requests.
    pub(crate) is_urgent: bool,
    /// Set once a connection has taken some of the body.
    pub(crate) has_left: Arc<AtomicBool>,
    /// How many attempts have timed out.
    pub(crate) timeouts: AtomicU32,
}

impl Call {
    pub(crate) fn new(method: Method, path: String) -> Self {
        Self {
            method,
            path,
            headers: HeaderMap::new(),
            body: Bytes::new(),
            limit: Duration::MAX,
            wait: Duration::ZERO,
            is_urgent: false,
            has_left: Arc::default(),
            timeouts: AtomicU32::new(0),
        }
    }

    /// The path without its query.
    fn route(&self) -> &str {
        self.path.split('?').next().unwrap_or_default()
    }

    pub(crate) fn with_body(mut self, media_type: &'static str, body: impl Into<Bytes>) -> Self {
        let headers = self.headers.entry(CONTENT_TYPE);
        headers.or_insert(HeaderValue::from_static(media_type));
        self.body = body.into();
        self
    }

    pub(crate) fn with_new_key(mut self) -> Self {
        let key = HeaderValue::try_from(uuid::Uuid::new_v4().to_string());
        if let Ok(key) = key {
            self.headers.insert("idempotency-key", key);
        }
        self
    }
}

/// How an attempt proves who the client is.
struct Credentials {
    /// Its connections have the certificate.
    http: Arc<reqwest::Client>,
    token: Option<String>,
}

pub(crate) struct Transport {
    pub(crate) background: Background,
    urls: Vec<String>,
    pub(crate) timeout: Duration,
    limit: Duration,
    connector: Connector,
    token: Option<Token>,
    nodes: Arc<Mutex<Nodes>>,
    /// Whether any URL has answered as a broker. A foreign response is then an outage.
    has_met_broker: AtomicBool,
    turns: Semaphore,
    dropped: Mutex<HashMap<Feature, Instant>>,
    log: Log,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.urls).finish()
    }
}

impl Transport {
    pub(crate) fn new(
        background: Background,
        connector: Connector,
        urls: Vec<String>,
        follow_leader: bool,
        token: Option<Token>,
        timeout: Duration,
        request_timeout: Duration,
    ) -> Self {
        Self {
            background,
            nodes: Arc::new(Mutex::new(Nodes::new(urls.len(), follow_leader))),
            urls,
            timeout,
            limit: request_timeout.min(timeout / 3),
            connector,
            token,
            has_met_broker: AtomicBool::new(false),
            turns: Semaphore::new(CONCURRENT_REQUESTS),
            dropped: Mutex::default(),
            log: Log::default(),
        }
    }

    pub(crate) fn supports(&self, feature: Feature) -> bool {
        let until = lock(&self.dropped).get(&feature).copied();
        until.is_none_or(|it| it <= Instant::now())
    }

    /// Stops using a feature for a while if the error is that of an older broker.
    pub(crate) fn drop_if_unsupported(&self, feature: Feature, error: &Error) -> bool {
        let codes = [
            "unknown_field",
            "unknown_parameter",
            "not_found",
            "upgrade_first",
        ];
        let is_unsupported = codes.contains(&error.code());
        if is_unsupported {
            lock(&self.dropped).insert(feature, Instant::now() + FEATURE_RETRY);
        }
        is_unsupported
    }

    /// Logs a warning, whose repeats for this subject and path are throttled.
    pub(crate) fn warn(&self, subject: &str, path: &str, cause: impl Display) {
        self.log
            .warn(path, subject, format_args!("{subject}: {cause}"));
    }

    /// Logs an error, whose repeats for this subject, path and cause are throttled.
    pub(crate) fn warn_of(&self, subject: &str, path: &str, error: &Error) {
        // The broker's details may differ each time.
        let detail = error.status.is_none().then_some(&error.detail);
        let cause = (subject, error.code(), detail);
        self.log
            .warn(path, cause, format_args!("{subject}: {error}"));
    }

    /// Sends a request to one node. `read` fails with `BadAddress` if the body is not a broker's.
    pub(crate) async fn attempt<T>(
        &self,
        call: &Call,
        read: impl FnOnce(Answer) -> Result<T>,
    ) -> Result<T> {
        let (index, answer) = self.send_with_credentials(call).await?;
        let status = answer.response.status;
        let is_problem = answer.is_problem();

        let result = read(answer);
        match &result {
            Err(error) if self.is_outage(error) => {
                let error = outage(&self.urls[index], Some(status));
                self.warn_of_attempt(index, call, &error);
                lock(&self.nodes).failed(index);
                return Err(error);
            }
            Err(_) if !is_problem => {}
            _ => self.has_met_broker.store(true, Relaxed),
        }
        result
    }

    fn is_outage(&self, error: &Error) -> bool {
        error.kind == ErrorKind::BadAddress && self.has_met_broker.load(Relaxed)
    }

    fn warn_of_attempt(&self, index: usize, call: &Call, error: &Error) {
        let subject = format!("an attempt at {} failed", self.urls[index]);
        self.warn_of(&subject, call.route(), error);
    }

    /// Returns the response with the index of its URL. Fails only if there is no response.
    async fn send_with_credentials(&self, call: &Call) -> Result<(usize, Answer)> {
        // A URL resolves these, which would make the request one for another route.
        if call.route().split('/').any(|it| matches!(it, "." | "..")) {
            return Err(Error::invalid("a name cannot be . or .."));
        }
        let limit = self.limit.min(call.limit);
        let _turn = if call.is_urgent {
            None
        } else {
            self.turns.acquire().await.ok()
        };
        let warn = |error: &Error| self.warn_of("no request was sent", call.route(), error);
        let used = Credentials {
            token: self.token(limit).await.inspect_err(warn)?,
            http: self.connector.recent(),
        };
        let result = self.send(call, &used, limit).await;
        // The token or a certificate may have been rotated while the request was on its way.
        let token = match &result {
            Ok((_, answer)) if answer.response.status == 401 => {
                self.token(limit).await.inspect_err(warn)?
            }
            Err(error) if error.kind == ErrorKind::Certificate => used.token.clone(),
            _ => return result,
        };
        let http = self.connector.latest();
        if token == used.token && Arc::ptr_eq(&http, &used.http) {
            return result;
        }
        self.send(call, &Credentials { http, token }, limit).await
    }

    async fn token(&self, limit: Duration) -> Result<Option<String>> {
        let token = match self.token.clone() {
            None => return Ok(None),
            Some(Token::Fixed(token)) => token,
            Some(Token::Function(get)) => {
                // In a task of its own, so that a panic is only a failure.
                let task = AbortOnDropHandle::new(tokio::spawn(async move { get().await }));
                let retry = |detail: &str| Error {
                    is_transient: true,
                    ..Error::new(ErrorKind::Auth, detail)
                };
                let result = match timeout(limit, task).await {
                    Ok(joined) => joined.unwrap_or_else(|_| Err("its function panicked".into())),
                    Err(_) => Err("it took too long".into()),
                };
                let token =
                    result.map_err(|it| retry(&format!("getting the token failed: {it}")))?;
                // A file that is rewritten in place is empty for a moment.
                if token.trim().is_empty() {
                    return Err(retry("the token is empty; check its file or function"));
                }
                token
            }
        };
        let token = token.trim();
        if token.is_empty() || !token.bytes().all(|it| it.is_ascii_graphic()) {
            let detail = "a token must consist of visible ASCII characters";
            return Err(Error::new(ErrorKind::Auth, detail));
        }
        Ok(Some(token.to_owned()))
    }

    async fn send(
        &self,
        call: &Call,
        with: &Credentials,
        limit: Duration,
    ) -> Result<(usize, Answer)> {
        let mut untried = lock(&self.nodes).tries(&call.path);
        loop {
            let index = lock(&self.nodes).choose(&call.path);
            let work = self.exchange(index, call, with, limit);
            let ended = self.background.run(work).await;
            let mut result = ended.unwrap_or_else(|it| Err(Error::unanswered(it.to_string())));

            let failure = match &mut result {
                Ok(answer) => answer.error.as_mut(),
                Err(error) => Some(error),
            };
            if let Some(error) = failure.filter(|error| self.is_outage(error)) {
                *error = outage(&self.urls[index], error.status);
            }

            if let Err(error) = &mut result {
                if error.is_timeout {
                    call.timeouts.fetch_add(1, Relaxed);
                    // What has silently cut this connection has probably cut the idle ones too.
                    self.connector.replace(&with.http);
                }
                if self.connector.has_proxy() {
                    error.detail += "; see also MILLRACE_PROXY";
                }
            }
            let is_faulty = result.as_ref().map_or(true, Answer::is_faulty);
            // A refusal is final, so its caller reports it, or falls back to an older feature.
            let error = result.as_ref().map_or_else(Some, |it| it.error.as_ref());
            if let Some(error) = error.filter(|it| is_faulty || it.is_transient) {
                self.warn_of_attempt(index, call, error);
            }
            if is_faulty {
                lock(&self.nodes).failed(index);
            } else if let Some(leader) = result.as_ref().ok().and_then(Answer::leader) {
                let unknown = lock(&self.nodes).hinted(index, &call.path, leader);
                unknown.into_iter().for_each(|it| self.look_up(it, with));
            }
            untried -= 1;
            // One node with a bad certificate is no reason to give up on the others.
            if untried == 0 || !result.as_ref().is_err_and(|it| !it.is_transient) {
                return result.map(|answer| (index, answer));
            }
        }
    }

    /// Asks a URL for its node's number. If that fails, the number stays unknown.
    fn look_up(&self, index: usize, with: &Credentials) {
        #[derive(Deserialize)]
        struct Me {
            node: u64,
        }
        let call = Call::new(Method::GET, "/v1/me".into());
        let work = self.exchange(index, &call, with, self.limit);
        let nodes = self.nodes.clone();
        self.background.spawn(async move {
            if let Ok(Me { node }) = work.await.and_then(Answer::parse) {
                lock(&nodes).identified(index, node);
            }
        });
    }

    fn exchange(
        &self,
        index: usize,
        call: &Call,
        with: &Credentials,
        limit: Duration,
    ) -> impl Future<Output = Result<Answer>> + use<> {
        let node = self.urls[index].clone();
        let url = format!("{node}{}", call.path);
        let mut request = with.http.request(call.method.clone(), url);
        request = request.headers(call.headers.clone());
        if let Some(token) = &with.token {
            request = request.bearer_auth(token);
        }
        let (body, has_left) = (call.body.clone(), call.has_left.clone());
        let factor = 1 << call.timeouts.load(Relaxed).min(UPLOAD_DOUBLINGS_MAX);
        let patience = Patience {
            limit,
            upload: Duration::from_secs_f64(body.len() as f64 / UPLOAD_RATE) * factor,
            wait: call.wait,
        };
        let method = call.method.clone();
        async move { exchange(&node, &method, request, body, has_left, patience).await }
    }
}

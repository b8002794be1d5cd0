//! Attempts at the nodes of a broker: tokens, failover and optional features.

use std::collections::HashMap;
use std::fmt::{self, Display};
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::background::Background;
use crate::error::{Error, ErrorKind, Result};
use crate::http::{Answer, exchange};
use crate::nodes::Nodes;

const CONCURRENT_REQUESTS: usize = 32;
const FEATURE_RETRY: Duration = Duration::from_secs(300);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// No lock is held while the application's code runs, so poison says nothing about the data.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone)]
pub(crate) enum Token {
    Fixed(String),
    /// Gives `None` if it fails, since its error could contain the token.
    Function(Arc<dyn Fn() -> BoxFuture<Option<String>> + Send + Sync>),
}

/// What an older broker may refuse.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Feature {
    Ordered,
    MaxPerKey,
    Reason,
    Release,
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
        }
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

pub(crate) struct Transport {
    pub(crate) background: Background,
    urls: Vec<String>,
    pub(crate) timeout: Duration,
    limit: Duration,
    http: reqwest::Client,
    token: Option<Token>,
    nodes: Arc<Mutex<Nodes>>,
    turns: Semaphore,
    dropped: Mutex<HashMap<Feature, Instant>>,
    /// For each subject, when it may be logged again and how many reports were left out.
    warned: Mutex<HashMap<String, (Instant, u64)>>,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.urls).finish()
    }
}

impl Transport {
    pub(crate) fn new(
        background: Background,
        http: reqwest::Client,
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
            http,
            token,
            turns: Semaphore::new(CONCURRENT_REQUESTS),
            dropped: Mutex::default(),
            warned: Mutex::default(),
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

    /// Logs at most one line in ten seconds for each subject and path, and counts the others.
    pub(crate) fn warn(&self, subject: &str, path: &str, cause: impl Display) {
        let (now, mut warned) = (Instant::now(), lock(&self.warned));
        if warned.len() > 1000 {
            warned.clear();
        }
        let entry = warned
            .entry(format!("{subject} {path}"))
            .or_insert((now, 0));
        if now < entry.0 {
            entry.1 += 1;
            return;
        }
        let (_, skipped) = std::mem::replace(entry, (now + WARNING_INTERVAL, 0));
        drop(warned);
        tracing::warn!(target: "millrace_client", path, skipped, "{subject}: {cause}");
    }

    /// Sends a request to one node. Fails only if there is no response.
    pub(crate) async fn attempt(&self, call: &Call) -> Result<Answer> {
        // A URL resolves these, which would make the request one for another route.
        let route = call.path.split('?').next().unwrap_or_default();
        if route.split('/').any(|it| matches!(it, "." | "..")) {
            return Err(Error::invalid("a name cannot be . or .."));
        }
        let limit = self.limit.min(call.limit);
        let _turn = if call.is_urgent {
            None
        } else {
            self.turns.acquire().await.ok()
        };
        let token = self.token(limit).await?;
        let answer = self.send(call, token.as_deref(), limit).await?;
        if answer.response.status == 401 {
            // The token may have been rotated while the request was on its way.
            let newer = self.token(limit).await?;
            if newer != token {
                return self.send(call, newer.as_deref(), limit).await;
            }
        }
        Ok(answer)
    }

    async fn token(&self, limit: Duration) -> Result<Option<String>> {
        let token = match self.token.clone() {
            None => return Ok(None),
            Some(Token::Fixed(token)) => token,
            Some(Token::Function(get)) => {
                // In a task of its own, so that a panic is only a failure.
                let task = AbortOnDropHandle::new(tokio::spawn(async move { get().await }));
                let retry = |detail| Error {
                    is_transient: true,
                    ..Error::new(ErrorKind::Auth, detail)
                };
                let Ok(Ok(Some(token))) = timeout(limit, task).await else {
                    return Err(retry("getting the token failed"));
                };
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

    async fn send(&self, call: &Call, token: Option<&str>, limit: Duration) -> Result<Answer> {
        let mut untried = lock(&self.nodes).tries(&call.path);
        loop {
            let index = lock(&self.nodes).choose(&call.path);
            let work = self.exchange(index, call, token, limit);
            let task = AbortOnDropHandle::new(self.background.spawn(work));
            let result = task
                .await
                .unwrap_or_else(|it| Err(Error::unanswered(it.to_string())));
            let is_faulty = match &result {
                Ok(Answer { response, error }) => {
                    let kind = error.as_ref().map(Error::kind);
                    response.status >= 500 || kind == Some(ErrorKind::BadAddress)
                }
                Err(_) => true,
            };
            if is_faulty {
                lock(&self.nodes).failed(index);
            } else if let Some(leader) = result.as_ref().ok().and_then(Answer::leader) {
                let unknown = lock(&self.nodes).hinted(index, &call.path, leader);
                unknown.into_iter().for_each(|it| self.look_up(it, token));
            }
            untried -= 1;
            // One node with a bad certificate is no reason to give up on the others.
            if untried == 0 || !result.as_ref().is_err_and(|it| !it.is_transient) {
                return result;
            }
        }
    }

    /// Asks a URL for its node's number. If that fails, the number stays unknown.
    fn look_up(&self, index: usize, token: Option<&str>) {
        #[derive(Deserialize)]
        struct Me {
            node: u64,
        }
        let call = Call::new(Method::GET, "/v1/me".into());
        let work = self.exchange(index, &call, token, self.limit);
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
        token: Option<&str>,
        limit: Duration,
    ) -> impl Future<Output = Result<Answer>> + use<> {
        let node = self.urls[index].clone();
        let url = format!("{node}{}", call.path);
        let mut request = self.http.request(call.method.clone(), url);
        request = request.headers(call.headers.clone());
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let (body, has_left, wait) = (call.body.clone(), call.has_left.clone(), call.wait);
        let method = call.method.clone();
        async move { exchange(&node, &method, request, body, has_left, limit, wait).await }
    }
}

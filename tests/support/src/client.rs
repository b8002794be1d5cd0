//! [`Client`]: HTTP for tests.

use std::time::{Duration, Instant};

use serde_json::Value;
use ureq::http::{HeaderMap, Request};

use crate::intercept;

/// The media type of the structured mode of CloudEvents.
pub const STRUCTURED: &str = "application/cloudevents+json";

/// The media type of the batched mode of CloudEvents.
pub const BATCH: &str = "application/cloudevents-batch+json";

/// Ends a request that hangs. An upload that compiles a plugin can take minutes on a busy machine.
const ANSWER_SECONDS_MAX: u64 = 300;

/// Largest answer that a test reads: more than the largest component of a plugin.
const ANSWER_BYTES_MAX: u64 = 80 * 1024 * 1024;

/// A client of one broker. Cloning it shares its connections.
#[derive(Clone, Debug)]
pub struct Client {
    agent: ureq::Agent,
    url: String,
    /// How long a request is repeated while the cluster has no leader.
    retries_for: Duration,
    /// Headers that every request gets.
    headers: Vec<(&'static str, String)>,
}

impl Client {
    /// A client for the broker at `url`.
    #[must_use]
    pub fn new(url: &str) -> Self {
        Self::patient(url, Duration::from_secs(ANSWER_SECONDS_MAX))
    }

    /// A client that waits for no answer longer than `most`.
    #[must_use]
    pub fn patient(url: &str, most: Duration) -> Self {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            // The default is the proxy of the environment.
            .proxy(None)
            .timeout_global(Some(most))
            .build();
        Self {
            agent: config.into(),
            url: url.to_owned(),
            retries_for: Duration::ZERO,
            headers: Vec::new(),
        }
    }

    /// A client that repeats a request after `no_quorum`, which means that it had no effect.
    #[must_use]
    pub fn retrying(url: &str) -> Self {
        Self {
            retries_for: Duration::from_secs(ANSWER_SECONDS_MAX),
            ..Self::new(url)
        }
    }

    /// Returns a client that adds this header to every request.
    #[must_use]
    pub fn with_header(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.push((name, value.to_owned()));
        client
    }

    /// Returns a client that authenticates with this bearer token.
    #[must_use]
    pub fn with_token(&self, token: &str) -> Self {
        self.with_header("authorization", &format!("Bearer {token}"))
    }

    /// Sends any request.
    ///
    /// # Errors
    /// When no whole answer comes: whether the request took effect is unknown then.
    pub fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<TestResponse, ureq::Error> {
        let began = Instant::now();
        loop {
            let send = || self.call_once(method, path, headers, body);
            let answer = self.intercepted(method, path, send)?;
            let has_no_leader = answer.status == 503 && answer.text().contains("\"no_quorum\"");
            if !has_no_leader || began.elapsed() >= self.retries_for {
                return Ok(answer);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn intercepted(
        &self,
        method: &str,
        path: &str,
        send: impl Fn() -> Result<TestResponse, ureq::Error>,
    ) -> Result<TestResponse, ureq::Error> {
        let interceptor = intercept::find(&self.url);
        let locked = interceptor.as_ref().and_then(|it| it.try_lock().ok());
        let acting = locked.and_then(|mut it| it.before(method, path).then_some(it));
        let response = send();
        let refusal = response.as_ref().ok().filter(|it| it.status >= 400);
        if acting.is_some_and(|mut it| it.after(path, refusal.map(TestResponse::text).as_deref())) {
            return send();
        }
        response
    }

    fn call_once(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<TestResponse, ureq::Error> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url));
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let response = match body {
            Some(body) => self.agent.run(request.body(body).expect("a right request")),
            None => self.agent.run(request.body(()).expect("a right request")),
        }?;
        let (head, mut body) = response.into_parts();
        let body = body.with_config().limit(ANSWER_BYTES_MAX).read_to_vec()?;
        Ok(TestResponse {
            request: format!("{method} {path}"),
            status: head.status.as_u16(),
            headers: head.headers,
            body,
        })
    }

    /// As [`Client::call`], for a request that must be answered.
    #[track_caller]
    pub fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> TestResponse {
        match self.call(method, path, headers, Some(body)) {
            Ok(answer) => answer,
            Err(error) => panic!("{method} {path}: no answer: {error}"),
        }
    }

    /// GET.
    #[track_caller]
    pub fn get(&self, path: &str) -> TestResponse {
        match self.call("GET", path, &[], None) {
            Ok(answer) => answer,
            Err(error) => panic!("GET {path}: no answer: {error}"),
        }
    }

    /// DELETE.
    #[track_caller]
    pub fn delete(&self, path: &str) -> TestResponse {
        match self.call("DELETE", path, &[], None) {
            Ok(answer) => answer,
            Err(error) => panic!("DELETE {path}: no answer: {error}"),
        }
    }

    /// PUT of a JSON document.
    #[track_caller]
    pub fn put(&self, path: &str, body: &Value) -> TestResponse {
        self.send("PUT", path, &JSON, body.to_string().as_bytes())
    }

    /// POST of a JSON document.
    #[track_caller]
    pub fn post(&self, path: &str, body: &Value) -> TestResponse {
        self.send("POST", path, &JSON, body.to_string().as_bytes())
    }

    /// Posts a body of any media type.
    #[track_caller]
    pub fn post_as(&self, path: &str, media_type: &str, body: &[u8]) -> TestResponse {
        self.send("POST", path, &[("content-type", media_type)], body)
    }

    /// Posts a CloudEvent in the structured mode.
    #[track_caller]
    pub fn post_event(&self, path: &str, event: &Value) -> TestResponse {
        self.post_as(path, STRUCTURED, event.to_string().as_bytes())
    }

    /// Posts an array of CloudEvents in the batched mode.
    #[track_caller]
    pub fn post_batch(&self, path: &str, events: &Value) -> TestResponse {
        self.post_as(path, BATCH, events.to_string().as_bytes())
    }

    /// Calls an SQS action in the JSON protocol.
    #[track_caller]
    pub fn sqs(&self, action: &str, input: &Value) -> TestResponse {
        let headers = [
            ("x-amz-target", &*format!("AmazonSQS.{action}")),
            ("content-type", "application/x-amz-json-1.0"),
        ];
        self.send("POST", "/", &headers, input.to_string().as_bytes())
    }

    /// Sends a GET that must get 200, and returns the JSON body.
    #[track_caller]
    pub fn read(&self, path: &str) -> Value {
        self.get(path).with(200).json()
    }

    /// Sends a PUT that must get 201.
    #[track_caller]
    pub fn create(&self, path: &str, body: &Value) {
        self.put(path, body).expect(201);
    }

    /// Sends a PUT that must get 200.
    #[track_caller]
    pub fn update(&self, path: &str, body: &Value) {
        self.put(path, body).expect(200);
    }

    /// Sends a POST that must get 200, and returns the JSON body.
    #[track_caller]
    pub fn invoke(&self, path: &str, body: &Value) -> Value {
        self.post(path, body).with(200).json()
    }

    /// Returns the text of `/metrics`.
    #[track_caller]
    pub fn metrics(&self) -> String {
        self.get("/metrics").with(200).text()
    }

    /// Returns the integer value of a series, given as its name and all its labels.
    #[track_caller]
    pub fn metric(&self, series: &str) -> u64 {
        let metrics = self.metrics();
        let mut lines = metrics.lines();
        let value = lines.find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
        value.unwrap_or_else(|| panic!("no {series} in {metrics}"))
    }
}

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

/// An answer, whatever its status.
#[derive(Clone, Debug)]
pub struct TestResponse {
    /// The method and path of its request, for failure messages.
    pub request: String,
    /// Its status.
    pub status: u16,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Vec<u8>,
}

impl TestResponse {
    /// The answer, if it has this status.
    ///
    /// # Panics
    /// Otherwise, with request and body.
    #[track_caller]
    #[must_use]
    pub fn with(self, status: u16) -> Self {
        assert!(
            self.status == status,
            "{}: expected {status}, got {}: {}",
            self.request,
            self.status,
            self.text(),
        );
        self
    }

    /// As [`TestResponse::with`], for an answer of which nothing more is asked.
    #[track_caller]
    pub fn expect(self, status: u16) {
        let _ = self.with(status);
    }

    /// Asserts a problem document (`application/problem+json`) with this status and code.
    #[track_caller]
    #[expect(
        clippy::return_self_not_must_use,
        reason = "the assertion is its purpose"
    )]
    pub fn fails(self, status: u16, code: &str) -> Self {
        let (text, response) = (self.text(), self.with(status));
        assert_eq!(
            response.header_text("content-type"),
            "application/problem+json",
            "{text}"
        );
        assert_eq!(response.json()["status"], status, "{text}");
        assert_eq!(response.code(), code, "{text}");
        response
    }

    /// As [`TestResponse::fails`], but returns the problem document.
    #[track_caller]
    pub fn refused(self, status: u16, code: &str) -> Value {
        self.fails(status, code).json()
    }

    /// The code of an error; empty for other responses.
    #[must_use]
    pub fn code(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        body["code"].as_str().unwrap_or_default().to_owned()
    }

    /// The value of a header; empty if there is none.
    #[must_use]
    pub fn header_text(&self, name: &str) -> &str {
        self.header(name).unwrap_or_default()
    }

    /// The body as JSON.
    #[track_caller]
    #[must_use]
    pub fn json(&self) -> Value {
        match serde_json::from_slice(&self.body) {
            Ok(value) => value,
            Err(error) => panic!("{}: not JSON ({error}): {}", self.request, self.text()),
        }
    }

    /// The body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The value of a header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

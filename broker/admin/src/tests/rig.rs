//! A node in this process, whose responses are checked against its OpenAPI document.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Body;
use jsonschema::Validator;
use millrace_gateway::http::body::BodyError;
use millrace_gateway::server::request;
use millrace_gateway::{Gateway, GatewayConfig};
use millrace_model::{Data, Event, Timestamp};
use millrace_service::{Clock, Entropy, Limits, Ports, Service};
pub(super) use millrace_tests::TestResponse;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};

use super::ledger::MemoryLedger;
use super::planner::TestPlanner;

/// The OpenAPI document.
static DOCUMENT: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_slice(&crate::openapi::text(crate::routes::all())).expect("JSON")
});

/// A gateway and a service on a log in memory, with a clock that tests advance.
pub(super) struct Node {
    pub(super) gateway: Gateway,
    pub(super) ledger: Arc<MemoryLedger>,
    now: Arc<AtomicU64>,
}

/// The limits of the service and the gateway.
#[derive(Default)]
pub(super) struct Setting {
    pub(super) limits: Limits,
    pub(super) config: GatewayConfig,
}

impl From<GatewayConfig> for Setting {
    fn from(config: GatewayConfig) -> Self {
        let limits = Limits::default();
        Self { limits, config }
    }
}

impl From<Limits> for Setting {
    fn from(limits: Limits) -> Self {
        let config = GatewayConfig::default();
        Self { limits, config }
    }
}

/// Reads responses that the harness's [`TestResponse`] cannot.
pub(super) trait Lenient {
    /// The same without its content coding.
    fn decoded(&self) -> TestResponse;

    /// The body as the broker reads the data of events; null if it is not JSON.
    fn data(&self) -> Value;
}

impl Lenient for TestResponse {
    fn decoded(&self) -> TestResponse {
        let mut decoded = self.clone();
        if self.header("content-encoding") == Some("gzip") {
            decoded.body.clear();
            let mut decoder = GzDecoder::new(&self.body[..]);
            decoder.read_to_end(&mut decoded.body).expect("gzip");
        }
        decoded
    }

    fn data(&self) -> Value {
        let body = Event {
            data: Data::Json(self.body.clone().into()),
            ..Event::default()
        };
        body.json_data().unwrap_or(Value::Null)
    }
}

impl Node {
    pub(super) fn new() -> Self {
        Self::with(Setting::default())
    }

    pub(super) fn with(setting: impl Into<Setting>) -> Self {
        Self::on(setting, 1)
    }

    /// A node with this many data groups.
    pub(super) fn on(setting: impl Into<Setting>, data_groups: u32) -> Self {
        let Setting { limits, config } = setting.into();
        let now = Arc::new(AtomicU64::new(1_763_000_000_000));
        let hands = Arc::clone(&now);
        let clock = Clock::new(move || Timestamp(hands.load(Ordering::Relaxed)));
        let ledger = MemoryLedger::new(clock.clone(), data_groups);
        let mut registry = Registry::default();
        let service = Service::new(
            Ports {
                log: Arc::clone(&ledger) as _,
                admin: Arc::clone(&ledger) as _,
                reports: Arc::clone(&ledger) as _,
                router: Arc::new(TestPlanner),
                shipped: || &[],
                watch: Arc::clone(&ledger) as _,
                backtests: Arc::clone(&ledger.backtests),
            },
            clock,
            Entropy::seeded([1; 32]),
            limits,
            &mut registry,
        );
        let gateway = Gateway::new(crate::router(), service, config, registry, Vec::new());
        Self {
            gateway,
            ledger,
            now,
        }
    }

    pub(super) fn service(&self) -> &Service {
        self.gateway.state.service()
    }

    /// Gives the node the secret of its cluster.
    pub(super) fn share_secret(&self, secret: &str) {
        self.service().auth().share_secrets([secret], &[]);
    }

    /// Lets time pass.
    pub(super) fn pass(&self, ms: u64) {
        self.now.fetch_add(ms, Ordering::Relaxed);
    }

    pub(super) async fn get(&self, path: &str) -> TestResponse {
        self.call("GET", path, &[], "").await
    }

    pub(super) async fn put(&self, path: &str, body: &Value) -> TestResponse {
        self.call("PUT", path, JSON, body.to_string()).await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> TestResponse {
        self.call("POST", path, JSON, body.to_string()).await
    }

    pub(super) async fn delete(&self, path: &str) -> TestResponse {
        self.call("DELETE", path, &[], "").await
    }

    /// The body of a `GET` that must succeed.
    pub(super) async fn read(&self, path: &str) -> Value {
        self.get(path).await.with(200).json()
    }

    /// A `PUT` that must create the resource.
    pub(super) async fn create(&self, path: &str, config: &Value) -> TestResponse {
        self.put(path, config).await.with(201)
    }

    /// A `PUT` that must change or confirm an existing resource.
    pub(super) async fn update(&self, path: &str, config: &Value) -> TestResponse {
        self.put(path, config).await.with(200)
    }

    /// A `DELETE` that must succeed.
    pub(super) async fn remove(&self, path: &str) {
        self.delete(path).await.expect(204);
    }

    /// Publishes a body without headers to the topic `orders`.
    pub(super) async fn publish(&self, body: impl Into<Bytes>) -> TestResponse {
        let path = "/v1/topics/orders/messages";
        self.call("POST", path, &[], body).await
    }

    /// Sends a body without headers to the queue `work`.
    pub(super) async fn enqueue(&self, body: impl Into<Bytes>) -> TestResponse {
        let path = "/v1/queues/work/messages";
        self.call("POST", path, &[], body).await
    }

    /// A `POST` of JSON that must succeed.
    pub(super) async fn invoke(&self, path: &str, body: &Value) -> TestResponse {
        self.post(path, body).await.with(200)
    }

    /// A `POST` of any body that must succeed.
    pub(super) async fn submit(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> TestResponse {
        self.call("POST", path, headers, body).await.with(200)
    }

    /// Sends a request, and checks the response against the served OpenAPI document.
    pub(super) async fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> TestResponse {
        let mut request = Request::builder().method(method).uri(path);
        if headers.iter().all(|(name, _)| *name != "host") {
            request = request.header("host", "localhost");
        }
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        self.send(request.body(Full::new(body.into())).expect("a request"))
            .await
    }

    /// The same, for a request that was made elsewhere.
    pub(super) async fn send<B>(&self, request: Request<B>) -> TestResponse
    where
        B: Body<Data = Bytes> + Send + Sync + 'static,
        B::Error: Into<BodyError>,
    {
        let (method, path) = (
            request.method().as_str().to_lowercase(),
            request.uri().path().to_owned(),
        );
        let exchange = Arc::default();
        let response = request::respond(&self.gateway, exchange, request).await;
        let (head, body) = response.into_parts();
        let answer = TestResponse {
            request: format!("{method} {path}"),
            status: head.status.as_u16(),
            headers: head.headers,
            body: body.collect().await.expect("in memory").to_bytes().into(),
        };
        assert!(
            !answer.header_text("x-request-id").is_empty(),
            "every answer has an id"
        );
        if head.status.is_client_error() || head.status.is_server_error() {
            check_problem(&answer, head.status);
        }
        check(&method, &path, &answer.decoded());
        answer
    }

    /// A topic `orders` with a subscription to the queue `work`.
    pub(super) async fn with_orders(self) -> Self {
        self.create("/v1/queues/work", &json!({})).await;
        self.create("/v1/topics/orders", &json!({})).await;
        let to = json!({"to": {"queue": "work"}});
        self.create("/v1/topics/orders/subscriptions/all", &to)
            .await;
        self
    }

    /// Receives up to a thousand messages of the queue `work`.
    pub(super) async fn receive(&self) -> Vec<Value> {
        self.receive_of("work").await
    }

    /// Receives up to a thousand messages of a queue.
    pub(super) async fn receive_of(&self, queue: &str) -> Vec<Value> {
        let path = format!("/v1/queues/{queue}/receive");
        let answer = self.post(&path, &json!({"max": 1000})).await.with(200);
        answer.json()["messages"]
            .as_array()
            .expect("messages")
            .clone()
    }
}

fn check_problem(answer: &TestResponse, status: StatusCode) {
    assert_eq!(
        answer.header_text("content-type"),
        "application/problem+json"
    );
    assert_eq!(answer.json()["status"], status.as_u16());
    validate("#/components/schemas/ProblemDocument", answer);
}

/// The status is documented for the route, and the body has the documented form.
fn check(method: &str, path: &str, answer: &TestResponse) {
    let is_undocumented = matches!(answer.code().as_str(), "not_found" | "method_not_allowed");
    if is_undocumented || method == "options" {
        return;
    }
    let (template, item) = documented(path).expect("a documented path");
    let pointer = |part: &str| part.replace('~', "~0").replace('/', "~1");
    let status = answer.status.to_string();
    let place = format!("/paths/{}/{method}/responses/{status}", pointer(template));
    let response = item[method]["responses"].get(&status);
    let response =
        response.unwrap_or_else(|| panic!("{method} {template} does not document {status}"));
    // Refusals are written once, and referred to.
    let place = match response["$ref"].as_str() {
        Some(reference) => reference.trim_start_matches('#').to_owned(),
        None => place,
    };
    let response = DOCUMENT.pointer(&place).expect("a response");
    let media_type = answer.header_text("content-type");
    if response.get("content").is_none() {
        return assert!(
            answer.body.is_empty(),
            "{method} {template} {status} has no body"
        );
    }
    assert!(
        response["content"].get(media_type).is_some(),
        "{method} {template} {status} gives {media_type}"
    );
    if media_type.ends_with("json") {
        let schema = format!("#{place}/content/{}/schema", pointer(media_type));
        validate(&schema.replace('{', "%7B").replace('}', "%7D"), answer);
    }
}

/// The template and the description of a path.
fn documented(path: &str) -> Option<(&'static str, &'static Value)> {
    let paths = DOCUMENT["paths"].as_object()?;
    let fits = |template: &str| {
        let (ours, theirs) = (template.split('/'), path.split('/'));
        template.split('/').count() == path.split('/').count()
            && ours
                .zip(theirs)
                .all(|(ours, theirs)| ours.starts_with('{') || ours == theirs)
    };
    let mut found = paths.iter().filter(|(template, _)| fits(template));
    found
        .next()
        .map(|(template, item)| (template.as_str(), item))
}

/// The body has the form that the document has in this place.
fn validate(place: &str, answer: &TestResponse) {
    let body = answer.data();
    if let Err(error) = validator(place).validate(&body) {
        panic!("{place}: {error} at {} of {body}", error.instance_path());
    }
}

/// Made once for all nodes: that takes longer than many requests.
fn validator(place: &str) -> Arc<Validator> {
    static MADE: Mutex<BTreeMap<String, Arc<Validator>>> = Mutex::new(BTreeMap::new());
    let made = MADE.lock().unwrap().get(place).cloned();
    made.unwrap_or_else(|| {
        let mut schema = DOCUMENT.clone();
        schema["$ref"] = json!(place);
        let made = jsonschema::draft202012::new(&schema).expect("a sound schema");
        let made = Arc::new(made);
        let mut all = MADE.lock().unwrap();
        all.insert(place.to_owned(), Arc::clone(&made));
        made
    })
}

/// The header of a JSON body.
pub(super) const JSON: &[(&str, &str)] = &[("content-type", "application/json")];

/// The header of an event in structured mode.
pub(super) const EVENT: &[(&str, &str)] = &[("content-type", "application/cloudevents+json")];

/// The header of a batch.
pub(super) const BATCH: &[(&str, &str)] = &[("content-type", "application/cloudevents-batch+json")];

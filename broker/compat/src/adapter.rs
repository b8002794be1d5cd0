//! The entry point: passes CMQ and Event Grid requests to their modules, and handles those of AWS
//! by finding the action, authenticating the caller and encoding the response.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use millrace_gateway::{AdapterRequest, AdapterResponse, ProtocolAdapter};
use millrace_model::{Account, BoxFuture};
use millrace_service::{Principal, Who};
use serde_json::{Map, Value, json};

use crate::action::response;
use crate::aws::action::{Action, Output};
use crate::aws::call::{Call, Input, Place};
use crate::aws::fault::{Fault, Kind};
use crate::aws::xml::Lists;
use crate::aws::{form, identity, plain, xml};
use crate::caller::Caller;
use crate::cmq;
use crate::event_grid;
use crate::recognise::{self, Api, Asked, queue_of_path};
use crate::settings::Settings;
use crate::{sns, sqs};

/// The media type of SQS in JSON.
const AMZ_JSON: &str = "application/x-amz-json-1.0";

/// Actions of SQS that the URL of a queue does not take.
const NOT_OF_A_QUEUE: [&str; 2] = ["CreateQueue", "ListQueues"];

/// Bodies up to this size, such as those of receives, are copied.
const SMALL_BYTES_MAX: usize = 1_024;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
const ERROR: HeaderName = HeaderName::from_static("x-amzn-query-error");

/// Serves the APIs of SQS, SNS, STS, CMQ and Event Grid.
#[derive(Debug)]
pub struct CompatAdapter {
    settings: Arc<Settings>,
}

impl CompatAdapter {
    /// Creates the adapter.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            settings: Arc::new(settings),
        }
    }
}

impl ProtocolAdapter for CompatAdapter {
    fn actions(&self) -> Vec<&'static str> {
        let all = sqs::ACTIONS.iter().chain(sns::ACTIONS);
        let all = all.chain(identity::ACTIONS);
        let all = all.map(|action| action.name).chain(cmq::actions());
        all.chain(event_grid::actions()).collect()
    }

    fn recognises(&self, head: &Parts) -> bool {
        cmq::may_be(head)
            || event_grid::is_asked(head)
            || is_certificate(head)
            || recognise::may_be(head)
    }

    fn handle(&self, visit: AdapterRequest) -> BoxFuture<'static, AdapterResponse> {
        Box::pin(respond(Arc::clone(&self.settings), visit))
    }
}

/// The encoding of a response.
enum Form {
    Json,
    /// XML as this service writes it.
    Xml(Api),
    /// The query protocol's responses as JSON.
    Plain,
}

impl Form {
    /// The encoding that a client of the query protocol accepts.
    fn of(head: &Parts, api: Api) -> Self {
        let accepted = head.headers.get(ACCEPT).map_or(&[][..], |it| it.as_bytes());
        match accepted.starts_with(b"application/json") {
            true => Self::Plain,
            false => Self::Xml(api),
        }
    }
}

/// The requested action with its input, and the encoding of the response.
struct ParsedRequest {
    form: Form,
    action: Result<&'static Action, Fault>,
    input: Input,
}

/// Whether a request fetches the certificate that verifies SNS notifications.
fn is_certificate(head: &Parts) -> bool {
    head.method == Method::GET && sns::is_certificate(head.uri.path())
}

async fn certificate(visit: &AdapterRequest) -> AdapterResponse {
    let found = sns::certificate(visit.service(), visit.head.uri.path()).await;
    let is_found = found.is_some();
    let mut response = Response::new(Bytes::from(found.unwrap_or_default()));
    if is_found {
        let kind = HeaderValue::from_static("application/x-pem-file");
        response.headers_mut().insert(CONTENT_TYPE, kind);
    } else {
        *response.status_mut() = StatusCode::NOT_FOUND;
    }
    AdapterResponse {
        action: None,
        problem: None,
        response,
    }
}

/// The response of SQS to a request that names no operation.
fn unknown_operation() -> AdapterResponse {
    let body = Bytes::from_static(b"<UnknownOperationException/>\n");
    let problem = Some("not_found".to_owned());
    response(None, problem, StatusCode::NOT_FOUND, "text/xml", body)
}

async fn respond(settings: Arc<Settings>, mut visit: AdapterRequest) -> AdapterResponse {
    if event_grid::is_asked(&visit.head) {
        return event_grid::answer(visit).await;
    }
    if is_certificate(&visit.head) {
        return certificate(&visit).await;
    }
    if recognise::is_bare_queue_url(&visit.head) {
        return unknown_operation();
    }
    let request = visit.id.clone();
    let is_told_below = cmq::may_be_signed_below(&visit.head);
    let read = visit.read(is_told_below).await;
    if cmq::is_asked(&visit.head, read.as_deref().unwrap_or_default()) {
        return cmq::answer(settings, visit, read).await;
    }
    let (found, body) = match read {
        Ok(body) => (find(&visit.head, &body), body),
        Err(denied) => {
            let form = form_of(&visit.head);
            return write(&form, None, Err(denied.into()), &request);
        }
    };
    let (form, input) = (found.form, found.input);
    let action = match found.action {
        Ok(action) => action,
        Err(fault) => return write(&form, None, Err(fault), &request),
    };
    let principal = visit.principal(&body).await;
    let is_link = sns::LINKS.contains(&action.name);
    let principal = principal.or_else(|denied| match is_link {
        true => Ok(Principal::new(Who::Nobody, visit.from())),
        false => Err(denied),
    });
    // The ARN in a link names the account to act in.
    let principal = match principal {
        Ok(principal) if is_link => {
            let entered = visit.enter(principal, account_of_link(&settings, &input));
            entered.map(|()| principal)
        }
        other => other,
    };
    let done = match principal {
        Ok(principal) => {
            drop(body);
            let asked = Place::new(&settings, &visit);
            visit.forget_head();
            let caller = Caller::new(settings, visit, principal.via(action.name));
            let call = Call {
                caller,
                asked,
                input,
            };
            (action.run)(&call).await
        }
        Err(denied) => Err(denied.into()),
    };
    write(&form, Some(action), done, &request)
}

/// The account of the topic that a link of SNS is about.
fn account_of_link(settings: &Settings, input: &Input) -> Option<Account> {
    let Input::Form(parameters) = input else {
        return None;
    };
    let mut names = ["TopicArn", "SubscriptionArn"].into_iter();
    let arn = names.find_map(|name| parameters.get(name)?.as_str())?;
    let account = arn.split(':').nth(4)?;
    match account == settings.account {
        true => Some(Account::DEFAULT),
        false => account.parse().ok(),
    }
}

/// Finds the action of a request and reads its parameters.
fn find(head: &Parts, body: &Bytes) -> ParsedRequest {
    let form = form_of(head);
    let parameters = match parameters(&form, head, body) {
        Ok(parameters) => parameters,
        Err(why) => return unknown(form, Fault::new(&Kind::MALFORMED, why)),
    };
    let text = |name: &str| parameters.get(name).and_then(Value::as_str);
    let (name, version) = (text("Action").unwrap_or(""), text("Version"));
    let by_action = || api_of(head, name).filter(|_| version.is_none());
    let asked = recognise::asked(head, version);
    match asked.or_else(|| by_action().map(Asked::Query)) {
        Some(Asked::SqsJson(name)) => ParsedRequest {
            form,
            action: find_action(sqs::ACTIONS, name),
            input: Input::Json(apart(body)),
        },
        Some(Asked::Query(api)) => {
            let actions = actions_of(api);
            // Actions that are not about one existing queue are refused at the URL of a queue.
            let is_elsewhere =
                NOT_OF_A_QUEUE.contains(&name) && queue_of_path(head.uri.path()).is_some();
            let actions = if is_elsewhere { &[] } else { actions };
            let action = find_action(actions, name);
            ParsedRequest {
                form: Form::of(head, api),
                action,
                input: Input::Form(parameters),
            }
        }
        None => {
            let why = "the Version parameter is missing or does not match a supported service";
            unknown(form, Fault::new(&Kind::ACTION, why))
        }
    }
}

fn actions_of(api: Api) -> &'static [Action] {
    match api {
        Api::Sns => sns::ACTIONS,
        Api::Sqs => sqs::ACTIONS,
        Api::Sts => identity::ACTIONS,
    }
}

/// The service of a request without `Version`, such as one written by hand for `curl`. A queue URL
/// means SQS; otherwise the name of the action decides.
fn api_of(head: &Parts, action: &str) -> Option<Api> {
    if queue_of_path(head.uri.path()).is_some() {
        return Some(Api::Sqs);
    }
    let has_action = |api: &Api| actions_of(*api).iter().any(|it| it.short() == action);
    [Api::Sqs, Api::Sns, Api::Sts].into_iter().find(has_action)
}

/// Copies a small body out of its connection's buffer, which a long poll would keep in memory.
fn apart(body: &Bytes) -> Bytes {
    match body.len() <= SMALL_BYTES_MAX {
        true => Bytes::copy_from_slice(body),
        false => body.clone(),
    }
}

fn unknown(form: Form, fault: Fault) -> ParsedRequest {
    ParsedRequest {
        form,
        action: Err(fault),
        input: Input::Form(Map::new()),
    }
}

fn find_action(actions: &'static [Action], name: &str) -> Result<&'static Action, Fault> {
    let found = actions.iter().find(|action| action.short() == name);
    found.ok_or_else(|| {
        let why = format!("The action {name} is not valid for this endpoint.");
        Fault::new(&Kind::ACTION, why)
    })
}

/// The parameters of the query protocol: those of the target, and those of the body.
fn parameters(form: &Form, head: &Parts, body: &Bytes) -> Result<Map<String, Value>, String> {
    if let Form::Json = form {
        return Ok(Map::new());
    }
    let query = head.uri.query().unwrap_or("").as_bytes();
    form::read(&[query, b"&", body].concat())
}

fn form_of(head: &Parts) -> Form {
    match recognise::asked(head, None) {
        Some(Asked::SqsJson(_)) => Form::Json,
        Some(Asked::Query(api)) => Form::of(head, api),
        None => Form::of(head, Api::Sqs),
    }
}

/// The XML namespace of a service's responses, and how they write lists.
fn style(api: Api) -> (&'static str, Lists) {
    match api {
        Api::Sns => ("http://sns.amazonaws.com/doc/2010-03-31/", Lists::Wrapped),
        Api::Sqs => ("http://queue.amazonaws.com/doc/2012-11-05/", Lists::Flat),
        Api::Sts => ("https://sts.amazonaws.com/doc/2011-06-15/", Lists::Flat),
    }
}

/// The error message in the query protocol.
fn queried(fault: &Fault) -> &str {
    match fault.kind == &Kind::QUEUE_MISSING {
        true => "The specified queue does not exist for this wsdl version.",
        false => &fault.message,
    }
}

fn write(
    form: &Form,
    action: Option<&'static Action>,
    done: Result<Output, Fault>,
    request: &HeaderValue,
) -> AdapterResponse {
    let id = request.to_str().unwrap_or("");
    let (status, problem) = match &done {
        Ok(_) => (StatusCode::OK, None),
        Err(fault) => (fault.status(), Some(fault.problem.clone())),
    };
    let error = done.as_ref().err().map(Fault::query_error);
    let name = action.map_or("", Action::short);
    let (media_type, body) = match (form, done) {
        (Form::Json, Ok(Output(shape))) => (AMZ_JSON, shape),
        (Form::Json, Err(fault)) => {
            let shape = json!({ "__type": fault.kind.shape, "message": fault.message });
            (AMZ_JSON, Output::of(&shape).0)
        }
        (Form::Xml(api), Ok(Output(shape))) => {
            let text = xml::answer(style(*api), name, &shape, id);
            ("text/xml", text.into())
        }
        (Form::Plain, Ok(Output(shape))) => {
            let text = plain::answer(name, &shape, id);
            ("application/json", text.into())
        }
        (Form::Xml(api), Err(fault)) => {
            let told = (fault.kind.code, queried(&fault));
            let text = xml::refusal(style(*api), told, fault.is_senders(), id);
            ("text/xml", text.into())
        }
        (Form::Plain, Err(fault)) => {
            let told = (fault.kind.code, queried(&fault));
            let text = plain::refusal(told, fault.is_senders(), id);
            ("application/json", text.into())
        }
    };
    let mut answer = response(action.map(|it| it.name), problem, status, media_type, body);
    let headers = answer.response.headers_mut();
    headers.insert(REQUEST_ID, request.clone());
    if let Some(error) = error.and_then(|error| HeaderValue::try_from(error).ok()) {
        headers.insert(ERROR, error);
    }
    answer
}

//! The entry point: passes CMQ and Event Grid requests to their modules, and handles those of AWS
//! by finding the action, authenticating the caller and encoding the response.

use std::sync::Arc;

use bytes::Bytes;
use http::header::ACCEPT;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use millrace_gateway::{AdapterRequest, AdapterResponse, ProtocolAdapter};
use millrace_model::{Account, BoxFuture};
use millrace_service::{Principal, PrincipalId};
use serde_json::{Map, Value, json};

use crate::action::response;
use crate::aws::action::{Action, Output};
use crate::aws::call::{Call, Input, RequestHead};
use crate::aws::fault::{Fault, Kind};
use crate::aws::xml::{Lists, Style};
use crate::aws::{form, identity, query_json, xml};
use crate::caller::Caller;
use crate::cmq;
use crate::event_grid;
use crate::recognise::{self, Api, Protocol, parse_queue_url};
use crate::settings::Settings;
use crate::{sns, sqs};

/// The media type of SQS's JSON protocol.
const AMZ_JSON: &str = "application/x-amz-json-1.0";

/// SQS actions that are refused at a queue URL, because they do not act on an existing queue.
const ACCOUNT_ACTIONS: [&str; 2] = ["CreateQueue", "ListQueues"];

/// [`detach`] copies bodies up to this size, which includes those of receives.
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
        let actions = sqs::ACTIONS.iter().chain(sns::ACTIONS);
        let actions = actions.chain(identity::ACTIONS);
        let actions = actions.map(|action| action.name).chain(cmq::actions());
        actions.chain(event_grid::actions()).collect()
    }

    fn recognises(&self, head: &Parts) -> bool {
        cmq::may_match(head)
            || event_grid::matches(head)
            || is_certificate(head)
            || recognise::may_match(head)
    }

    fn handle(&self, request: AdapterRequest) -> BoxFuture<'static, AdapterResponse> {
        Box::pin(respond(Arc::clone(&self.settings), request))
    }
}

/// The encoding of a response.
enum Encoding {
    Json,
    /// XML in the style of this service.
    Xml(Api),
    /// The query protocol's responses as JSON.
    QueryJson,
}

impl Encoding {
    /// Returns the encoding that a query protocol client accepts.
    fn negotiate(head: &Parts, api: Api) -> Self {
        let accepted = head
            .headers
            .get(ACCEPT)
            .map_or(&[][..], HeaderValue::as_bytes);
        if accepted.starts_with(b"application/json") {
            Self::QueryJson
        } else {
            Self::Xml(api)
        }
    }
}

/// The requested action with its input, and the encoding of the response.
struct ParsedRequest {
    encoding: Encoding,
    action: Result<&'static Action, Fault>,
    input: Input,
}

/// Returns whether a request fetches the certificate that verifies SNS notifications.
fn is_certificate(head: &Parts) -> bool {
    head.method == Method::GET && sns::is_certificate(head.uri.path())
}

async fn certificate(request: &AdapterRequest) -> AdapterResponse {
    let Some(pem) = sns::certificate(request.service(), request.head.uri.path()).await else {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::NOT_FOUND;
        return AdapterResponse {
            action: None,
            problem: None,
            response,
        };
    };
    let media_type = "application/x-pem-file";
    response(None, None, StatusCode::OK, media_type, pem.into())
}

/// Returns SQS's response to a request that names no operation.
fn unknown_operation() -> AdapterResponse {
    let body = Bytes::from_static(b"<UnknownOperationException/>\n");
    let problem = Some("not_found".to_owned());
    response(None, problem, StatusCode::NOT_FOUND, "text/xml", body)
}

/// Handles a request of any of the supported protocols.
async fn respond(settings: Arc<Settings>, mut request: AdapterRequest) -> AdapterResponse {
    if event_grid::matches(&request.head) {
        return event_grid::handle(request).await;
    }
    if is_certificate(&request.head) {
        return certificate(&request).await;
    }
    if recognise::is_bare_queue_url(&request.head) {
        return unknown_operation();
    }

    // Only the body tells some CMQ requests from those of AWS.
    let request_id = request.id.clone();
    let needs_body = cmq::may_sign_body(&request.head);
    let read_result = request.read_body(needs_body).await;
    if cmq::matches(&request.head, read_result.as_deref().unwrap_or_default()) {
        return cmq::handle(settings, request, read_result).await;
    }

    let body = match read_result {
        Ok(body) => body,
        Err(error) => {
            let encoding = response_encoding(&request.head);
            return encode_response(&encoding, None, Err(error.into()), &request_id);
        }
    };
    let ParsedRequest {
        encoding,
        action,
        input,
    } = parse_request(&request.head, &body);
    let action = match action {
        Ok(action) => action,
        Err(fault) => return encode_response(&encoding, None, Err(fault), &request_id),
    };

    let principal = request.principal(&body).await;
    // SNS links carry their own token, so they need no credentials.
    let is_link = sns::LINKS.contains(&action.name);
    let principal = if is_link {
        let principal = principal
            .unwrap_or_else(|_| Principal::new(PrincipalId::Nobody, request.client_address()));
        // The ARN in a link names the account to act in.
        let entered = request.enter(principal, link_account(&settings, &input));
        entered.map(|()| principal)
    } else {
        principal
    };

    let result = match principal {
        Ok(principal) => {
            drop(body);
            let head = RequestHead::new(&settings, &request);
            request.drop_head();
            let caller = Caller::new(settings, request, principal.via(action.name));
            let call = Call {
                caller,
                head,
                input,
            };
            (action.run)(&call).await
        }
        Err(error) => Err(error.into()),
    };
    encode_response(&encoding, Some(action), result, &request_id)
}

/// Returns the account in the ARN of an SNS confirmation or unsubscribe link.
fn link_account(settings: &Settings, input: &Input) -> Option<Account> {
    let Input::Query(parameters) = input else {
        return None;
    };
    let mut names = ["TopicArn", "SubscriptionArn"].into_iter();
    let arn = names.find_map(|name| parameters.get(name)?.as_str())?;
    let account = arn.split(':').nth(4)?;
    if account == settings.account {
        Some(Account::DEFAULT)
    } else {
        account.parse().ok()
    }
}

/// Finds the action of a request and reads its parameters.
fn parse_request(head: &Parts, body: &Bytes) -> ParsedRequest {
    let encoding = response_encoding(head);
    let parameters = match parameters(&encoding, head, body) {
        Ok(parameters) => parameters,
        Err(why) => return invalid_request(encoding, Fault::new(&Kind::MALFORMED, why)),
    };

    let text = |name: &str| parameters.get(name).and_then(Value::as_str);
    let name = text("Action").unwrap_or("");
    let version = text("Version");
    let mut protocol = recognise::protocol(head, version);
    if protocol.is_none() && version.is_none() {
        protocol = infer_api(head, name).map(Protocol::Query);
    }

    match protocol {
        Some(Protocol::SqsJson(name)) => ParsedRequest {
            encoding,
            action: find_action(sqs::ACTIONS, name),
            input: Input::Json(detach(body)),
        },
        Some(Protocol::Query(api)) => {
            let actions = actions_of(api);
            let is_misdirected =
                ACCOUNT_ACTIONS.contains(&name) && parse_queue_url(head.uri.path()).is_some();
            let actions = if is_misdirected { &[] } else { actions };
            let action = find_action(actions, name);
            ParsedRequest {
                encoding: Encoding::negotiate(head, api),
                action,
                input: Input::Query(parameters),
            }
        }
        None => {
            let why = "the Version parameter is missing or does not match a supported service";
            invalid_request(encoding, Fault::new(&Kind::ACTION, why))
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

/// Infers the service of a request without `Version`, such as one written by hand for `curl`. A
/// queue URL means SQS; otherwise the name of the action decides.
fn infer_api(head: &Parts, action: &str) -> Option<Api> {
    if parse_queue_url(head.uri.path()).is_some() {
        return Some(Api::Sqs);
    }
    let has_action = |api: &Api| {
        actions_of(*api)
            .iter()
            .any(|offered| offered.short_name() == action)
    };
    [Api::Sqs, Api::Sns, Api::Sts].into_iter().find(has_action)
}

/// Copies a small body out of its connection's buffer, which a long poll would keep in memory.
fn detach(body: &Bytes) -> Bytes {
    if body.len() <= SMALL_BYTES_MAX {
        Bytes::copy_from_slice(body)
    } else {
        body.clone()
    }
}

fn invalid_request(encoding: Encoding, fault: Fault) -> ParsedRequest {
    ParsedRequest {
        encoding,
        action: Err(fault),
        input: Input::Query(Map::new()),
    }
}

fn find_action(actions: &'static [Action], name: &str) -> Result<&'static Action, Fault> {
    let action = actions.iter().find(|action| action.short_name() == name);
    action.ok_or_else(|| {
        let why = format!("The action {name} is not valid for this endpoint.");
        Fault::new(&Kind::ACTION, why)
    })
}

/// Parses the query protocol's parameters from the query string and the body.
fn parameters(
    encoding: &Encoding,
    head: &Parts,
    body: &Bytes,
) -> Result<Map<String, Value>, String> {
    if let Encoding::Json = encoding {
        return Ok(Map::new());
    }
    let query = head.uri.query().unwrap_or("").as_bytes();
    form::read(&[query, b"&", body].concat())
}

fn response_encoding(head: &Parts) -> Encoding {
    match recognise::protocol(head, None) {
        Some(Protocol::SqsJson(_)) => Encoding::Json,
        Some(Protocol::Query(api)) => Encoding::negotiate(head, api),
        None => Encoding::negotiate(head, Api::Sqs),
    }
}

fn style(api: Api) -> Style {
    let (namespace, lists) = match api {
        Api::Sns => ("http://sns.amazonaws.com/doc/2010-03-31/", Lists::Wrapped),
        Api::Sqs => ("http://queue.amazonaws.com/doc/2012-11-05/", Lists::Flat),
        Api::Sts => ("https://sts.amazonaws.com/doc/2011-06-15/", Lists::Flat),
    };
    Style { namespace, lists }
}

fn encode_response(
    encoding: &Encoding,
    action: Option<&'static Action>,
    result: Result<Output, Fault>,
    request_id: &HeaderValue,
) -> AdapterResponse {
    let id = request_id.to_str().unwrap_or("");
    let (status, problem) = match &result {
        Ok(_) => (StatusCode::OK, None),
        Err(fault) => (fault.status(), Some(fault.problem.clone())),
    };
    let error = result.as_ref().err().map(Fault::query_error);
    let name = action.map_or("", Action::short_name);

    let (media_type, body) = match (encoding, result) {
        (Encoding::Json, Ok(Output(shape))) => (AMZ_JSON, shape),
        (Encoding::Json, Err(fault)) => {
            let shape = json!({ "__type": fault.kind.shape, "message": fault.message });
            (AMZ_JSON, Output::new(&shape).0)
        }
        (Encoding::Xml(api), Ok(Output(shape))) => {
            let text = xml::encode_response(style(*api), name, &shape, id);
            ("text/xml", text.into())
        }
        (Encoding::QueryJson, Ok(Output(shape))) => {
            let text = query_json::encode_response(name, &shape, id);
            ("application/json", text.into())
        }
        (Encoding::Xml(api), Err(fault)) => {
            let text = xml::encode_error(style(*api), &fault, id);
            ("text/xml", text.into())
        }
        (Encoding::QueryJson, Err(fault)) => {
            let text = query_json::encode_error(&fault, id);
            ("application/json", text.into())
        }
    };

    let mut encoded = response(
        action.map(|action| action.name),
        problem,
        status,
        media_type,
        body,
    );
    let headers = encoded.response.headers_mut();
    headers.insert(REQUEST_ID, request_id.clone());
    if let Some(error) = error.and_then(|error| HeaderValue::try_from(error).ok()) {
        headers.insert(ERROR, error);
    }
    encoded
}

//! Tencent Cloud CMQ: queues, topics and their messages (`broker/docs/migrate/cmq.md`).
//!
//! This module routes and authenticates CMQ requests. The three API versions ([`call::Api`]) are
//! decoded into the same [`Parameters`], so one handler serves all versions of an action. Every
//! response has HTTP status 200, with any error in its body.

mod attributes;
mod call;
mod delete;
mod describe;
mod endpoint;
mod fault;
mod lists;
mod message;
mod parameters;
mod publish;
mod queues;
mod receive;
mod response;
mod send;
mod signer;
mod subscriptions;
mod topics;

use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use millrace_gateway::{AdapterRequest, AdapterResponse};
use millrace_service::ServiceError;
use millrace_trust::tc3;

use call::{Action, Api, Call, Output};
use fault::{Fault, Kind};
use parameters::Parameters;

use crate::action::table;
use crate::caller::Caller;
use crate::settings::Settings;

/// The path of API version 2. Newer SDKs also send its requests to `/`.
const PATH: &str = "/v2/index.php";

/// The actions of API version 2.
const V2: &[Action] = table! { "cmq":
    "BatchDeleteMessage" => delete::delete_batch,
    "BatchPublishMessage" => publish::publish_batch,
    "BatchReceiveMessage" => receive::receive_batch,
    "BatchSendMessage" => send::send_batch,
    "ClearSubscriptionFilterTags" => subscriptions::clear_tags,
    "CreateQueue" => queues::create,
    "CreateTopic" => topics::create,
    "DeleteMessage" => delete::delete,
    "DeleteQueue" => queues::delete,
    "DeleteTopic" => topics::delete,
    "GetQueueAttributes" => queues::get_attributes,
    "GetSubscriptionAttributes" => subscriptions::get_attributes,
    "GetTopicAttributes" => topics::get_attributes,
    "ListQueue" => lists::queues,
    "ListSubscriptionByTopic" => lists::subscriptions,
    "ListTopic" => lists::topics,
    "PublishMessage" => publish::publish,
    "QueryQueueRoute" => no_route,
    "QueryTopicRoute" => no_route,
    "ReceiveMessage" => receive::receive,
    "RewindQueue" => queues::rewind,
    "SendMessage" => send::send,
    "SetQueueAttributes" => queues::set_attributes,
    "SetSubscriptionAttributes" => subscriptions::set_attributes,
    "SetTopicAttributes" => topics::set_attributes,
    "Subscribe" => subscriptions::create,
    "Unsubscribe" => subscriptions::delete,
};

/// The actions of `cmq` in version 3 (2019-03-04).
const CMQ: &[Action] = table! { "cmq":
    "ClearQueue" => queues::clear,
    "ClearSubscriptionFilterTags" => subscriptions::clear_tags,
    "CreateQueue" => queues::create,
    "CreateSubscribe" => subscriptions::create,
    "CreateTopic" => topics::create,
    "DeleteQueue" => queues::delete,
    "DeleteSubscribe" => subscriptions::delete,
    "DeleteTopic" => topics::delete,
    "DescribeDeadLetterSourceQueues" => describe::sources,
    "DescribeQueueDetail" => describe::queues,
    "DescribeSubscriptionDetail" => describe::subscriptions,
    "DescribeTopicDetail" => describe::topics,
    "ModifyQueueAttribute" => queues::set_attributes,
    "ModifySubscriptionAttribute" => subscriptions::set_attributes,
    "ModifyTopicAttribute" => topics::set_attributes,
    "RewindQueue" => queues::rewind,
    "UnbindDeadLetter" => queues::unbind,
};

/// The actions of CMQ at `tdmq` in version 3 (2020-02-17).
const TDMQ: &[Action] = table! { "tdmq":
    "ClearCmqQueue" => queues::clear,
    "ClearCmqSubscriptionFilterTags" => subscriptions::clear_tags,
    "CreateCmqQueue" => queues::create,
    "CreateCmqSubscribe" => subscriptions::create,
    "CreateCmqTopic" => topics::create,
    "DeleteCmqQueue" => queues::delete,
    "DeleteCmqSubscribe" => subscriptions::delete,
    "DeleteCmqTopic" => topics::delete,
    "DescribeCmqDeadLetterSourceQueues" => describe::sources,
    "DescribeCmqQueueDetail" => describe::queue,
    "DescribeCmqQueues" => describe::queues,
    "DescribeCmqSubscriptionDetail" => describe::subscriptions,
    "DescribeCmqTopicDetail" => describe::topic,
    "DescribeCmqTopics" => describe::topics,
    "ModifyCmqQueueAttribute" => queues::set_attributes,
    "ModifyCmqSubscriptionAttribute" => subscriptions::set_attributes,
    "ModifyCmqTopicAttribute" => topics::set_attributes,
    "PublishCmqMsg" => publish::publish,
    "RewindCmqQueue" => queues::rewind,
    "SendCmqMsg" => send::send,
    "UnbindCmqDeadLetter" => queues::unbind,
};

/// Returns the names of all actions, as labelled in metrics.
pub(crate) fn actions() -> impl Iterator<Item = &'static str> {
    let actions = [V2, CMQ, TDMQ].into_iter().flatten();
    actions.map(|action| action.name)
}

/// Returns whether the head may belong to a CMQ request. Ordinary forms at `/` are recognised
/// together with those of AWS.
pub(crate) fn may_match(head: &Parts) -> bool {
    // The SDK for Java posts its forms as `*/*;charset=utf-8`.
    let media_type = head.headers.get(CONTENT_TYPE);
    let is_wildcard = media_type.is_some_and(|value| value.as_bytes().starts_with(b"*/*"));
    is_cmq_head(head) || (is_wildcard && head.method == Method::POST && head.uri.path() == "/")
}

/// Returns whether the head alone identifies a CMQ request.
fn is_cmq_head(head: &Parts) -> bool {
    head.uri.path() == PATH || head.headers.contains_key("x-tc-action")
}

/// Returns whether authentication may need the body. A CMQ signature covers the parameters or the
/// whole body.
pub(crate) fn may_sign_body(head: &Parts) -> bool {
    match head.headers.get(AUTHORIZATION) {
        Some(header) => header
            .to_str()
            .is_ok_and(|text| tc3::Authorization::read(text).is_some()),
        None => !head.headers.contains_key("x-amz-target"),
    }
}

/// Returns whether this is a CMQ request. At `/`, the parameter `SecretId` identifies it.
pub(crate) fn matches(head: &Parts, body: &[u8]) -> bool {
    if is_cmq_head(head) {
        return true;
    }
    let aws_headers = ["x-amz-target", AUTHORIZATION.as_str()];
    if head.uri.path() != "/"
        || aws_headers
            .iter()
            .any(|name| head.headers.contains_key(*name))
    {
        return false;
    }

    // Values are percent-encoded, so `&` always separates parameters.
    let has_key = |text: &[u8]| {
        text.split(|byte| *byte == b'&')
            .any(|parameter| parameter.starts_with(b"SecretId="))
    };
    has_key(head.uri.query().unwrap_or("").as_bytes()) || has_key(body)
}

/// Authenticates and handles a request. An error in reading `body` is reported in CMQ's format.
pub(crate) async fn handle(
    settings: Arc<Settings>,
    mut request: AdapterRequest,
    body: Result<Bytes, ServiceError>,
) -> AdapterResponse {
    let id = request.id.clone();
    let parsed = match &body {
        Ok(body) => ParsedRequest::parse(&request.head, body),
        Err(error) => Err(error.clone().into()),
    };

    // The API version decides the format of an error too, so it is needed even if parsing failed.
    let api = api_of(
        &request.head,
        parsed.as_ref().ok().map(|parsed| &parsed.parameters),
    );
    let routed = parsed.and_then(|parsed| Ok((find_action(api, &parsed.name)?, parsed.parameters)));
    let (action, parameters) = match routed {
        Ok(routed) => routed,
        Err(fault) => return response::encode(api, None, Err(fault), &id),
    };

    let body = body.unwrap_or_default();
    let result = match signer::principal(&mut request, &parameters, &body).await {
        Ok(principal) => {
            drop(body);
            let call = Call {
                caller: Caller::new(settings, request, principal.via(action.name)),
                api,
                parameters: match api {
                    Api::V2 => parameters,
                    Api::Cmq | Api::Tdmq => parameters.uncapitalized(),
                },
            };
            (action.run)(&call).await
        }
        Err(fault) => Err(fault),
    };
    response::encode(api, Some(action), result, &id)
}

/// The action name and parameters of a request.
struct ParsedRequest {
    name: String,
    parameters: Parameters,
}

impl ParsedRequest {
    fn parse(head: &Parts, body: &[u8]) -> Result<Self, Fault> {
        let header = head.headers.get("x-tc-action");
        let header = header.and_then(|name| name.to_str().ok());
        let parameters = if header.is_some() && head.method == Method::POST {
            Parameters::from_json(body)?
        } else {
            let query = head.uri.query().unwrap_or("").as_bytes();
            Parameters::from_form(&[query, b"&", body].concat())?
        };

        let name = header.or_else(|| parameters.text("Action"));
        let name = name.unwrap_or_default().to_owned();
        Ok(Self { name, parameters })
    }
}

/// Returns the API version of a request. Version 3 is named in a header, or in a parameter if the
/// request has a version 2 signature.
fn api_of(head: &Parts, parameters: Option<&Parameters>) -> Api {
    let header = head.headers.get("x-tc-version");
    let header = header.and_then(|version| version.to_str().ok());
    let version = header.or_else(|| parameters?.text("Version"));
    match version {
        Some("2020-02-17") => Api::Tdmq,
        Some("2019-03-04") => Api::Cmq,
        _ if head.headers.contains_key("x-tc-action") => Api::Cmq,
        _ => Api::V2,
    }
}

fn find_action(api: Api, name: &str) -> Result<&'static Action, Fault> {
    let actions = match api {
        Api::V2 => V2,
        Api::Cmq => CMQ,
        Api::Tdmq => TDMQ,
    };
    // The SDK for Java sends `ClearSUbscriptionFIlterTags`.
    let has_name = |action: &&Action| action.short_name().eq_ignore_ascii_case(name);
    actions.iter().find(has_name).ok_or_else(|| {
        let advice = "broker/docs/migrate/cmq.md lists all actions";
        Fault::parameter(name, &Kind::ACTION, advice)
    })
}

/// Refuses `QueryQueueRoute` and `QueryTopicRoute`, the first requests of the TCP SDKs.
async fn no_route(call: &Call) -> Result<Output, Fault> {
    let advice = "the broker does not support the TCP protocol: use the HTTP SDK";
    let name = call.parameters.text("Action").unwrap_or_default();
    Err(Fault::parameter(name, &Kind::ACTION, advice))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recognise::tests::head;

    #[test]
    fn cmq_requests_are_distinguished_from_aws() {
        let post = head("POST", "/", &[]);
        assert!(matches(&post, b"Action=SendMessage&SecretId=AKID"));
        let encoded = b"Action=SendMessage&MessageBody=SecretId%3D1";
        assert!(!matches(&post, encoded));
        let get = head("GET", "/?Action=ListQueue&SecretId=AKID", &[]);
        assert!(matches(&get, b""));
        assert!(matches(&head("POST", PATH, &[]), b""));
        let new = [("x-tc-action", "CreateQueue")];
        assert!(matches(&head("POST", "/", &new), b"{}"));
        let json = [("x-amz-target", "AmazonSQS.SendMessage")];
        assert!(!matches(&head("POST", "/", &json), b"SecretId=1"));
        let at_queue_url = head("POST", "/000000000000/q", &[]);
        assert!(!matches(&at_queue_url, b"SecretId=1"));
    }

    #[test]
    fn the_version_selects_the_action_table() {
        let named = |version| {
            let headers = [("x-tc-action", "X"), ("x-tc-version", version)];
            head("POST", "/", &headers)
        };
        assert_eq!(api_of(&named("2020-02-17"), None), Api::Tdmq);
        assert_eq!(api_of(&named("2019-03-04"), None), Api::Cmq);
        let form = Parameters::from_form(b"Version=2020-02-17").expect("a form");
        assert_eq!(api_of(&head("POST", "/", &[]), Some(&form)), Api::Tdmq);
        assert_eq!(api_of(&head("POST", PATH, &[]), None), Api::V2);
        assert!(find_action(Api::V2, "SendMessage").is_ok());
        let fault = find_action(Api::Cmq, "SendMessage").err();
        assert_eq!(fault.map(|fault| fault.kind.code), Some(4000));
    }

    #[test]
    fn action_tables_are_sorted_and_have_no_duplicates() {
        for table in [V2, CMQ, TDMQ] {
            assert!(table.is_sorted_by(|one, next| one.name < next.name));
        }
    }
}

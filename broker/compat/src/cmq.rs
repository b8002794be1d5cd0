//! CMQ of Tencent Cloud: queues, topics and their messages (`broker/docs/migrate/cmq.md`).
//!
//! Clients ask in one of three forms ([`call::Api`]), which are read into the same parameters.
//! So one action serves all forms that have it.

mod answer;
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

use crate::caller::Caller;
use crate::settings::Settings;

/// The path of the older API. Newer SDKs ask for it at `/`.
const PATH: &str = "/v2/index.php";

/// Shorthand for the tables.
macro_rules! actions {
    ($service:literal: $($name:literal => $run:path,)*) => {
        &[$(Action { name: concat!($service, ":", $name), run: |call| Box::pin($run(call)) }),*]
    };
}

/// The actions of the older API.
const OLD: &[Action] = actions! { "cmq":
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
    "GetQueueAttributes" => queues::show,
    "GetSubscriptionAttributes" => subscriptions::show,
    "GetTopicAttributes" => topics::show,
    "ListQueue" => lists::queues,
    "ListSubscriptionByTopic" => lists::subscriptions,
    "ListTopic" => lists::topics,
    "PublishMessage" => publish::publish,
    "QueryQueueRoute" => no_route,
    "QueryTopicRoute" => no_route,
    "ReceiveMessage" => receive::receive,
    "RewindQueue" => queues::rewind,
    "SendMessage" => send::send,
    "SetQueueAttributes" => queues::change,
    "SetSubscriptionAttributes" => subscriptions::change,
    "SetTopicAttributes" => topics::change,
    "Subscribe" => subscriptions::create,
    "Unsubscribe" => subscriptions::delete,
};

/// The actions of `cmq` in version 3 (2019-03-04).
const CMQ: &[Action] = actions! { "cmq":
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
    "ModifyQueueAttribute" => queues::change,
    "ModifySubscriptionAttribute" => subscriptions::change,
    "ModifyTopicAttribute" => topics::change,
    "RewindQueue" => queues::rewind,
    "UnbindDeadLetter" => queues::unbind,
};

/// The actions of CMQ at `tdmq` in version 3 (2020-02-17).
const TDMQ: &[Action] = actions! { "tdmq":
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
    "ModifyCmqQueueAttribute" => queues::change,
    "ModifyCmqSubscriptionAttribute" => subscriptions::change,
    "ModifyCmqTopicAttribute" => topics::change,
    "PublishCmqMsg" => publish::publish,
    "RewindCmqQueue" => queues::rewind,
    "SendCmqMsg" => send::send,
    "UnbindCmqDeadLetter" => queues::unbind,
};

/// The names of all actions, as metrics have them.
pub(crate) fn actions() -> impl Iterator<Item = &'static str> {
    let all = [OLD, CMQ, TDMQ].into_iter().flatten();
    all.map(|action| action.name)
}

/// Whether a request with this head may be one of CMQ. Ordinary forms at `/` are recognised with
/// those of AWS.
pub(crate) fn may_be(head: &Parts) -> bool {
    // The SDK for Java posts its forms as `*/*;charset=utf-8`.
    let media_type = head.headers.get(CONTENT_TYPE);
    let is_wildcard = media_type.is_some_and(|it| it.as_bytes().starts_with(b"*/*"));
    is_certain(head) || (is_wildcard && head.method == Method::POST && head.uri.path() == "/")
}

/// Whether the head alone shows that a request is one of CMQ.
fn is_certain(head: &Parts) -> bool {
    head.uri.path() == PATH || head.headers.contains_key("x-tc-action")
}

/// Whether the body may be needed to authenticate the request: a signature of CMQ covers the
/// parameters, or the whole body.
pub(crate) fn may_be_signed_below(head: &Parts) -> bool {
    match head.headers.get(AUTHORIZATION) {
        Some(header) => header
            .to_str()
            .is_ok_and(|it| tc3::Authorization::read(it).is_some()),
        None => !head.headers.contains_key("x-amz-target"),
    }
}

/// Whether a request with this body is one of CMQ: at `/` its parameters tell.
pub(crate) fn is_asked(head: &Parts, body: &[u8]) -> bool {
    if is_certain(head) {
        return true;
    }
    let is_of_aws = ["x-amz-target", AUTHORIZATION.as_str()];
    if head.uri.path() != "/" || is_of_aws.iter().any(|it| head.headers.contains_key(*it)) {
        return false;
    }
    // No value has a `&` in this form.
    let has_key = |text: &[u8]| {
        text.split(|it| *it == b'&')
            .any(|it| it.starts_with(b"SecretId="))
    };
    has_key(head.uri.query().unwrap_or("").as_bytes()) || has_key(body)
}

/// Answers a request whose body was `read`.
pub(crate) async fn answer(
    settings: Arc<Settings>,
    mut visit: AdapterRequest,
    read: Result<Bytes, ServiceError>,
) -> AdapterResponse {
    let id = visit.id.clone();
    let asked = match &read {
        Ok(body) => Asked::read(&visit.head, body),
        Err(denied) => Err(denied.clone().into()),
    };
    let api = api_of(&visit.head, asked.as_ref().ok().map(|it| &it.parameters));
    let found = asked.and_then(|it| Ok((find(api, &it.name)?, it.parameters)));
    let (action, parameters) = match found {
        Ok(found) => found,
        Err(fault) => return answer::write(api, None, Err(fault), &id),
    };
    let body = read.unwrap_or_default();
    let done = match signer::principal(&mut visit, &parameters, &body).await {
        Ok(principal) => {
            drop(body);
            let call = Call {
                caller: Caller::new(settings, visit, principal.via(action.name)),
                api,
                parameters: match api {
                    Api::Old => parameters,
                    Api::Cmq | Api::Tdmq => parameters.small(),
                },
            };
            (action.run)(&call).await
        }
        Err(fault) => Err(fault),
    };
    answer::write(api, Some(action), done, &id)
}

/// What a request asks for.
struct Asked {
    name: String,
    parameters: Parameters,
}

impl Asked {
    fn read(head: &Parts, body: &[u8]) -> Result<Self, Fault> {
        let header = head.headers.get("x-tc-action");
        let header = header.and_then(|name| name.to_str().ok());
        let parameters = if header.is_some() && head.method == Method::POST {
            Parameters::of_json(body)?
        } else {
            let query = head.uri.query().unwrap_or("").as_bytes();
            Parameters::of_form(&[query, b"&", body].concat())?
        };
        let name = header.or_else(|| parameters.text("Action"));
        let name = name.unwrap_or_default().to_owned();
        Ok(Self { name, parameters })
    }
}

/// The form in which a client asks: version 3 is named by a header, or by a parameter if the
/// request is signed in the old way.
fn api_of(head: &Parts, parameters: Option<&Parameters>) -> Api {
    let header = head.headers.get("x-tc-version");
    let header = header.and_then(|version| version.to_str().ok());
    let version = header.or_else(|| parameters?.text("Version"));
    match version {
        Some("2020-02-17") => Api::Tdmq,
        Some("2019-03-04") => Api::Cmq,
        _ if head.headers.contains_key("x-tc-action") => Api::Cmq,
        _ => Api::Old,
    }
}

fn find(api: Api, name: &str) -> Result<&'static Action, Fault> {
    let all = match api {
        Api::Old => OLD,
        Api::Cmq => CMQ,
        Api::Tdmq => TDMQ,
    };
    // The SDK for Java sends `ClearSUbscriptionFIlterTags`.
    let is_it = |action: &&Action| action.short().eq_ignore_ascii_case(name);
    all.iter().find(is_it).ok_or_else(|| {
        let advice = "broker/docs/migrate/cmq.md lists all actions";
        Fault::of(name, &Kind::ACTION, advice)
    })
}

/// `QueryQueueRoute` and `QueryTopicRoute`, with which SDKs for the TCP protocol begin.
async fn no_route(call: &Call) -> Result<Output, Fault> {
    let advice = "the broker does not support the TCP protocol: use the HTTP SDK";
    let name = call.parameters.text("Action").unwrap_or_default();
    Err(Fault::of(name, &Kind::ACTION, advice))
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn head(method: &str, target: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().method(method).uri(target);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn requests_of_cmq_are_told_apart_from_those_of_aws() {
        let post = head("POST", "/", &[]);
        assert!(is_asked(&post, b"Action=SendMessage&SecretId=AKID"));
        assert!(!is_asked(
            &post,
            b"Action=SendMessage&MessageBody=SecretId%3D1"
        ));
        assert!(is_asked(
            &head("GET", "/?Action=ListQueue&SecretId=AKID", &[]),
            b""
        ));
        assert!(is_asked(&head("POST", PATH, &[]), b""));
        let new = [("x-tc-action", "CreateQueue")];
        assert!(is_asked(&head("POST", "/", &new), b"{}"));
        let json = [("x-amz-target", "AmazonSQS.SendMessage")];
        assert!(!is_asked(&head("POST", "/", &json), b"SecretId=1"));
        assert!(!is_asked(
            &head("POST", "/000000000000/q", &[]),
            b"SecretId=1"
        ));
    }

    #[test]
    fn the_version_tells_which_names_count() {
        let named = |version| {
            head(
                "POST",
                "/",
                &[("x-tc-action", "X"), ("x-tc-version", version)],
            )
        };
        assert_eq!(api_of(&named("2020-02-17"), None), Api::Tdmq);
        assert_eq!(api_of(&named("2019-03-04"), None), Api::Cmq);
        let form = Parameters::of_form(b"Version=2020-02-17").expect("a form");
        assert_eq!(api_of(&head("POST", "/", &[]), Some(&form)), Api::Tdmq);
        assert_eq!(api_of(&head("POST", PATH, &[]), None), Api::Old);
        assert!(find(Api::Old, "SendMessage").is_ok());
        let unknown = find(Api::Cmq, "SendMessage")
            .err()
            .map(|fault| fault.kind.code);
        assert_eq!(unknown, Some(4000));
    }

    #[test]
    fn tables_are_in_order_so_that_nothing_is_there_twice() {
        for table in [OLD, CMQ, TDMQ] {
            assert!(table.is_sorted_by(|one, next| one.name < next.name));
        }
    }
}

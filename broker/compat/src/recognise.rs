//! Recognises AWS requests, and identifies their service and protocol.

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};

/// The prefix of `x-amz-target` in SQS's JSON protocol.
const SQS_TARGET: &str = "AmazonSQS.";

/// The wire protocol of an AWS request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Protocol<'a> {
    /// SQS's JSON protocol, with the name of the action.
    SqsJson(&'a str),
    /// The query protocol, with form parameters and XML responses.
    Query(Api),
}

/// A service of AWS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    Sns,
    Sqs,
    Sts,
}

/// Each service's `Version` parameter, and its name in a signature's scope.
const VERSIONS: [(&str, &str, Api); 3] = [
    ("2010-03-31", "sns", Api::Sns),
    ("2012-11-05", "sqs", Api::Sqs),
    ("2011-06-15", "sts", Api::Sts),
];

/// The actions in SNS confirmation and unsubscribe links, which have no signature or version.
const LINKS: [&str; 2] = ["Action=ConfirmSubscription", "Action=Unsubscribe"];

/// Returns whether the head may belong to an AWS request.
pub(crate) fn may_match(head: &Parts) -> bool {
    if target(head).is_some() {
        return true;
    }
    let path = head.uri.path();
    if path.starts_with("/v1/") {
        return false;
    }

    // `curl -d` labels every body as a form. The path is checked too, so that a mistyped native
    // path still gets the native 404.
    let is_aws_path = path.ends_with('/')
        || path.starts_with("/queue/")
        || parse_queue_url(path).is_some()
        || service(head).is_some();
    let query = head.uri.query().unwrap_or("");
    let has_action = query.starts_with("Action=") || query.contains("&Action=");
    let is_posted = is_aws_path && head.method == Method::POST && is_form(&head.headers);
    has_action || is_posted || is_bare_queue_url(head)
}

/// Returns whether a request is a `GET` of the URL of a queue, without parameters.
pub(crate) fn is_bare_queue_url(head: &Parts) -> bool {
    head.method == Method::GET
        && head.uri.query().is_none_or(str::is_empty)
        && target(head).is_none()
        && parse_queue_url(head.uri.path()).is_some()
}

fn is_form(headers: &HeaderMap) -> bool {
    let media_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    media_type.is_some_and(|value| value.starts_with(b"application/x-www-form-urlencoded"))
}

/// Identifies the protocol and service from `x-amz-target`, `version` or the signature's scope.
pub(crate) fn protocol<'a>(head: &'a Parts, version: Option<&str>) -> Option<Protocol<'a>> {
    if let Some(action) = target(head) {
        return Some(Protocol::SqsJson(action));
    }

    for (api_version, name, api) in VERSIONS {
        let is_match = match version {
            Some(version) => version == api_version,
            None => service(head) == Some(name),
        };
        if is_match {
            return Some(Protocol::Query(api));
        }
    }

    let mut parameters = head.uri.query().unwrap_or("").split('&');
    let is_link = parameters.any(|parameter| LINKS.contains(&parameter));
    is_link.then_some(Protocol::Query(Api::Sns))
}

/// Returns the SQS action in `x-amz-target`. The target of another service stays whole, so that its
/// SDK gets an error that it can read, and that names the operation.
fn target(head: &Parts) -> Option<&str> {
    let target = head.headers.get("x-amz-target")?.to_str().ok()?;
    let is_foreign = head.uri.path() == "/" && target.contains('.');
    target
        .strip_prefix(SQS_TARGET)
        .or(is_foreign.then_some(target))
}

/// Returns the parts of the signature's credential scope: key, day, region and service.
fn scope(head: &Parts) -> impl Iterator<Item = &str> {
    let header = head.headers.get(AUTHORIZATION);
    let header = header.and_then(|value| value.to_str().ok()).unwrap_or("");
    let (_, rest) = header.split_once("Credential=").unwrap_or_default();
    let credential = rest.split([',', ' ']).next().unwrap_or("");
    credential.split('/')
}

/// Returns the service that a request was signed for.
fn service(head: &Parts) -> Option<&str> {
    scope(head).nth(3)
}

/// Returns the region that a request was signed for.
pub(crate) fn region(head: &Parts) -> Option<&str> {
    scope(head).nth(2).filter(|region| !region.is_empty())
}

/// The account and queue name in a queue URL or ARN.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct QueueAddress<'a> {
    pub(crate) account: &'a str,
    pub(crate) name: &'a str,
}

/// Parses a URL or path that ends like `/000000000000/orders`.
pub(crate) fn parse_queue_url(path: &str) -> Option<QueueAddress<'_>> {
    let (rest, name) = path.strip_suffix('/').unwrap_or(path).rsplit_once('/')?;
    let account = rest.rsplit('/').next()?;
    let is_account = account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit());
    (is_account && !name.is_empty()).then_some(QueueAddress { account, name })
}

#[cfg(test)]
pub(crate) mod tests {
    use http::Request;

    use super::*;

    pub(crate) fn head(method: &str, target: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().method(method).uri(target);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn aws_requests_are_recognised() {
        let json = [("x-amz-target", "AmazonSQS.SendMessage")];
        let form = [(
            "content-type",
            "application/x-www-form-urlencoded; charset=utf-8",
        )];
        for (method, target, headers) in [
            ("POST", "/", &json[..]),
            ("POST", "/000000000000/orders", &json),
            ("POST", "/", &[("x-amz-target", "AWSEvents.PutEvents")]),
            ("POST", "/", &form),
            ("POST", "/000000000000/orders", &form),
            ("POST", "/queue/orders", &form),
            ("GET", "/000000000000/orders", &[]),
            ("POST", "/?Action=ListQueues", &[]),
            ("GET", "/?Action=ListQueues&Version=2012-11-05", &[]),
            ("GET", "/?Version=2012-11-05&Action=ListQueues", &[]),
        ] {
            let request = head(method, target, headers);
            assert!(may_match(&request), "{method} {target}");
        }
        let other = [("x-amz-target", "DynamoDB_20120810.GetItem")];
        for (method, target, headers) in [
            ("GET", "/", &[][..]),
            ("POST", "/", &[]),
            ("POST", "/", &[("content-type", "application/json")]),
            ("GET", "/?a=b", &[]),
            ("POST", "/elsewhere", &[]),
            ("POST", "/v1/queues/q", &[]),
            ("POST", "/elsewhere", &other),
            ("POST", "/queues/q/messages", &form),
            ("POST", "/v1/queues/", &form),
        ] {
            let request = head(method, target, headers);
            assert!(!may_match(&request), "{method} {target}");
        }
    }

    #[test]
    fn the_service_follows_from_version_or_scope() {
        let signed = "AWS4-HMAC-SHA256 Credential=AKID/20300131/eu-west-1/sqs/aws4_request, \
                      SignedHeaders=host, Signature=0";
        let signed = head("POST", "/", &[("authorization", signed)]);
        let plain = head("POST", "/", &[]);
        let query = |api| Some(Protocol::Query(api));
        assert_eq!(protocol(&plain, Some("2012-11-05")), query(Api::Sqs));
        assert_eq!(protocol(&signed, Some("2011-06-15")), query(Api::Sts));
        assert_eq!(protocol(&signed, None), query(Api::Sqs));
        assert_eq!(protocol(&plain, None), None);
        assert_eq!(protocol(&signed, Some("x")), None);
        assert_eq!((region(&signed), region(&plain)), (Some("eu-west-1"), None));
        let link = head("GET", "/?Action=ConfirmSubscription&Token=1", &[]);
        assert_eq!(protocol(&link, None), Some(Protocol::Query(Api::Sns)));
    }

    #[test]
    fn urls_of_queues_end_with_account_and_name() {
        let found = parse_queue_url("https://sqs.us-east-1.amazonaws.com/123456789012/orders.fifo");
        let (account, name) = ("123456789012", "orders.fifo");
        assert_eq!(found, Some(QueueAddress { account, name }));
        for other in ["orders", "/orders", "/1/orders", "/123456789012/", "/a/b/c"] {
            assert_eq!(parse_queue_url(other), None, "{other}");
        }
    }
}

//! Tells protocols apart, first by the head of a request, then by its parameters.

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderMap, Method};

/// What the header of SQS in JSON begins with.
const SQS_TARGET: &str = "AmazonSQS.";

/// A protocol, and what is asked in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Asked<'a> {
    /// SQS in JSON, and the action.
    SqsJson(&'a str),
    /// A service of AWS in the older protocol: parameters in, XML out.
    Query(Api),
}

/// A service of AWS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    Sns,
    Sqs,
    Sts,
}

/// The versions of the services, which a request names in `Version`.
const VERSIONS: [(&str, &str, Api); 3] = [
    ("2010-03-31", "sns", Api::Sns),
    ("2012-11-05", "sqs", Api::Sqs),
    ("2011-06-15", "sts", Api::Sts),
];

/// The actions in links of SNS. Such links are not signed and name no version.
const LINKS: [&str; 2] = ["Action=ConfirmSubscription", "Action=Unsubscribe"];

/// Whether a request with this head may be one of ours.
pub(crate) fn may_be(head: &Parts) -> bool {
    if target(&head.headers).is_some() {
        return true;
    }
    let path = head.uri.path();
    if path.starts_with("/v1/") {
        return false;
    }
    // `curl -d` calls every body a form. At a mistyped path of the HTTP API it gets that API's 404.
    let is_place = path.ends_with('/')
        || path.starts_with("/queue/")
        || queue_of_path(path).is_some()
        || service(head).is_some();
    let query = head.uri.query().unwrap_or("");
    let has_action = query.starts_with("Action=") || query.contains("&Action=");
    let is_posted = is_place && head.method == Method::POST && is_form(&head.headers);
    has_action || is_posted || is_bare_queue_url(head)
}

/// Whether a request is a `GET` of the URL of a queue, without parameters.
pub(crate) fn is_bare_queue_url(head: &Parts) -> bool {
    head.method == Method::GET
        && head.uri.query().is_none_or(str::is_empty)
        && target(&head.headers).is_none()
        && queue_of_path(head.uri.path()).is_some()
}

/// Whether the body has parameters, as the older protocol of AWS sends them.
fn is_form(headers: &HeaderMap) -> bool {
    let kind = headers
        .get(CONTENT_TYPE)
        .map_or(&[][..], |it| it.as_bytes());
    kind.starts_with(b"application/x-www-form-urlencoded")
}

/// What is asked by a request with these parameters; none when nobody knows.
pub(crate) fn asked<'a>(head: &'a Parts, version: Option<&str>) -> Option<Asked<'a>> {
    if let Some(action) = target(&head.headers) {
        return Some(Asked::SqsJson(action));
    }
    let by_version = |version| VERSIONS.iter().find(|(own, ..)| *own == version);
    let by_scope = || {
        VERSIONS
            .iter()
            .find(|(_, own, _)| Some(*own) == service(head))
    };
    let found = version.map_or_else(by_scope, by_version);
    let is_link = || {
        let mut parts = head.uri.query().unwrap_or("").split('&');
        parts.any(|part| LINKS.contains(&part))
    };
    let api = found.map(|(.., api)| *api);
    Some(Asked::Query(api.or_else(|| is_link().then_some(Api::Sns))?))
}

fn target(headers: &HeaderMap) -> Option<&str> {
    headers
        .get("x-amz-target")?
        .to_str()
        .ok()?
        .strip_prefix(SQS_TARGET)
}

/// The parts of the credential scope of the signature: key, day, region, service.
fn scope(head: &Parts) -> impl Iterator<Item = &str> {
    let header = head.headers.get(AUTHORIZATION);
    let header = header.and_then(|it| it.to_str().ok()).unwrap_or("");
    let credential = header
        .split_once("Credential=")
        .map_or("", |(_, rest)| rest);
    let credential = credential.split([',', ' ']).next().unwrap_or("");
    credential.split('/')
}

/// The service that a request was signed for.
fn service(head: &Parts) -> Option<&str> {
    scope(head).nth(3)
}

/// The region that a request was signed for.
pub(crate) fn region(head: &Parts) -> Option<&str> {
    scope(head).nth(2).filter(|region| !region.is_empty())
}

/// Account and name of a path that ends as the URLs of queues do: `/000000000000/orders`.
pub(crate) fn queue_of_path(path: &str) -> Option<(&str, &str)> {
    let (rest, name) = path.strip_suffix('/').unwrap_or(path).rsplit_once('/')?;
    let account = rest.rsplit('/').next()?;
    let is_account = account.len() == 12 && account.bytes().all(|it| it.is_ascii_digit());
    (is_account && !name.is_empty()).then_some((account, name))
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
    fn requests_of_aws_are_told_apart_from_all_others() {
        let json = [("x-amz-target", "AmazonSQS.SendMessage")];
        let form = [(
            "content-type",
            "application/x-www-form-urlencoded; charset=utf-8",
        )];
        for (method, target, headers) in [
            ("POST", "/", &json[..]),
            ("POST", "/000000000000/orders", &json),
            ("POST", "/", &form),
            ("POST", "/000000000000/orders", &form),
            ("POST", "/queue/orders", &form),
            ("GET", "/000000000000/orders", &[]),
            ("POST", "/?Action=ListQueues", &[]),
            ("GET", "/?Action=ListQueues&Version=2012-11-05", &[]),
            ("GET", "/?Version=2012-11-05&Action=ListQueues", &[]),
        ] {
            assert!(may_be(&head(method, target, headers)), "{method} {target}");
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
            assert!(!may_be(&head(method, target, headers)), "{method} {target}");
        }
    }

    #[test]
    fn the_service_follows_from_version_or_scope() {
        let signed = "AWS4-HMAC-SHA256 Credential=AKID/20300131/eu-west-1/sqs/aws4_request, \
                      SignedHeaders=host, Signature=0";
        let signed = head("POST", "/", &[("authorization", signed)]);
        let plain = head("POST", "/", &[]);
        assert_eq!(
            asked(&plain, Some("2012-11-05")),
            Some(Asked::Query(Api::Sqs))
        );
        assert_eq!(
            asked(&signed, Some("2011-06-15")),
            Some(Asked::Query(Api::Sts))
        );
        assert_eq!(asked(&signed, None), Some(Asked::Query(Api::Sqs)));
        assert_eq!(
            (asked(&plain, None), asked(&signed, Some("x"))),
            (None, None)
        );
        assert_eq!((region(&signed), region(&plain)), (Some("eu-west-1"), None));
        let link = head("GET", "/?Action=ConfirmSubscription&Token=1", &[]);
        assert_eq!(asked(&link, None), Some(Asked::Query(Api::Sns)));
    }

    #[test]
    fn urls_of_queues_end_with_account_and_name() {
        let found = queue_of_path("https://sqs.us-east-1.amazonaws.com/123456789012/orders.fifo");
        assert_eq!(found, Some(("123456789012", "orders.fifo")));
        for other in ["orders", "/orders", "/1/orders", "/123456789012/", "/a/b/c"] {
            assert_eq!(queue_of_path(other), None, "{other}");
        }
    }
}

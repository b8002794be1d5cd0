//! Who asks: whoever has signed the request.

use http::HeaderMap;
use http::header::AUTHORIZATION;
use millrace_gateway::AdapterRequest;
use millrace_service::{Principal, Service, ServiceError, Who};
use millrace_trust::sigv4::{Request, Wrong};
use millrace_trust::{qcloud, tc3};

use super::fault::{Fault, Kind};
use super::parameters::Parameters;

/// How far the clock of a client may be off, in seconds.
const CLOCK_OFF_SECONDS_MAX: u64 = 5 * 60;

/// What the ids of access keys begin with.
const SECRET_ID: &str = "AKID";

/// Finds out who sends a request with these parameters and this body.
///
/// # Errors
/// 10030, 10450, or what keeps the node from telling.
pub(super) async fn principal(
    visit: &mut AdapterRequest,
    parameters: &Parameters,
    body: &[u8],
) -> Result<Principal, Fault> {
    let who =
        if let Some(read) = tc3::Authorization::read(text(&visit.head.headers, "authorization")) {
            new_signer(visit, read, body).await
        } else if let Some(key) = parameters.text("SecretId") {
            old_signer(visit, key, parameters).await
        } else {
            return Ok(visit.principal(body).await?);
        };
    let who = match who {
        // SDKs sign always, with whatever key they have.
        Err(_) if visit.is_open() => Who::Anybody,
        who => who?,
    };
    Ok(visit.recognized(who)?)
}

/// Verifies a TC3 signature, which covers headers and body, and returns the signer.
async fn new_signer(
    visit: &AdapterRequest,
    read: Result<tc3::Authorization<'_>, Wrong>,
    body: &[u8],
) -> Result<Who, Fault> {
    let (head, service) = (&visit.head, visit.service());
    let authorization = read.map_err(denied)?;
    check_time(service, text(&head.headers, "x-tc-timestamp"))?;
    let signer = service.auth().signer(authorization.key).await?;
    let names = ["content-type", "host", "x-tc-action", "x-tc-timestamp"];
    let mut headers = names.map(|name| (name, text(&head.headers, name)));
    // The SDK for Node.js sends the port, and signs the host without it.
    let hosts = visit.hosts().chain(visit.hosts_without_port());
    verify_any(hosts, |host| {
        headers[1].1 = host;
        let request = Request {
            method: head.method.as_str(),
            path: head.uri.path(),
            query: head.uri.query().unwrap_or(""),
            headers: &headers,
            body,
        };
        authorization.verify(&signer.secret, request)
    })?;
    Ok(signer.who)
}

/// Verifies a signature of the older kind, which covers the parameters, and returns the signer.
async fn old_signer(
    visit: &AdapterRequest,
    key: &str,
    parameters: &Parameters,
) -> Result<Who, Fault> {
    let (head, service) = (&visit.head, visit.service());
    if !key.starts_with(SECRET_ID) {
        let advice = "create a SecretId and SecretKey with `millrace key create USER --access-key`";
        return Err(Fault::new(&Kind::SECRET_ID, advice));
    }
    check_time(service, parameters.text("Timestamp").unwrap_or_default())?;
    let signer = service.auth().signer(key).await?;
    verify_any(visit.hosts(), |host| {
        let request = qcloud::Request {
            method: head.method.as_str(),
            host,
            path: head.uri.path(),
            parameters: parameters.sent(),
        };
        request.verify(&signer.secret)
    })?;
    Ok(signer.who)
}

/// A header, or nothing.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.unwrap_or_default()
}

/// Succeeds if the signature is valid for one of the hosts.
fn verify_any<'a>(
    hosts: impl Iterator<Item = &'a str>,
    verify: impl FnMut(&'a str) -> Result<(), Wrong>,
) -> Result<(), ServiceError> {
    let mut results = hosts.map(verify);
    let decided = results.find(|result| *result != Err(Wrong::Mismatch));
    decided.unwrap_or(Err(Wrong::Mismatch)).map_err(denied)
}

fn check_time(service: &Service, signed_at: &str) -> Result<(), ServiceError> {
    let now = service.context().clock().now().0 / 1_000;
    let signed_at = signed_at.parse::<u64>().ok();
    if signed_at.is_some_and(|it| now.abs_diff(it) <= CLOCK_OFF_SECONDS_MAX) {
        return Ok(());
    }
    let detail = format!(
        "Timestamp must be the current Unix time in seconds ({now} on the broker): check the \
         client's clock"
    );
    Err(ServiceError::problem(
        "timestamp",
        "request_expired",
        detail,
    ))
}

fn denied(wrong: Wrong) -> ServiceError {
    let detail = match wrong {
        Wrong::Incomplete(why) => why,
        Wrong::Mismatch => {
            "the request was not signed with the SecretKey of its SecretId, or was signed for a \
             different host"
        }
    };
    ServiceError::problem(AUTHORIZATION.as_str(), "invalid_credentials", detail)
}

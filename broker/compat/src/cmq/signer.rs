//! Authenticates CMQ requests by their signatures.

use http::HeaderMap;
use http::header::AUTHORIZATION;
use millrace_gateway::AdapterRequest;
use millrace_service::{Principal, PrincipalId, Service, ServiceError};
use millrace_trust::sigv4::{Request, Wrong};
use millrace_trust::{qcloud, tc3};

use super::fault::{Fault, Kind};
use super::parameters::Parameters;

/// The largest accepted difference between the client's clock and the broker's.
const CLOCK_SKEW_SECONDS_MAX: u64 = 5 * 60;

/// The prefix of access key ids.
const SECRET_ID_PREFIX: &str = "AKID";

/// Authenticates a request by its TC3 or version 2 signature, or else by the gateway's usual
/// methods.
pub(super) async fn principal(
    request: &mut AdapterRequest,
    parameters: &Parameters,
    body: &[u8],
) -> Result<Principal, Fault> {
    let header = header_text(&request.head.headers, "authorization");
    let who = if let Some(authorization) = tc3::Authorization::read(header) {
        verify_tc3(request, authorization, body).await
    } else if let Some(key) = parameters.text("SecretId") {
        verify_v2(request, key, parameters).await
    } else {
        return Ok(request.principal(body).await?);
    };
    let who = match who {
        // SDKs always sign, so a broker without authentication must accept any key.
        Err(_) if request.is_open() => PrincipalId::Anybody,
        who => who?,
    };
    Ok(request.enter_as(who)?)
}

/// Verifies a TC3 signature, which covers headers and body, and returns the signer.
async fn verify_tc3(
    request: &AdapterRequest,
    authorization: Result<tc3::Authorization<'_>, Wrong>,
    body: &[u8],
) -> Result<PrincipalId, Fault> {
    let head = &request.head;
    let service = request.service();
    let authorization = authorization.map_err(invalid_credentials)?;
    check_time(service, header_text(&head.headers, "x-tc-timestamp"))?;
    let signer = service.auth().signer(authorization.key).await?;

    let header = |name| (name, header_text(&head.headers, name));
    // The SDK for Node.js sends the port, and signs the host without it.
    let hosts = request.hosts().chain(request.hosts_without_port());
    let [content_type, action, timestamp] =
        ["content-type", "x-tc-action", "x-tc-timestamp"].map(header);
    verify_any(hosts, |host| {
        let signed = Request {
            method: head.method.as_str(),
            path: head.uri.path(),
            query: head.uri.query().unwrap_or(""),
            headers: &[content_type, ("host", host), action, timestamp],
            body,
        };
        authorization.verify(&signer.secret, signed)
    })?;
    Ok(signer.who)
}

/// Verifies a version 2 signature, which covers the parameters, and returns the signer.
async fn verify_v2(
    request: &AdapterRequest,
    key: &str,
    parameters: &Parameters,
) -> Result<PrincipalId, Fault> {
    let head = &request.head;
    let service = request.service();
    if !key.starts_with(SECRET_ID_PREFIX) {
        let advice = "create a SecretId and SecretKey with `millrace key create USER --access-key`";
        return Err(Fault::new(&Kind::SECRET_ID, advice));
    }
    check_time(service, parameters.text("Timestamp").unwrap_or_default())?;
    let signer = service.auth().signer(key).await?;

    verify_any(request.hosts(), |host| {
        let signed = qcloud::Request {
            method: head.method.as_str(),
            host,
            path: head.uri.path(),
            parameters: parameters.raw(),
        };
        signed.verify(&signer.secret)
    })?;
    Ok(signer.who)
}

/// Returns a header's value, or `""` if it is missing.
fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.unwrap_or_default()
}

/// Succeeds if the signature is valid for one of the hosts.
fn verify_any<'a>(
    hosts: impl Iterator<Item = &'a str>,
    verify: impl Fn(&'a str) -> Result<(), Wrong>,
) -> Result<(), ServiceError> {
    for host in hosts {
        match verify(host) {
            Err(Wrong::Mismatch) => {}
            result => return result.map_err(invalid_credentials),
        }
    }
    Err(invalid_credentials(Wrong::Mismatch))
}

fn check_time(service: &Service, signed_at: &str) -> Result<(), ServiceError> {
    let now = service.context().clock().now().0 / 1_000;
    let signed_at = signed_at.parse::<u64>().ok();
    if signed_at.is_some_and(|signed_at| now.abs_diff(signed_at) <= CLOCK_SKEW_SECONDS_MAX) {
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

fn invalid_credentials(failure: Wrong) -> ServiceError {
    let detail = match failure {
        Wrong::Incomplete(why) => why,
        Wrong::Mismatch => {
            "the request was not signed with the SecretKey of its SecretId, or was signed for a \
             different host"
        }
    };
    ServiceError::problem(AUTHORIZATION.as_str(), "invalid_credentials", detail)
}

//! Requests that are signed with an access key, as AWS has it (Signature Version 4).

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST};
use http::request::Parts;
use millrace_model::{Timestamp, limit};
use millrace_service::{Principal, Service, ServiceError, Signer, Who};
use millrace_trust::sigv4::{self, Authorization, Wrong};

use crate::http::body::{self, Reading, is_small};
use crate::http::call::Call;
use crate::http::host;
use crate::http::shape::Takes;
use crate::http::state::GatewayState;
use crate::problem::Failure;

/// How far the clock of a client may be off, in milliseconds: as with AWS.
const CLOCK_OFF_MS_MAX: u64 = 15 * 60 * 1_000;

/// Finds the key that a request says it is signed with. Nothing of the body is needed for that.
///
/// # Errors
/// `invalid_credentials`, `request_expired`, `secrets_missing`, or what keeps the node from
/// telling.
pub(crate) async fn find_signer(service: &Service, head: &Parts) -> Result<Signer, ServiceError> {
    let authorization = authorization(head)?;
    let signed_at = authorization.signed_at(date(head)).map_err(denied)?;
    check_time(service, &signed_at)?;
    service.auth().signer(authorization.key).await
}

/// Checks that this key has signed a request with this body.
///
/// # Errors
/// `invalid_credentials`.
pub(crate) fn verify(
    gateway: &GatewayState,
    signer: &Signer,
    head: &Parts,
    body: &[u8],
) -> Result<Who, ServiceError> {
    let (authorization, known) = (authorization(head)?, gateway.day_keys());
    let mut headers = headers(head);
    let mut verified = authorization.verify(&signer.secret, request(head, &headers, body), known);
    if verified == Err(Wrong::Mismatch)
        && let Some(public) = host::replaced(gateway.config(), head)
    {
        headers.retain(|(name, _)| *name != "host");
        headers.push(("host", public));
        verified = authorization.verify(&signer.secret, request(head, &headers, body), known);
    }
    verified.map(|()| signer.who).map_err(denied)
}

fn authorization(head: &Parts) -> Result<Authorization<'_>, ServiceError> {
    let header = head.headers.get(AUTHORIZATION);
    let header = header.and_then(|it| it.to_str().ok()).unwrap_or_default();
    let incomplete = Wrong::Incomplete("the Authorization header is not a valid AWS signature");
    let read = Authorization::read(header);
    read.unwrap_or(Err(incomplete)).map_err(denied)
}

fn request<'a>(
    head: &'a Parts,
    headers: &'a [(&'a str, &'a str)],
    body: &'a [u8],
) -> sigv4::Request<'a> {
    sigv4::Request {
        method: head.method.as_str(),
        path: head.uri.path(),
        query: head.uri.query().unwrap_or(""),
        headers,
        body,
    }
}

/// When the request was signed, as its client says. A time that is given twice is none.
fn date(head: &Parts) -> &str {
    let mut dates = head.headers.get_all("x-amz-date").iter();
    let date = dates.next().filter(|_| dates.next().is_none());
    date.and_then(|it| it.to_str().ok()).unwrap_or_default()
}

/// All headers as text. HTTP/2 has the host in the target.
fn headers(head: &Parts) -> Vec<(&str, &str)> {
    let mut headers = Vec::with_capacity(head.headers.len() + 1);
    for (name, value) in &head.headers {
        headers.extend(value.to_str().ok().map(|value| (name.as_str(), value)));
    }
    if let (None, Some(authority)) = (head.headers.get(HOST), head.uri.authority()) {
        headers.push((HOST.as_str(), authority.as_str()));
    }
    headers
}

fn check_time(service: &Service, signed_at: &str) -> Result<(), ServiceError> {
    let incomplete = || denied(Wrong::Incomplete("X-Amz-Date is not a valid time"));
    let signed_at = Timestamp::read(signed_at).ok_or_else(incomplete)?;
    if service.context().clock().now().0.abs_diff(signed_at.0) <= CLOCK_OFF_MS_MAX {
        return Ok(());
    }
    let detail = "the request was signed more than 15 minutes ago, or the clock of the client is \
                  wrong";
    Err(ServiceError::problem(
        "x-amz-date",
        "request_expired",
        detail,
    ))
}

fn denied(wrong: Wrong) -> ServiceError {
    let detail = match wrong {
        Wrong::Incomplete(why) => why,
        Wrong::Mismatch => {
            "the request is not signed with a valid access key, or the key has expired"
        }
    };
    ServiceError::problem(AUTHORIZATION.as_str(), "invalid_credentials", detail)
}

impl Call {
    /// Finds out who has signed the request. Reads the body, and puts it back for the handler.
    /// Components have their own memory budget, so a client that knows only a key's id takes little
    /// from the budget for events.
    ///
    /// # Errors
    /// As [`find_signer`], or what is wrong with the body.
    pub(crate) async fn signer(&mut self, takes: Takes) -> Result<Who, ServiceError> {
        let signer = find_signer(self.service(), &self.head).await?;
        if !is_small(&self.head.headers) {
            let account = self.service().auth().home(Principal::new(signer.who, None));
            self.permit = match takes {
                Takes::Component => self.service().context().admit_component(account)?,
                _ => self.service().context().admit(account)?,
            };
        }
        let body = self.encoded_body(takes).await;
        let body = body.map_err(Failure::into_denied)?;
        let who = verify(&self.gateway, &signer, &self.head, &body);
        self.unread.refill(body);
        who
    }

    async fn encoded_body(&mut self, takes: Takes) -> Result<Bytes, Failure> {
        let mut reading = Reading {
            headers: &self.head.headers,
            permit: &mut self.permit,
            time: self.gateway.config().body_read_max,
            limit: match takes {
                Takes::Component => limit::COMPONENT_BYTES_MAX,
                _ => self.gateway.config().request_bytes_max,
            },
            code: "body_too_large",
        };
        body::read_encoded(&self.unread, &mut reading).await
    }
}

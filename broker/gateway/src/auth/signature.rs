//! Authenticates requests that are signed with an access key (AWS Signature Version 4).

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST};
use http::request::Parts;
use millrace_model::{Timestamp, limit};
use millrace_service::{Principal, PrincipalId, Service, ServiceError, Signer};
use millrace_trust::sigv4::{self, Authorization, Wrong};

use crate::http::body::{self, ReadOptions, has_small_body};
use crate::http::call::Call;
use crate::http::host;
use crate::http::shape::BodyKind;
use crate::http::state::GatewayState;
use crate::problem::Failure;

/// The maximum skew of a client's clock, in milliseconds. AWS allows the same.
const CLOCK_SKEW_MS_MAX: u64 = 15 * 60 * 1_000;

/// Looks up the access key that the request names. This does not verify the signature, so it does
/// not need the body.
///
/// # Errors
/// `invalid_credentials`, `request_expired`, `secrets_missing`, or an availability error.
pub(crate) async fn find_signer(service: &Service, head: &Parts) -> Result<Signer, ServiceError> {
    let authorization = authorization(head)?;
    let signed_at = authorization
        .signed_at(date(head))
        .map_err(invalid_credentials)?;
    check_time(service, &signed_at)?;
    service.auth().signer(authorization.key).await
}

/// Verifies the signature over the head and `body`, and returns the identity ([`PrincipalId`]) of
/// the key's owner.
///
/// # Errors
/// `invalid_credentials`.
pub(crate) fn verify(
    gateway: &GatewayState,
    signer: &Signer,
    head: &Parts,
    body: &[u8],
) -> Result<PrincipalId, ServiceError> {
    let authorization = authorization(head)?;
    let key_cache = gateway.day_keys();
    let mut headers = headers(head);
    let mut verified =
        authorization.verify(&signer.secret, request(head, &headers, body), key_cache);
    // A proxy may have replaced the `Host` header that the client signed. Try again with the
    // broker's public host.
    if verified == Err(Wrong::Mismatch)
        && let Some(public_host) = host::public_if_different(gateway.config(), head)
    {
        headers.retain(|(name, _)| *name != "host");
        headers.push(("host", public_host));
        verified = authorization.verify(&signer.secret, request(head, &headers, body), key_cache);
    }
    verified.map(|()| signer.who).map_err(invalid_credentials)
}

fn authorization(head: &Parts) -> Result<Authorization<'_>, ServiceError> {
    let header = head.headers.get(AUTHORIZATION);
    let header = header
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    let incomplete = Wrong::Incomplete("the Authorization header is not a valid AWS signature");
    let parsed = Authorization::read(header).unwrap_or(Err(incomplete));
    parsed.map_err(invalid_credentials)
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

/// Returns `X-Amz-Date`, or an empty string if the header is missing or repeated.
fn date(head: &Parts) -> &str {
    let mut dates = head.headers.get_all("x-amz-date").iter();
    match (dates.next(), dates.next()) {
        (Some(date), None) => date.to_str().unwrap_or_default(),
        _ => "",
    }
}

/// Returns the headers as text. For HTTP/2, adds the URI's authority as `Host`.
fn headers(head: &Parts) -> Vec<(&str, &str)> {
    let mut headers = Vec::with_capacity(head.headers.len() + 1);
    for (name, value) in &head.headers {
        if let Ok(value) = value.to_str() {
            headers.push((name.as_str(), value));
        }
    }
    if let (None, Some(authority)) = (head.headers.get(HOST), head.uri.authority()) {
        headers.push((HOST.as_str(), authority.as_str()));
    }
    headers
}

fn check_time(service: &Service, signed_at: &str) -> Result<(), ServiceError> {
    let incomplete = || invalid_credentials(Wrong::Incomplete("X-Amz-Date is not a valid time"));
    let signed_at = Timestamp::read(signed_at).ok_or_else(incomplete)?;
    if service.context().clock().now().0.abs_diff(signed_at.0) <= CLOCK_SKEW_MS_MAX {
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

/// Converts a signature error ([`Wrong`]) to the error for the client.
fn invalid_credentials(error: Wrong) -> ServiceError {
    let detail = match error {
        Wrong::Incomplete(why) => why,
        Wrong::Mismatch => {
            "the request is not signed with a valid access key, or the key has expired"
        }
    };
    ServiceError::problem(AUTHORIZATION.as_str(), "invalid_credentials", detail)
}

impl Call {
    /// Verifies the request's signature. Reads the body, and puts it back for the handler.
    ///
    /// A component upload is charged to the separate budget for components, so that a client that
    /// knows only a key's id cannot exhaust the budget for events.
    ///
    /// # Errors
    /// Those of [`find_signer`], and those of reading the body.
    pub(crate) async fn verify_signature(
        &mut self,
        body_kind: BodyKind,
    ) -> Result<PrincipalId, ServiceError> {
        let signer = find_signer(self.service(), &self.head).await?;
        if !has_small_body(&self.head.headers) {
            // `home` is the account that the key's owner belongs to.
            let account = self.service().auth().home(Principal::new(signer.who, None));
            self.permit = match body_kind {
                BodyKind::Component | BodyKind::Rows => {
                    self.service().context().admit_component(account)?
                }
                _ => self.service().context().admit(account)?,
            };
        }
        let body = self.encoded_body(body_kind).await;
        let body = body.map_err(Failure::into_service_error)?;
        let who = verify(&self.gateway, &signer, &self.head, &body);
        self.pending_body.refill(body);
        who
    }

    async fn encoded_body(&mut self, body_kind: BodyKind) -> Result<Bytes, Failure> {
        let mut read_options = ReadOptions {
            headers: &self.head.headers,
            permit: &mut self.permit,
            timeout: self.gateway.config().body_read_max,
            limit: match body_kind {
                BodyKind::Component => limit::COMPONENT_BYTES_MAX,
                BodyKind::Rows => limit::LOOKUP_BYTES_MAX,
                _ => self.gateway.config().request_bytes_max,
            },
            code: "body_too_large",
        };
        body::read_encoded(&self.pending_body, &mut read_options).await
    }
}

//! Identifies the caller by the token of the request or the certificate of the connection.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use millrace_service::{LoginId, PrincipalId};
use millrace_trust::sigv4;

use crate::auth::cookie;
use crate::http::exchange::Client;
use crate::http::state::GatewayState;
use crate::problem::Failure;

/// The routes that need no authentication: health checks and descriptions of the API.
const PUBLIC_PATHS: [&str; 4] = ["/", "/livez", "/readyz", "/openapi.json"];

/// The result of authenticating a request from the node's cache.
pub(crate) enum Caller {
    Known(PrincipalId),
    /// The credential must still be verified. For example, another node may just have created the
    /// key.
    Unverified(Credential),
}

/// The credential of a request.
pub(crate) enum Credential {
    Token(Box<[u8]>),
    /// The certificate of the connection.
    Certificate(LoginId),
    /// The signature of the request. The body must be read to check it.
    Signature,
}

/// Refuses a request with two `Authorization` headers, because a proxy may have checked the other.
///
/// # Errors
/// 400 `invalid_header`.
pub(crate) fn check_once(headers: &HeaderMap) -> Result<(), Failure> {
    if headers.get_all(AUTHORIZATION).iter().nth(1).is_none() {
        return Ok(());
    }
    let detail = "a request may have only one Authorization header";
    Err(Failure::new("invalid_header", detail).at(AUTHORIZATION.as_str()))
}

/// Whether a request claims to have an AWS signature.
pub(crate) fn is_signed(head: &Parts) -> bool {
    let header = head.headers.get(AUTHORIZATION);
    header.is_some_and(|value| value.as_bytes().starts_with(sigv4::SCHEME.as_bytes()))
}

/// Whether the native route of this path is public. Other protocols have requests at the same
/// paths, which are not open.
pub(crate) fn is_public_path(path: &str) -> bool {
    path.starts_with("/console") || path.starts_with("/docs") || PUBLIC_PATHS.contains(&path)
}

/// Identifies the caller. A request that `is_open` needs no credential.
///
/// # Errors
/// 401 `unauthenticated`.
pub(crate) fn caller(
    gateway: &GatewayState,
    client: &Client,
    head: &Parts,
    is_open: bool,
) -> Result<Caller, Failure> {
    if is_open {
        return Ok(Caller::Known(PrincipalId::Anybody));
    }
    if is_signed(head) {
        return Ok(Caller::Unverified(Credential::Signature));
    }

    let tokens = &gateway.config().tokens;
    let token = from_headers(head).or_else(|| cookie::token(gateway, head).map(Cow::Owned));
    let Some(token) = token else {
        // Without a token, a client certificate identifies the caller.
        if let Some(login) = &client.login {
            let who = gateway.service().auth().known_login(login.id());
            let unverified = || Caller::Unverified(Credential::Certificate(login.id()));
            return Ok(who.map_or_else(unverified, Caller::Known));
        }
        if tokens.is_some() {
            return Err(unauthenticated());
        }
        gateway.metrics().count_anonymous();
        return Ok(Caller::Known(PrincipalId::Anybody));
    };

    // The token is an operator's, an identity provider's, or a user's.
    if let Some(number) = tokens.as_ref().and_then(|tokens| tokens.find(&token)) {
        return Ok(Caller::Known(PrincipalId::Operator(number)));
    }

    if let Some(providers) = &gateway.config().providers {
        if let Some(login) = providers.cached_login(&token)
            && let Some(who) = gateway.service().auth().known_login(login)
        {
            return Ok(Caller::Known(who));
        }
        if providers.is_issuer_of(&token) {
            return Ok(Caller::Unverified(Credential::Token(token.into())));
        }
    }

    if tokens.is_none() && !millrace_service::Auth::is_token(&token) {
        // Authentication is off here. The token may be an operator's token for other nodes.
        return Ok(Caller::Known(PrincipalId::Anybody));
    }
    Ok(match gateway.service().auth().known(&token) {
        Some(who) => Caller::Known(who),
        None => Caller::Unverified(Credential::Token(token.into())),
    })
}

fn unauthenticated() -> Failure {
    let detail = "authentication required: send `Authorization: Bearer TOKEN`; for commands, run \
                  `millrace login` or set MILLRACE_TOKEN";
    challenged(Failure::new("unauthenticated", detail).at(AUTHORIZATION.as_str()))
}

/// Adds `WWW-Authenticate` to a 401 failure, so that clients prompt for a password.
pub fn challenged(failure: Failure) -> Failure {
    failure.with(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer, Basic"))
}

/// Returns the token in the request's `Authorization` header.
pub fn from_headers(head: &Parts) -> Option<Cow<'_, [u8]>> {
    parse_authorization(head.headers.get(AUTHORIZATION)?)
}

/// Extracts the token of `Bearer TOKEN`, or the password of `Basic` with any user name. Azure SDKs
/// send `SharedAccessKey TOKEN`.
fn parse_authorization(value: &HeaderValue) -> Option<Cow<'_, [u8]>> {
    let (scheme, rest) = value.to_str().ok()?.split_once(' ')?;
    let rest = rest.trim();
    let schemes = ["bearer", "sharedaccesskey"];
    if schemes.iter().any(|name| scheme.eq_ignore_ascii_case(name)) {
        return Some(rest.as_bytes().into());
    }

    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = STANDARD.decode(rest).ok()?;
    let colon = pair.iter().position(|byte| *byte == b':')?;
    Some(pair[colon + 1..].to_vec().into())
}

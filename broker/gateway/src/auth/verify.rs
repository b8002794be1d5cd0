//! Verifies credentials that the node has not cached, and throttles guessing.

use std::time::Duration;

use millrace_service::{PrincipalId, ServiceError};
use tokio::time::timeout;

use crate::auth::token::{self, Credential};
use crate::http::body::{DISCARD_TIMEOUT, PendingBody};
use crate::http::call::Call;
use crate::http::exchange::Client;
use crate::http::preauth::BODY_PAUSE;
use crate::http::shape::BodyKind;
use crate::http::state::GatewayState;
use crate::problem::Failure;

/// The delay of each attempt from a network that has sent too many invalid credentials.
const PENALTY: Duration = Duration::from_secs(1);

/// Lifts the limits for unauthenticated clients from the connection, unless `who` is anonymous.
pub(crate) fn mark_authenticated(client: &Client, who: PrincipalId) {
    if let Some(preauth) = client.preauth()
        && who != PrincipalId::Anybody
    {
        preauth.mark_authenticated();
    }
}

/// Verifies a credential that is not in the node's cache.
///
/// # Errors
/// 401 `invalid_credentials`, 429 `too_many_wrong_tokens` or `overloaded`, or an availability
/// error.
pub(crate) async fn authenticate(
    call: &mut Call,
    body_kind: BodyKind,
    credential: &Credential,
) -> Result<PrincipalId, Failure> {
    let result = match credential {
        Credential::Token(token) => verify_token(call, token).await,
        Credential::Certificate(login) => {
            with_challenge(call.service().auth().confirm_login(*login).await)
        }
        Credential::Signature => verify_signature(call, body_kind).await,
    };
    if let Ok(who) = &result {
        mark_authenticated(call.exchange.client(), *who);
    }
    result
}

/// Verifies a token, and counts a failure against the client's network.
async fn verify_token(call: &Call, token: &[u8]) -> Result<PrincipalId, Failure> {
    let gateway = call.gateway.clone();
    let Some((limits, address)) = gateway.preauth_limits().zip(call.principal.from) else {
        return token_owner(&gateway, token).await;
    };
    // A valid token is never delayed, even if others at the same address send invalid ones.
    let is_throttled = limits.is_throttled(address) && call.service().auth().owner(token).is_none();
    if is_throttled {
        // Each delayed request holds its head in memory, so their number is limited.
        let _slot = limits
            .try_penalty_slot()
            .ok_or_else(too_many_wrong_tokens)?;
        wait_penalty(call.exchange.client()).await;
    }
    let _verification = limits.try_verification_slot().ok_or_else(overloaded)?;
    match token_owner(&gateway, token).await {
        Err(failure) if failure.code() == "invalid_credentials" => {
            limits.count_failure(address);
            Err(if is_throttled {
                too_many_wrong_tokens()
            } else {
                failure
            })
        }
        result => result,
    }
}

/// Sleeps for [`PENALTY`]. Concurrent requests on one unauthenticated connection sleep in turn.
async fn wait_penalty(client: &Client) {
    match client.preauth() {
        Some(preauth) => preauth.pause(PENALTY).await,
        None => tokio::time::sleep(PENALTY).await,
    }
}

/// Verifies a signature, and counts a failure against the client's network.
async fn verify_signature(call: &mut Call, body_kind: BodyKind) -> Result<PrincipalId, Failure> {
    let result = with_challenge(call.verify_signature(body_kind).await);
    let gateway = call.gateway.clone();
    if let Some((limits, address)) = gateway.preauth_limits().zip(call.principal.from)
        && let Err(failure) = &result
        && failure.code() == "invalid_credentials"
    {
        if limits.is_throttled(address) {
            let _slot = limits
                .try_penalty_slot()
                .ok_or_else(too_many_wrong_tokens)?;
            wait_penalty(call.exchange.client()).await;
        }
        limits.count_failure(address);
    }
    result
}

/// Discards the unread body of a request. Returns whether the connection can be reused. The bodies
/// of unauthenticated clients are throttled, so that they cannot slow down other clients.
pub(crate) async fn discard(
    gateway: &GatewayState,
    client: &Client,
    pending_body: &PendingBody,
) -> bool {
    let limits = match gateway.preauth_limits() {
        Some(limits) if client.preauth().is_some() && !pending_body.is_read() => limits,
        _ => return pending_body.discard(Duration::ZERO).await,
    };
    let drain = async {
        let _turn = limits.drain_slot().await;
        pending_body.discard(BODY_PAUSE).await
    };
    Box::pin(timeout(DISCARD_TIMEOUT, drain)).await == Ok(true)
}

/// Counts invalid credentials of a webhook or another protocol against the client's network. If the
/// network is throttled, delays the response.
pub(crate) async fn record_failure(gateway: &GatewayState, client: &Client) {
    let Some((limits, address)) = gateway.preauth_limits().zip(client.address) else {
        return;
    };
    if limits.is_throttled(address)
        && let Some(_slot) = limits.try_penalty_slot()
    {
        wait_penalty(client).await;
    }
    limits.count_failure(address);
}

/// Returns the owner of a user's token, or of a token that an identity provider has signed.
///
/// # Errors
/// 401 `invalid_credentials`, 503 `provider_unavailable`, or an availability error.
pub(crate) async fn token_owner(
    gateway: &GatewayState,
    token: &[u8],
) -> Result<PrincipalId, Failure> {
    let service = gateway.service();
    if let Some(providers) = &gateway.config().providers
        && providers.is_issuer_of(token)
    {
        let login = providers.log_in(service, token).await;
        let login = login.map_err(challenged)?;
        return with_challenge(service.auth().confirm_login(login).await);
    }
    with_challenge(service.auth().authenticate(token).await)
}

fn with_challenge(who: Result<PrincipalId, ServiceError>) -> Result<PrincipalId, Failure> {
    who.map_err(|error| challenged(error.into()))
}

fn challenged(failure: Failure) -> Failure {
    match failure.code() {
        "invalid_credentials" => token::challenged(failure),
        _ => failure,
    }
}

fn overloaded() -> Failure {
    let detail = "too many new tokens are being verified on this node: retry shortly";
    Failure::new("overloaded", detail)
}

fn too_many_wrong_tokens() -> Failure {
    let detail = "unknown token, and too many invalid tokens came from this address: retry in a \
                  minute";
    Failure::new("too_many_wrong_tokens", detail)
}

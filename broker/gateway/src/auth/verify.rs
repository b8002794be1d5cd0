//! Verifies credentials that the node has not cached, and throttles guessing.

use std::time::Duration;

use millrace_service::{ServiceError, Who};
use tokio::time::timeout;

use crate::auth::token::{self, Proof};
use crate::http::body::{DISCARDING_MAX, Unread};
use crate::http::call::Call;
use crate::http::exchange::Client;
use crate::http::preauth::BODY_PAUSE;
use crate::http::shape::Takes;
use crate::http::state::GatewayState;
use crate::problem::Failure;

/// How long whoever guesses too much waits for each refusal.
const PENALTY: Duration = Duration::from_secs(1);

/// Notes that a client has shown who it is, if it has.
pub(crate) fn recognize(client: &Client, who: Who) {
    if let Some(preauth) = client.preauth().filter(|_| who != Who::Anybody) {
        preauth.recognize();
    }
}

/// Authenticates a proof that the node could not verify from its own cache.
///
/// # Errors
/// 401 `invalid_credentials`, 429 `too_many_wrong_tokens` or `overloaded`, or what keeps the node
/// from telling.
pub(crate) async fn authenticate(
    call: &mut Call,
    takes: Takes,
    proof: &Proof,
) -> Result<Who, Failure> {
    let asked = match proof {
        Proof::Token(token) => guess(call, token).await,
        Proof::Certificate(login) => answered(call.service().auth().confirm_login(*login).await),
        Proof::Signature => signer(call, takes).await,
    };
    if let Ok(who) = &asked {
        recognize(call.exchange.client(), *who);
    }
    asked
}

/// Finds out whose token this is, and counts a wrong one.
async fn guess(call: &Call, token: &[u8]) -> Result<Who, Failure> {
    let gateway = call.gateway.clone();
    let Some((preauth_limits, address)) = gateway.preauth_limits().zip(call.principal.from) else {
        return ask(&gateway, token).await;
    };
    // Whoever has a good token is let in, whatever others do at the same address.
    let guesses =
        preauth_limits.have_guessed_enough(address) && call.service().auth().owner(token).is_none();
    if guesses {
        // Each of those who wait holds the head of a request.
        let _place = preauth_limits.penalty().ok_or_else(too_many)?;
        pay(call.exchange.client()).await;
    }
    let _question = preauth_limits.question().ok_or_else(busy)?;
    let asked = ask(&gateway, token).await;
    match asked {
        Err(failure) if failure.code() == "invalid_credentials" => {
            preauth_limits.guessed(address);
            Err(if guesses { too_many() } else { failure })
        }
        asked => asked,
    }
}

/// Waits out the penalty for too many wrong guesses. Concurrent requests of one unauthenticated
/// client's connection wait one after the other.
async fn pay(client: &Client) {
    match client.preauth() {
        Some(preauth) => preauth.pause(PENALTY).await,
        None => tokio::time::sleep(PENALTY).await,
    }
}

/// Finds out who has signed a request, and counts a wrong signature as a wrong token.
async fn signer(call: &mut Call, takes: Takes) -> Result<Who, Failure> {
    let asked = answered(call.signer(takes).await);
    let gateway = call.gateway.clone();
    if let Some((preauth_limits, address)) = gateway.preauth_limits().zip(call.principal.from)
        && let Err(failure) = &asked
        && failure.code() == "invalid_credentials"
    {
        if preauth_limits.have_guessed_enough(address) {
            let _place = preauth_limits.penalty().ok_or_else(too_many)?;
            pay(call.exchange.client()).await;
        }
        preauth_limits.guessed(address);
    }
    asked
}

/// Discards the unread body of a request. Returns whether the connection can be reused. The bodies
/// of unauthenticated clients are throttled, so that they cannot slow down other clients.
pub(crate) async fn discard(gateway: &GatewayState, client: &Client, unread: &Unread) -> bool {
    let preauth_limits = gateway
        .preauth_limits()
        .filter(|_| client.preauth().is_some());
    let Some(preauth_limits) = preauth_limits.filter(|_| !unread.is_read()) else {
        return unread.discard(Duration::ZERO).await;
    };
    let read = async {
        let _turn = preauth_limits.body().await;
        unread.discard(BODY_PAUSE).await
    };
    Box::pin(timeout(DISCARDING_MAX, read))
        .await
        .unwrap_or(false)
}

/// Counts wrong credentials of another protocol as a wrong token. If there were too many, the
/// refusal waits.
pub(crate) async fn note_guess(gateway: &GatewayState, client: &Client) {
    let Some((preauth_limits, address)) = gateway.preauth_limits().zip(client.address) else {
        return;
    };
    if preauth_limits.have_guessed_enough(address)
        && let Some(_place) = preauth_limits.penalty()
    {
        pay(client).await;
    }
    preauth_limits.guessed(address);
}

/// Finds out whose token this is: that of a user, or one that an identity provider has signed.
///
/// # Errors
/// 401 `invalid_credentials`, 503 `provider_unavailable`, or what keeps the node from telling.
pub(crate) async fn ask(gateway: &GatewayState, token: &[u8]) -> Result<Who, Failure> {
    let (service, providers) = (gateway.service(), gateway.config().providers.as_ref());
    if let Some(providers) = providers.filter(|it| it.issued(token)) {
        let login = providers.log_in(service, token).await;
        let login = login.map_err(challenged)?;
        return answered(service.auth().confirm_login(login).await);
    }
    answered(service.auth().authenticate(token).await)
}

fn answered(who: Result<Who, ServiceError>) -> Result<Who, Failure> {
    who.map_err(|denied| challenged(denied.into()))
}

fn challenged(failure: Failure) -> Failure {
    match failure.code() {
        "invalid_credentials" => token::challenged(failure),
        _ => failure,
    }
}

fn busy() -> Failure {
    let detail = "too many new tokens are being verified on this node: retry shortly";
    Failure::new("overloaded", detail)
}

fn too_many() -> Failure {
    let detail = "unknown token, and too many invalid tokens came from this address: retry in a \
                  minute";
    Failure::new("too_many_wrong_tokens", detail)
}

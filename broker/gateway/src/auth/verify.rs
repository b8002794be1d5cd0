//! Authenticates strangers, and slows down those who guess credentials.

use std::time::Duration;

use millrace_service::{ServiceError, Who};
use tokio::time::timeout;

use crate::Gateway;
use crate::body::{DISCARDING_MAX, Unread};
use crate::call::Call;
use crate::exchange::Client;
use crate::problem::Failure;
use crate::shape::Takes;
use crate::strangers::BODY_PAUSE;
use crate::token::{self, Proof};

/// How long whoever guesses too much waits for each refusal.
const PENALTY: Duration = Duration::from_secs(1);

/// Notes that a client has shown who it is, if it has.
pub(crate) fn recognize(client: &Client, who: Who) {
    if let Some(stranger) = client.stranger().filter(|_| who != Who::Anybody) {
        stranger.recognize();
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
        Proof::Certificate(login) => answered(call.service().confirm_login(*login).await),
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
    let Some((strangers, address)) = gateway.strangers().zip(call.principal.from) else {
        return ask(&gateway, token).await;
    };
    // Whoever has a good token is let in, whatever others do at the same address.
    let guesses = strangers.have_guessed_enough(address) && call.service().owner(token).is_none();
    if guesses {
        // Each of those who wait holds the head of a request.
        let _place = strangers.penalty().ok_or_else(too_many)?;
        pay(call.exchange.client()).await;
    }
    let _question = strangers.question().ok_or_else(busy)?;
    let asked = ask(&gateway, token).await;
    match asked {
        Err(failure) if failure.code() == "invalid_credentials" => {
            strangers.guessed(address);
            Err(if guesses { too_many() } else { failure })
        }
        asked => asked,
    }
}

/// Waits out the penalty for too many wrong guesses. Concurrent requests of one stranger's
/// connection wait one after the other.
async fn pay(client: &Client) {
    match client.stranger() {
        Some(stranger) => stranger.pause(PENALTY).await,
        None => tokio::time::sleep(PENALTY).await,
    }
}

/// Finds out who has signed a request, and counts a wrong signature as a wrong token.
async fn signer(call: &mut Call, takes: Takes) -> Result<Who, Failure> {
    let asked = answered(call.signer(takes).await);
    let gateway = call.gateway.clone();
    if let Some((strangers, address)) = gateway.strangers().zip(call.principal.from)
        && let Err(failure) = &asked
        && failure.code() == "invalid_credentials"
    {
        if strangers.have_guessed_enough(address) {
            let _place = strangers.penalty().ok_or_else(too_many)?;
            pay(call.exchange.client()).await;
        }
        strangers.guessed(address);
    }
    asked
}

/// Discards the unread body of a request. Returns whether the connection can be reused. The bodies
/// of strangers are throttled, so that they cannot slow down other clients.
pub(crate) async fn discard(gateway: &Gateway, client: &Client, unread: &Unread) -> bool {
    let strangers = gateway.strangers().filter(|_| client.stranger().is_some());
    let Some(strangers) = strangers.filter(|_| !unread.is_read()) else {
        return unread.discard(Duration::ZERO).await;
    };
    let read = async {
        let _turn = strangers.body().await;
        unread.discard(BODY_PAUSE).await
    };
    Box::pin(timeout(DISCARDING_MAX, read))
        .await
        .unwrap_or(false)
}

/// Counts wrong credentials of another protocol as a wrong token. If there were too many, the
/// refusal waits.
pub(crate) async fn note_guess(gateway: &Gateway, client: &Client) {
    let Some((strangers, address)) = gateway.strangers().zip(client.address) else {
        return;
    };
    if strangers.have_guessed_enough(address)
        && let Some(_place) = strangers.penalty()
    {
        pay(client).await;
    }
    strangers.guessed(address);
}

/// Finds out whose token this is: that of a user, or one that an identity provider has signed.
///
/// # Errors
/// 401 `invalid_credentials`, 503 `provider_unavailable`, or what keeps the node from telling.
pub(crate) async fn ask(gateway: &Gateway, token: &[u8]) -> Result<Who, Failure> {
    let (service, providers) = (gateway.service(), gateway.config().providers.as_ref());
    if let Some(providers) = providers.filter(|it| it.issued(token)) {
        let login = providers.log_in(service, token).await;
        let login = login.map_err(challenged)?;
        return answered(service.confirm_login(login).await);
    }
    answered(service.authenticate(token).await)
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
    let detail = "too many clients show tokens that this node does not know yet: try again";
    Failure::new("overloaded", detail)
}

fn too_many() -> Failure {
    let detail = "too many wrong tokens came from this address, and this one is not known: try again in \
                  a minute";
    Failure::new("too_many_wrong_tokens", detail)
}

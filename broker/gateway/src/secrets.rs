//! Checks and encrypts the credentials of a push, link or incoming webhook before they are stored.

use millrace_model::config::link::Remote;
use millrace_model::config::push::Headers;
use millrace_model::config::push::Secret;
use millrace_model::config::webhook::{IncomingWebhook, SECRETS, WebhookSecret};
use millrace_model::{Push, limit};
use millrace_service::{Service, ServiceError};
use millrace_trust::{ClientTls, open, seal};

/// Turns the header values that a client gave into their stored form. Call it after the URL is set,
/// and before [`millrace_service::CatalogApi::put`], which reports invalid headers.
pub fn seal_push_headers(service: &Service, push: &mut Push) {
    let key = service.auth().sealing_keys().first().copied();
    push.seal_headers(|value| key.map(|key| seal(&key, value)));
}

/// Prepares a push as a client sent it: its secrets are encrypted, if the nodes share a key.
///
/// # Errors
/// `invalid_value` for a secret that claims to be encrypted already, and for an unusable `ca`.
pub fn prepare_push(service: &Service, push: &mut Push) -> Result<(), ServiceError> {
    seal_secrets(service, push.secrets.iter_mut().flatten(), "/push/secrets")?;
    check_plain(push.headers.as_ref(), "/push/headers")?;
    seal_push_headers(service, push);
    check_ca(push.ca.as_deref(), "/push/ca")
}

/// Prepares the other end of a link as [`prepare_push`] does.
///
/// # Errors
/// As [`prepare_push`].
pub fn prepare_remote(service: &Service, remote: &mut Remote) -> Result<(), ServiceError> {
    check_plain(remote.credentials.as_ref(), "/remote/credentials")?;
    let key = service.auth().sealing_keys().first().copied();
    remote.seal(|value| key.map(|key| seal(&key, value)));
    check_ca(remote.ca.as_deref(), "/remote/ca")
}

/// Prepares a topic's webhook as [`prepare_push`] does.
///
/// # Errors
/// The problems of the webhook, whose secrets cannot be checked once they are encrypted.
pub fn prepare_webhook(
    service: &Service,
    webhook: &mut IncomingWebhook,
) -> Result<(), ServiceError> {
    let mut secrets = webhook.secrets.iter().flatten();
    if secrets.any(|it| matches!(it, WebhookSecret::Sealed { .. })) {
        let detail = "each secret must be a string";
        return Err(ServiceError::problem(SECRETS, "invalid_value", detail));
    }
    let problems = webhook.problems();
    if !problems.is_empty() {
        return Err(ServiceError::Problems(problems));
    }
    if let Some(key) = service.auth().sealing_keys().first() {
        webhook.seal(key, seal);
    }
    Ok(())
}

/// The keys of a webhook's secrets that this node can read.
pub(crate) fn webhook_keys(service: &Service, webhook: &IncomingWebhook) -> Vec<Vec<u8>> {
    let keys = service.auth().sealing_keys();
    webhook.keys(|sealed| keys.iter().find_map(|key| open(key, sealed)))
}

fn check_plain(values: Option<&Headers>, pointer: &str) -> Result<(), ServiceError> {
    if !values.is_some_and(Headers::has_stored_value) {
        return Ok(());
    }
    let detail = "each value must be a string, or null to keep the stored value";
    Err(ServiceError::problem(pointer, "invalid_value", detail))
}

fn check_ca(ca: Option<&str>, pointer: &str) -> Result<(), ServiceError> {
    // The service refuses a longer one.
    if let Some(ca) = ca.filter(|it| it.len() <= limit::PUSH_CA_BYTES_MAX) {
        ClientTls::from_pem(ca)
            .map_err(|why| ServiceError::problem(pointer, "invalid_value", why))?;
    }
    Ok(())
}

/// Checks the signing secrets of a webhook, and encrypts them if the nodes share a key.
///
/// # Errors
/// `invalid_value` at `pointer`, for a secret that is malformed or claims to be encrypted already.
pub fn seal_secrets<'a>(
    service: &Service,
    secrets: impl Iterator<Item = &'a mut Secret>,
    pointer: &str,
) -> Result<(), ServiceError> {
    let keys = service.auth().sealing_keys();
    for secret in secrets {
        let key = secret.key().map_err(|_| {
            let detail = "a secret is `whsec_` and 24 to 64 random bytes in base64";
            ServiceError::problem(pointer, "invalid_value", detail)
        })?;
        if let Some(sealing) = keys.first() {
            *secret = Secret::sealed(&seal(sealing, &key));
        }
    }
    Ok(())
}

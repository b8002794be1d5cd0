//! Checks and seals the credentials of a push, link or incoming webhook before they are stored.
//!
//! To *seal* a value is to encrypt it with a *sealing key*, which the nodes share. A *signing key*
//! is the content of a secret, with which requests are signed.

use millrace_model::catalog::Topic;
use millrace_model::config::link::Remote;
use millrace_model::config::push::Headers;
use millrace_model::config::push::Secret;
use millrace_model::config::push::oauth::CLIENT_SECRET;
use millrace_model::config::webhook::{IncomingWebhook, SECRETS, WebhookSecret};
use millrace_model::{Push, limit};
use millrace_service::{Service, ServiceError};
use millrace_trust::{ClientTls, open, seal};

/// Seals the header values and client secret, if the nodes share a key. Call it after the URL is
/// set, and before [`millrace_service::CatalogApi::put`], which reports invalid headers.
pub fn seal_push_credentials(service: &Service, push: &mut Push) {
    let sealing_key = service.auth().sealing_keys().first().copied();
    push.seal_credentials(|value| sealing_key.map(|key| seal(&key, value)));
}

/// Validates the credentials of a push, and seals them if the nodes share a key.
///
/// # Errors
/// `invalid_value` for a secret that claims to be sealed already, and for an unusable `ca`.
pub fn prepare_push(service: &Service, push: &mut Push) -> Result<(), ServiceError> {
    seal_secrets(service, push.secrets.iter_mut().flatten(), "/push/secrets")?;
    check_plain(push.headers.as_ref(), "/push/headers")?;
    if let Some(oauth) = &push.oauth {
        if oauth.has_stored_secret() {
            return Err(ServiceError::problem(
                CLIENT_SECRET,
                "invalid_value",
                "must be a string",
            ));
        }
        check_ca(oauth.ca.as_deref(), "/push/oauth/ca")?;
    }

    seal_push_credentials(service, push);
    check_ca(push.ca.as_deref(), "/push/ca")
}

/// Like [`prepare_push`], for the remote end of a link.
///
/// # Errors
/// As [`prepare_push`].
pub fn prepare_remote(service: &Service, remote: &mut Remote) -> Result<(), ServiceError> {
    check_plain(remote.credentials.as_ref(), "/remote/credentials")?;
    let sealing_key = service.auth().sealing_keys().first().copied();
    remote.seal(|value| sealing_key.map(|key| seal(&key, value)));
    check_ca(remote.ca.as_deref(), "/remote/ca")
}

/// Like [`prepare_push`], for a topic's webhook.
///
/// # Errors
/// The problems of the webhook. It is validated here because sealed secrets cannot be checked.
pub fn prepare_webhook(
    service: &Service,
    stored_topic: Option<&Topic>,
    webhook: &mut IncomingWebhook,
) -> Result<(), ServiceError> {
    let mut secrets = webhook.secrets.iter().flatten();
    if secrets.any(|secret| matches!(secret, WebhookSecret::Sealed { .. })) {
        let detail = "each secret must be a string";
        return Err(ServiceError::problem(SECRETS, "invalid_value", detail));
    }
    let problems = webhook.problems();
    if !problems.is_empty() {
        return Err(ServiceError::Problems(problems));
    }

    check_placeholders(service, stored_topic, webhook)?;
    if let Some(sealing_key) = service.auth().sealing_keys().first() {
        webhook.seal(sealing_key, seal);
    }
    Ok(())
}

/// Refuses a placeholder as a secret, unless the stored topic already has that secret.
fn check_placeholders(
    service: &Service,
    stored_topic: Option<&Topic>,
    webhook: &IncomingWebhook,
) -> Result<(), ServiceError> {
    let stored_webhook = stored_topic.and_then(|topic| topic.settings.config.webhook.as_deref());
    let stored_signing_keys =
        stored_webhook.map_or_else(Vec::new, |stored| webhook_keys(service, stored));
    let is_stored = |text: &str| stored_signing_keys.iter().any(|key| key == text.as_bytes());

    let is_new_placeholder = |secret: &WebhookSecret| match secret {
        WebhookSecret::Plain(text) => is_placeholder(text) && !is_stored(text),
        WebhookSecret::Sealed { .. } => false,
    };
    let mut secrets = webhook.secrets.iter().flatten();
    let Some(index) = secrets.position(is_new_placeholder) else {
        return Ok(());
    };

    let detail = "this is a comment or a placeholder, which anyone could guess: give the secret \
                  itself, since variables are not expanded";
    let pointer = format!("{SECRETS}/{index}");
    Err(ServiceError::problem(&pointer, "invalid_value", detail))
}

/// Whether `text` is what a template, a shell or `jq -r` leaves in place of a missing value.
fn is_placeholder(text: &str) -> bool {
    let text = text.trim_matches(['"', '\'']);
    let is_variable = |name: &str| {
        name.bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte == b'_')
    };
    let brackets = [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<", ">")];
    let mut brackets = brackets.into_iter();
    brackets.any(|(start, end)| text.starts_with(start) && text.ends_with(end))
        || text.strip_prefix('$').is_some_and(is_variable)
        || text.starts_with("# ")
        || ["", "null", "undefined", "None"].contains(&text)
}

/// Returns the signing keys of a webhook, omitting those that this node cannot decrypt.
pub(crate) fn webhook_keys(service: &Service, webhook: &IncomingWebhook) -> Vec<Vec<u8>> {
    let sealing_keys = service.auth().sealing_keys();
    webhook.keys(|sealed| sealing_keys.iter().find_map(|key| open(key, sealed)))
}

/// Refuses values that are not plain text, such as sealed ones, which a client may not supply.
fn check_plain(values: Option<&Headers>, pointer: &str) -> Result<(), ServiceError> {
    if !values.is_some_and(Headers::has_stored_value) {
        return Ok(());
    }
    let detail = "each value must be a string, or null to keep the stored value";
    Err(ServiceError::problem(pointer, "invalid_value", detail))
}

fn check_ca(ca: Option<&str>, pointer: &str) -> Result<(), ServiceError> {
    // The service refuses a longer certificate, so it is not parsed here.
    if let Some(ca) = ca.filter(|pem| pem.len() <= limit::PUSH_CA_BYTES_MAX) {
        ClientTls::from_pem(ca)
            .map_err(|why| ServiceError::problem(pointer, "invalid_value", why))?;
    }
    Ok(())
}

/// Checks the secrets with which outgoing requests are signed, and seals them if the nodes share a
/// key.
///
/// # Errors
/// `invalid_value` at `pointer`, for a secret that is malformed or claims to be sealed already.
pub fn seal_secrets<'a>(
    service: &Service,
    secrets: impl Iterator<Item = &'a mut Secret>,
    pointer: &str,
) -> Result<(), ServiceError> {
    let sealing_keys = service.auth().sealing_keys();
    for secret in secrets {
        let signing_key = secret.key().map_err(|_| {
            let detail = "a secret is `whsec_` and 24 to 64 random bytes in base64";
            ServiceError::problem(pointer, "invalid_value", detail)
        })?;
        if let Some(sealing_key) = sealing_keys.first() {
            *secret = Secret::sealed(&seal(sealing_key, &signing_key));
        }
    }
    Ok(())
}

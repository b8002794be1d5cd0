//! `PUT|GET|DELETE /v1/notifiers/{notifier}`, `GET /v1/notifiers`, and
//! `POST /v1/notifiers/{notifier}/test`.

use http::StatusCode;
use millrace_model::alarm::{HiddenUrl, NotifierConfig};
use millrace_model::push::Secret;
use millrace_service::{Service, ServiceError};
use millrace_trust::seal;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::http::call::Call;
use crate::http::{etag, json};
use crate::problem::Failure;
use crate::response::Response;

/// A notifier as answers show it.
pub(crate) type NotifierView<'a> = View<'a, NotifierConfig>;

/// The result of a trial.
#[derive(Serialize, ToSchema)]
pub(crate) struct NotifierTest {
    /// Whether the notifier took the notification.
    told: bool,
    /// Why not.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<String>,
}

/// Lists notifiers.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let notifiers = call
        .service()
        .observe()
        .notifiers(call.principal, query.span());
    let notifiers = notifiers.await?;
    Ok(named::list(&notifiers, query.limit()))
}

/// Shows a notifier without its secrets.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let notifier = call
        .service()
        .observe()
        .notifier(call.principal, call.param("notifier"));
    let notifier = notifier.await?;
    named::show(&call, &*notifier)
}

/// Creates, changes or confirms a notifier.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name("notifier")?;
    let config: NotifierConfig = json::config(&mut call, &name, ADDED).await?;
    let config = sealed(call.service(), config)?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .observe()
        .put_notifier(call.principal, name, config, &precondition);
    Ok(named::put(&put.await?))
}

/// The configuration with encrypted secrets, if the nodes share a key for that.
///
/// # Errors
/// `invalid_value` for a secret that says that it is encrypted already.
fn sealed(service: &Service, mut config: NotifierConfig) -> Result<NotifierConfig, ServiceError> {
    let keys = service.auth().sealing_keys();
    let webhook = config.webhook.as_mut().and_then(|it| it.secrets.as_mut());
    for secret in webhook.into_iter().flatten() {
        let key = secret.key().map_err(|_| {
            let detail = "a secret is `whsec_` and 24 to 64 random bytes in base64";
            ServiceError::problem("/webhook/secrets", "invalid_value", detail)
        })?;
        if let Some(sealing) = keys.first() {
            *secret = Secret::sealed(&seal(sealing, &key));
        }
    }
    if let Some(url) = config.slack.as_mut().and_then(|slack| slack.url.as_mut()) {
        let text = url.text().map_err(|_| {
            let detail = "must be the URL that Slack gave you";
            ServiceError::problem("/slack/url", "invalid_value", detail)
        })?;
        if let Some(sealing) = keys.first() {
            *url = HiddenUrl::sealed(&seal(sealing, text.as_bytes()));
        }
    }
    Ok(config)
}

/// Deletes a notifier.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("notifier")?;
    let deleted = call
        .service()
        .observe()
        .delete_notifier(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

/// Tells a notifier that somebody tries it.
pub(crate) async fn test(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.param("notifier");
    let reason = call
        .service()
        .observe()
        .test_notifier(call.principal, name)
        .await?;
    let test = NotifierTest {
        told: reason.is_none(),
        reason,
    };
    Ok(json::answer(StatusCode::OK, &test))
}

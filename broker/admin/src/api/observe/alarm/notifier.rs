//! `/v1/notifiers`.

use std::borrow::Cow;

use millrace_gateway::http::call::Call;
use millrace_gateway::problem::Failure;
use millrace_gateway::seal_secrets;
use millrace_model::Name;
use millrace_model::catalog::Notifier;
use millrace_model::observe::alarm::{HiddenUrl, NotifierConfig};
use millrace_service::{Service, ServiceError};
use millrace_trust::seal;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::catalog::resource::{self, Endpoint};
use crate::api::catalog::view::Kind;
use crate::api::reply::{Reply, ok};

impl Kind for NotifierConfig {
    const NAME: &'static str = "Notifier";

    fn shown(&self) -> Cow<'_, Self> {
        Cow::Owned(self.clone().without_secrets())
    }
}

impl Endpoint for Notifier {
    const COLLECTION: &'static str = "notifiers";
    const BODY_REQUIRED: bool = true;

    async fn read_config(call: &mut Call, name: &Name) -> Result<NotifierConfig, Failure> {
        let config = resource::read_config(call, name).await?;
        Ok(sealed(call.service(), config)?)
    }
}

/// The result of a test notification.
#[derive(Serialize, ToSchema)]
pub(crate) struct NotifierTest {
    /// Whether the notifier accepted the notification.
    told: bool,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// The configuration with encrypted secrets, if the nodes share a key for that.
///
/// # Errors
/// `invalid_value` for a secret that says that it is encrypted already.
fn sealed(service: &Service, mut config: NotifierConfig) -> Result<NotifierConfig, ServiceError> {
    let keys = service.auth().sealing_keys();
    let webhook = config
        .webhook
        .as_mut()
        .and_then(|webhook| webhook.secrets.as_mut());
    seal_secrets(service, webhook.into_iter().flatten(), "/webhook/secrets")?;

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

/// Tells a notifier that somebody tries it.
pub(crate) async fn test(call: Call) -> Reply {
    let name = call.param("notifier");
    let observe = call.service().observe();
    let reason = observe.test_notifier(call.principal, name).await?;
    let test = NotifierTest {
        told: reason.is_none(),
        reason,
    };
    Ok(ok(&test))
}

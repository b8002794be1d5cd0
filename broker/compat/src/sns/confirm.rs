//! `ConfirmSubscription` and `Unsubscribe`, which can also be called by following a link.

use millrace_model::Name;
use millrace_model::messaging::notification::unsubscribe_text;
use millrace_service::{Precondition, Principal, PrincipalId};
use serde::Deserialize;
use serde_json::json;

use super::arn::SubscriptionArn;
use super::endpoint::{self, Confirmation};
use super::{attributes, fault, settings, subscriptions};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    topic_arn: Option<String>,
    subscription_arn: Option<String>,
    token: Option<String>,
    authenticate_on_unsubscribe: String,
}

/// `ConfirmSubscription`. The token, which was sent only to the endpoint, authorizes the request.
pub(super) async fn confirm(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let topic = call.topic_of("TopicArn", request.topic_arn.as_deref());
    let topic = topic.map_err(|_| fault::parameter("Topic"))?;
    let token = request.token.as_deref();
    let token = token.ok_or_else(|| fault::null("token"))?;
    let name = endpoint::verify_token(call, topic, token)?;
    let topic = Name::new(topic).map_err(|_| fault::parameter("Topic"))?;

    let is_signed = call.principal.who != PrincipalId::Nobody;
    let flag = &request.authenticate_on_unsubscribe;
    let requires_signature = attributes::optional_flag("AuthenticateOnUnsubscribe", flag)?;

    let arn = call.subscription_arn(topic.as_str(), name.as_str());
    let names = SubscriptionArn { topic, name };
    let principal = call.principal.with_broker_rights();
    let confirmed = subscriptions::edit(call, principal, &names, |_, config| {
        if let Some(notification) = &mut config.notification {
            notification.pending = false;
        }
        if is_signed && requires_signature {
            settings::require_signature(config);
        }
        Ok(())
    });
    confirmed.await?;
    Ok(Output::new(&json!({ "SubscriptionArn": arn })))
}

/// `Unsubscribe`. A missing subscription is not an error.
pub(super) async fn unsubscribe(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let names = call.subscription_of(request.subscription_arn.as_deref())?;
    let Some(names) = names else {
        return Ok(Output::empty());
    };
    let result = match &request.token {
        Some(token) => unsubscribe_by_link(call, &names, token).await,
        None => delete(call, call.principal, &names).await,
    };
    match result {
        Err(fault) if !is_missing(&fault) => Err(fault),
        _ => Ok(Output::empty()),
    }
}

fn is_missing(fault: &Fault) -> bool {
    let missing = fault::no_subscription();
    fault.kind == missing.kind && fault.message == missing.message
}

/// Deletes a subscription, and the queue of its endpoint.
async fn delete(call: &Call, principal: Principal, names: &SubscriptionArn) -> Result<(), Fault> {
    let SubscriptionArn { topic, name } = names.clone();
    let unconditional = Precondition::default();
    let catalog = call.catalog();
    let deleted = catalog.delete_subscription(principal, topic, name, &unconditional);
    if let Err(fault) = deleted.await.map_err(subscriptions::to_fault)
        && !is_missing(&fault)
    {
        return Err(fault);
    }
    endpoint::remove(call, &names.topic, &names.name).await
}

/// Handles an unsubscribe link. A queue subscription is deleted. An HTTP subscription only becomes
/// pending, and its endpoint gets a link that restores it.
async fn unsubscribe_by_link(
    call: &Call,
    names: &SubscriptionArn,
    token: &str,
) -> Result<(), Fault> {
    let SubscriptionArn { topic, name } = names;
    let text = unsubscribe_text(topic.as_str(), name.as_str());
    if !call.auth().is_stamped(&text, token) {
        return Err(fault::parameter("Token"));
    }

    let principal = call.principal.with_broker_rights();
    let current = subscriptions::find(call, principal, names).await?;
    let config = &current.subscription.settings.config;
    if settings::requires_signature(config) {
        let message = "the subscription was confirmed with AuthenticateOnUnsubscribe: only a \
                       signed request may end it";
        return Err(fault::unauthorized(message));
    }

    if !endpoint::has_push_queue(call, &current.topic, &current.subscription) {
        return delete(call, principal, names).await;
    }
    if config.is_pending() {
        return Ok(());
    }

    let suspended = subscriptions::edit(call, principal, names, |_, config| {
        if let Some(notification) = &mut config.notification {
            notification.pending = true;
        }
        Ok(())
    });
    suspended.await?;
    endpoint::send_confirmation(call, &current.topic, name, Confirmation::Unsubscribe).await
}

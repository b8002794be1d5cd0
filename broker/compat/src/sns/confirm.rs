//! `ConfirmSubscription` and `Unsubscribe`, which can also be called by following a link.

use millrace_model::Name;
use millrace_model::messaging::notification::unsubscribe_text;
use millrace_service::{Precondition, Principal, Who};
use serde::Deserialize;
use serde_json::json;

use super::endpoint::{self, Question};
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

/// `ConfirmSubscription`. Whoever has the token may do so: the broker gave it to the endpoint.
pub(super) async fn confirm(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let topic = call.topic_of("TopicArn", request.topic_arn.as_deref());
    let topic = topic.map_err(|_| fault::parameter("Topic"))?;
    let token = request.token.as_deref();
    let token = token.ok_or_else(|| fault::null("token"))?;
    let name = endpoint::confirmed(call, topic, token)?;
    let topic = Name::new(topic).map_err(|_| fault::parameter("Topic"))?;
    let is_signed = call.principal.who != Who::Nobody;
    let guards = &request.authenticate_on_unsubscribe;
    let guards = attributes::optional_flag("AuthenticateOnUnsubscribe", guards)?;
    let arn = call.subscription_arn(topic.as_str(), name.as_str());
    let names = (topic, name);
    let principal = call.principal.with_broker_rights();
    let confirmed = subscriptions::edit(call, principal, &names, |_, config| {
        if let Some(notification) = &mut config.notification {
            notification.pending = false;
        }
        if is_signed && guards {
            settings::guard(config);
        }
        Ok(())
    });
    confirmed.await?;
    Ok(Output::of(&json!({ "SubscriptionArn": arn })))
}

/// `Unsubscribe`. A missing subscription is not an error.
pub(super) async fn unsubscribe(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let names = call.subscription_of(request.subscription_arn.as_deref())?;
    let Some(names) = names else {
        return Ok(Output::nothing());
    };
    let done = match &request.token {
        Some(token) => by_link(call, &names, token).await,
        None => end(call, call.principal, &names).await,
    };
    match done {
        Err(fault) if !is_gone(&fault) => Err(fault),
        _ => Ok(Output::nothing()),
    }
}

fn is_gone(fault: &Fault) -> bool {
    let own = fault::no_subscription();
    fault.kind == own.kind && fault.message == own.message
}

/// Deletes a subscription, and the queue of its endpoint.
async fn end(call: &Call, principal: Principal, names: &(Name, Name)) -> Result<(), Fault> {
    let (topic, name) = names.clone();
    let any = Precondition::default();
    let deleted = call
        .catalog()
        .delete_subscription(principal, topic, name, &any);
    if let Err(fault) = deleted.await.map_err(subscriptions::gone)
        && !is_gone(&fault)
    {
        return Err(fault);
    }
    endpoint::remove(call, &names.0, &names.1).await
}

/// Ends a subscription through its unsubscribe link. The subscription of an HTTP endpoint only
/// becomes pending, and the endpoint gets a link that restores it.
async fn by_link(call: &Call, names: &(Name, Name), token: &str) -> Result<(), Fault> {
    let (topic, name) = names;
    let text = unsubscribe_text(topic.as_str(), name.as_str());
    if !call.auth().is_stamped(&text, token) {
        return Err(fault::parameter("Token"));
    }
    let principal = call.principal.with_broker_rights();
    let (found, subscription) = subscriptions::find(call, principal, topic, name).await?;
    let config = &subscription.settings.config;
    if settings::is_guarded(config) {
        let message = "the subscription was confirmed with AuthenticateOnUnsubscribe: only a \
                       signed request may end it";
        return Err(fault::denied(message));
    }
    if !endpoint::has_own_queue(call, &found, &subscription) {
        return end(call, principal, names).await;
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
    endpoint::ask(call, &found, name, Question::Unsubscribe).await
}

//! HTTP endpoints: each has a queue of its own, which pushes its messages to the endpoint.
//!
//! An endpoint first gets a confirmation request, the *question*. Its subscription takes no
//! messages until the endpoint follows the link in the question. The link has a signed token, so
//! the broker stores nothing about the question.

use std::sync::Arc;

use millrace_gateway::{rfc3339, seal_push_headers};
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::{Queue, Subscription, Topic};
use millrace_model::config::push::{Push, PushFormat, SigningKey};
use millrace_model::config::queue::DeadLetter;
use millrace_model::event::message::NOTIFICATION;
use millrace_model::messaging::notification::ConfirmToken;
use millrace_model::{Data, Event, Name, QueueConfig, SubscriptionConfig};
use millrace_service::{Incoming, Options, Principal, Service, Span};
use millrace_trust::{Notary, open, seal};
use serde_json::json;
use uuid::Uuid;

use super::credentials::EndpointUrl;
use super::{catalog, certificate, delivery, fault, settings};
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::caller::ALL;
use crate::precondition::{absent, retry_conflicts, unchanged};

/// The prefix of the names of these queues.
const QUEUE: &str = "sns-";

/// How long an endpoint may take to confirm, in milliseconds: two days.
const CONFIRM_MS: u64 = 2 * 86_400_000;

/// What an endpoint is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Whether it wants the messages.
    Subscribe,
    /// Whether it wants them again, after somebody has ended the subscription by its link.
    Unsubscribe,
}

/// The queue of a subscription to an endpoint.
pub(super) fn queue_name(subscription: &Name) -> Result<Name, Fault> {
    let name = [QUEUE, subscription.as_str()].concat();
    Name::new(&name).map_err(|_| fault::parameter("SubscriptionArn"))
}

/// Whether a subscription leads to an endpoint through a queue of its own. Its name must be the
/// digest of topic, protocol and URL, so a forged subscription cannot claim another one's queue.
pub(super) fn has_own_queue(call: &Call, topic: &Topic, subscription: &Subscription) -> bool {
    let (protocol, url) = settings::consumer(call, &subscription.settings.config);
    let name = catalog::subscription_name(topic, &protocol, &url);
    protocol.starts_with("http") && name.is_ok_and(|name| name == subscription.name)
}

/// The certificate of the endpoint with this id.
pub(super) async fn certificate_pem(service: &Service, id: Uuid) -> Option<String> {
    let name = format!("{QUEUE}{id}");
    let queue = service.catalog().get::<Queue>(Principal::BROKER, &name);
    let queue = queue.await.ok()?;
    let key = queue.settings.config.push.as_ref()?.signing_key.as_ref()?;
    let sealing = service.auth().sealing_keys();
    let key = sealing.iter().find_map(|own| open(own, &key.bytes()))?;
    Notary::new(&key)?.certificate()
}

/// A new key that signs the notifications of an endpoint. `None` without shared secrets; `token`
/// fails then too, so no question is sent.
async fn new_key(service: &Service) -> Option<SigningKey> {
    let sealing = *service.auth().sealing_keys().first()?;
    let key = tokio::task::spawn_blocking(Notary::new_key).await;
    Some(SigningKey::sealed(&seal(&sealing, &key.ok()?.ok()?)))
}

/// Stores the `Authorization` header of an endpoint, encrypted. `None` leaves the headers alone.
fn set_authorization(service: &Service, push: &mut Push, authorization: Option<&str>) {
    if let Some(value) = authorization {
        let headers = push.headers.get_or_insert_default();
        headers.set("Authorization", value.to_owned());
        seal_push_headers(service, push);
    }
}

/// Creates the queue of an endpoint. An existing queue stays as it is.
pub(super) async fn create(
    call: &Call,
    (topic, name): (&Topic, &Name),
    config: &SubscriptionConfig,
    authorization: Option<&str>,
) -> Result<(), Fault> {
    let mut queue = QueueConfig::default();
    set(call, (topic, name), config, &mut queue);
    if let Some(push) = &mut queue.push {
        push.signing_key = new_key(call.service()).await;
        set_authorization(call.service(), push, authorization);
    }
    match call.create::<Queue>(queue_name(name)?, queue).await {
        Ok(_) => Ok(()),
        Err(denied) if denied.code() == "precondition_failed" => Ok(()),
        Err(denied) if denied.code() == "invalid_url" => {
            let what = format!("Endpoint Reason: the URL {denied}");
            Err(fault::parameter(what))
        }
        Err(denied) => Err(denied.into()),
    }
}

/// Gives the queue of an endpoint the settings of its changed subscription.
pub(super) async fn change(
    call: &Call,
    (topic, name): (&Topic, &Name),
    config: &SubscriptionConfig,
) -> Result<(), Fault> {
    let apply = |queue: &mut QueueConfig| set(call, (topic, name), config, queue);
    edit(call, call.principal, name, apply).await
}

/// Applies the `DeliveryPolicy` of a topic to the queues of its endpoints. The right to change the
/// topic covers that, except where changing a queue is explicitly denied.
pub(super) async fn apply_topic_policy(call: &Call, topic: &str) -> Result<(), Fault> {
    let topic: Arc<Topic> = call.catalog().get(Principal::BROKER, topic).await?;
    let all = catalog::subscriptions(call, topic.name.as_str()).await?;
    for subscription in all {
        if !has_own_queue(call, &topic, &subscription) {
            continue;
        }
        let own = queue_name(&subscription.name)?;
        let resource = Resource::Queue(own.as_str());
        if is_denied(call, Action::Put, resource) {
            continue;
        }
        let policy = settings::delivery_policy(&topic, &subscription.settings.config);
        let apply = |queue: &mut QueueConfig| set_delivery(&policy, queue);
        let principal = call.principal.with_broker_rights();
        edit(call, principal, &subscription.name, apply).await?;
    }
    Ok(())
}

/// Resumes the queue of an endpoint that answered 410 Gone, when it is subscribed again. A new
/// password replaces the stored one.
pub(super) async fn resume(
    call: &Call,
    subscription: &Name,
    authorization: Option<&str>,
) -> Result<(), Fault> {
    let resumed = edit(call, call.principal, subscription, |queue| {
        if let Some(push) = &mut queue.push {
            push.paused = false;
            set_authorization(call.service(), push, authorization);
        }
    });
    resumed.await
}

/// Changes a part of the queue of an endpoint, and retries after a concurrent change. A missing
/// queue counts as one with the defaults.
async fn edit(
    call: &Call,
    principal: Principal,
    subscription: &Name,
    change: impl Fn(&mut QueueConfig),
) -> Result<(), Fault> {
    let own = queue_name(subscription)?;
    retry_conflicts(|| async {
        let (present, unchanged) = match call.known_queue(own.as_str()) {
            Some(queue) => (
                queue.settings.config.clone(),
                unchanged(queue.settings.version),
            ),
            None => (QueueConfig::default(), absent()),
        };
        let mut config = present.clone();
        change(&mut config);
        if config == present {
            return Ok(());
        }
        let put = call
            .catalog()
            .put::<Queue>(principal, own.clone(), config, &unchanged);
        put.await?;
        Ok(())
    })
    .await
}

/// Sets the settings of a queue that its subscription decides. The others stay.
fn set(
    call: &Call,
    (topic, name): (&Topic, &Name),
    config: &SubscriptionConfig,
    queue: &mut QueueConfig,
) {
    let (_, url) = settings::consumer(call, config);
    queue.dead_letter = settings::dead_letters(call, config).map(|queue| DeadLetter {
        queue,
        max_receives: 1,
        expired: false,
    });
    let new = || Box::new(Push::new(String::new()));
    let push = queue.push.get_or_insert_with(new);
    push.url = EndpointUrl::new(&url).without_credentials();
    push.format = PushFormat::Sns;
    push.subscription_arn = Some(call.subscription_arn(topic.name.as_str(), name.as_str()));
    set_delivery(&settings::delivery_policy(topic, config), queue);
}

/// Sets the settings of an endpoint's queue that a delivery policy decides.
fn set_delivery(policy: &delivery::Policy, queue: &mut QueueConfig) {
    let Some(push) = &mut queue.push else {
        return;
    };
    push.max_per_second = policy.per_second();
    push.content_type = policy.content_type();
    let (retry_seconds, tries) = policy.tries();
    queue.retry_seconds = retry_seconds;
    if let Some(dead_letter) = &mut queue.dead_letter {
        dead_letter.max_receives = tries;
    }
}

/// Deletes the queue of a deleted subscription, if it had one. An earlier, interrupted request may
/// have deleted the subscription.
pub(super) async fn remove(call: &Call, topic: &Name, subscription: &Name) -> Result<(), Fault> {
    let own = [QUEUE, subscription.as_str()].concat();
    match call.known_queue(&own) {
        Some(queue) => remove_queue(call, topic, &queue).await,
        None => Ok(()),
    }
}

/// Deletes the queues of all subscriptions of a topic that is gone, as [`remove`] does.
pub(super) async fn remove_all(call: &Call, topic: &Name) -> Result<(), Fault> {
    let all = Span {
        prefix: QUEUE,
        ..ALL
    };
    for queue in call.catalog().list::<Queue>(Principal::BROKER, all).await? {
        remove_queue(call, topic, &queue).await?;
    }
    Ok(())
}

/// Deletes a queue if it was made for an endpoint of the topic.
async fn remove_queue(call: &Call, topic: &Name, queue: &Queue) -> Result<(), Fault> {
    if !is_of(queue, topic) {
        return Ok(());
    }
    // The right to end the subscription covers its queue, unless that is explicitly denied.
    let resource = Resource::Queue(queue.name.as_str());
    if is_denied(call, Action::Delete, resource) {
        return Ok(());
    }
    let principal = call.principal.with_broker_rights();
    let deleted = call
        .catalog()
        .delete_used_queue(principal, queue.name.clone());
    match deleted.await {
        Err(denied) if denied.code() != "queue_not_found" => Err(denied.into()),
        _ => Ok(()),
    }
}

/// Whether a policy explicitly denies an action to the caller.
fn is_denied(call: &Call, action: Action, resource: Resource<'_>) -> bool {
    let (auth, principal) = (call.auth(), call.principal);
    auth.check_not_denied(principal, action, resource).is_err()
}

/// Whether a queue is that of a subscription of the topic: its name and its ARN say the same.
fn is_of(queue: &Queue, topic: &Name) -> bool {
    let push = queue.settings.config.push.as_ref();
    let arn = push.and_then(|push| push.subscription_arn.as_deref());
    let mut parts = arn.unwrap_or_default().rsplit(':');
    let subscription = queue.name.as_str().strip_prefix(QUEUE);
    subscription.is_some() && parts.next() == subscription && parts.next() == Some(topic.as_str())
}

/// Deletes the subscriptions of a topic that nobody confirmed in time.
pub(super) async fn remove_unconfirmed(call: &Call, topic: &Topic) -> Result<(), Fault> {
    let now = call.now();
    for subscription in catalog::subscriptions(call, topic.name.as_str()).await? {
        let settings = &subscription.settings;
        let until = settings.updated_at.plus_ms(CONFIRM_MS);
        if settings.config.is_pending() && until < now {
            remove(call, &topic.name, &subscription.name).await?;
        }
    }
    Ok(())
}

/// Sends a question to the queue of a subscription, which posts it.
pub(super) async fn ask(
    call: &Call,
    topic: &Topic,
    name: &Name,
    question: Question,
) -> Result<(), Fault> {
    let token = token(call, topic.name.as_str(), name)?;
    let event = event(call, (topic, name), (question, &token));
    let own = queue_name(name)?;
    let (messaging, events) = (call.messaging(), vec![Ok(Incoming::new(event))]);
    let queue = messaging.queue_for_events(Principal::BROKER, own.as_str());
    let queue = queue.await?;
    let sent = messaging.send(&queue, events, Options::default());
    for (_, result) in sent.await?.events() {
        if let Err(denied) = &result.result {
            return Err(denied.clone().into());
        }
    }
    Ok(())
}

fn event(
    call: &Call,
    (topic, name): (&Topic, &Name),
    (question, token): (Question, &str),
) -> Event {
    let now = call.now();
    let id = call.context().entropy().uuid(now).to_string();
    let topic_name = topic.name.as_str();
    let arn = call.topic_arn(topic_name);
    let base = &call.asked.base_url;
    let subscription = call.subscription_arn(topic_name, name.as_str());
    let (kind, message) = match question {
        Question::Subscribe => (
            "SubscriptionConfirmation",
            format!(
                "You have chosen to subscribe to the topic {arn}.\nTo confirm the subscription, \
                 visit the SubscribeURL included in this message."
            ),
        ),
        Question::Unsubscribe => (
            "UnsubscribeConfirmation",
            format!(
                "You have chosen to deactivate subscription {subscription}.\nTo cancel this \
                 operation and restore the subscription, visit the SubscribeURL included in this \
                 message."
            ),
        ),
    };
    let told = json!({
        "Type": kind,
        "MessageId": id,
        "Token": token,
        "TopicArn": arn,
        "Message": message,
        "SubscribeURL": format!("{base}/?Action=ConfirmSubscription&TopicArn={arn}&Token={token}"),
        "Timestamp": rfc3339::text(now),
        "SignatureVersion": "1",
        "Signature": "",
        "SigningCertURL": certificate::url(call, name),
    });
    Event {
        id,
        source: ["/topics/", topic_name].concat(),
        kind: NOTIFICATION.to_owned(),
        time: Some(rfc3339::text(now)),
        content_type: Some("application/json".to_owned()),
        data: Data::Json(told.to_string().into()),
        ..Event::default()
    }
}

/// A token that names the subscription to confirm and its own expiry time.
fn token(call: &Call, topic: &str, name: &Name) -> Result<String, Fault> {
    let until = call.now().plus_ms(CONFIRM_MS);
    let text = ConfirmToken::text(topic, name.as_str(), until);
    let stamp = &call.auth().stamp(&text)?;
    let id = &name.as_str().replace('-', "");
    Ok(ConfirmToken { id, until, stamp }.to_string())
}

/// The subscription of a topic that a token confirms.
///
/// # Errors
/// `InvalidParameter` when the token is malformed, is for another topic, or has expired.
pub(super) fn confirmed(call: &Call, topic: &str, token: &str) -> Result<Name, Fault> {
    let token = ConfirmToken::parse(token).ok_or_else(|| fault::plain("Invalid token"))?;
    let ConfirmToken { id, until, stamp } = token;
    let wrong = || fault::parameter("Token");
    let id = Uuid::parse_str(id).map_err(|_| wrong())?;
    let name = Name::new(&id.to_string()).map_err(|_| wrong())?;
    let text = ConfirmToken::text(topic, name.as_str(), until);
    let is_good = until >= call.now() && call.auth().is_stamped(&text, stamp);
    is_good.then_some(name).ok_or_else(wrong)
}

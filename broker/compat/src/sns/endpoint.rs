//! HTTP endpoints, each of which has its own push queue.
//!
//! A new endpoint first gets a confirmation request, and its subscription receives no messages
//! until the endpoint follows the link in it. The link contains a signed token, so the broker does
//! not need to store the request.

use std::sync::Arc;

use millrace_gateway::{rfc3339, seal_push_credentials};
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

/// The name prefix of push queues.
const QUEUE_PREFIX: &str = "sns-";

/// How long an endpoint may take to confirm, in milliseconds: two days.
const CONFIRM_MS: u64 = 2 * 86_400_000;

/// The type of a confirmation request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confirmation {
    /// Asks the endpoint to confirm a new subscription.
    Subscribe,
    /// Offers to restore a subscription that was ended through its unsubscribe link.
    Unsubscribe,
}

/// Returns the name of a subscription's push queue.
pub(super) fn queue_name(subscription: &Name) -> Result<Name, Fault> {
    let name = [QUEUE_PREFIX, subscription.as_str()].concat();
    Name::new(&name).map_err(|_| fault::parameter("SubscriptionArn"))
}

/// Returns whether a subscription has a push queue. Its name must be the digest of its topic,
/// protocol and URL, so that a forged subscription cannot claim another one's queue.
pub(super) fn has_push_queue(call: &Call, topic: &Topic, subscription: &Subscription) -> bool {
    let consumer = settings::consumer(call, &subscription.settings.config);
    let name = catalog::subscription_name(topic, &consumer.protocol, &consumer.endpoint);
    consumer.protocol.starts_with("http") && name.is_ok_and(|name| name == subscription.name)
}

/// Returns the signing certificate of the subscription `id`.
pub(super) async fn certificate_pem(service: &Service, id: Uuid) -> Option<String> {
    let name = format!("{QUEUE_PREFIX}{id}");
    let queue = service.catalog().get::<Queue>(Principal::BROKER, &name);
    let queue = queue.await.ok()?;
    let key = queue.settings.config.push.as_ref()?.signing_key.as_ref()?;
    let sealing_keys = service.auth().sealing_keys();
    let key = sealing_keys
        .iter()
        .find_map(|sealing_key| open(sealing_key, &key.bytes()))?;
    Notary::new(&key)?.certificate()
}

/// Generates the key that signs an endpoint's notifications. Returns `None` if the nodes share no
/// secret. In that case `token` fails too, so no confirmation request is sent.
async fn new_key(service: &Service) -> Option<SigningKey> {
    let sealing_key = *service.auth().sealing_keys().first()?;
    let key = tokio::task::spawn_blocking(Notary::new_key).await;
    Some(SigningKey::sealed(&seal(&sealing_key, &key.ok()?.ok()?)))
}

/// Stores the `Authorization` header of an endpoint, encrypted. `None` leaves the headers alone.
fn set_authorization(service: &Service, push: &mut Push, authorization: Option<&str>) {
    if let Some(value) = authorization {
        let headers = push.headers.get_or_insert_default();
        headers.set("Authorization", value.to_owned());
        seal_push_credentials(service, push);
    }
}

/// Creates the push queue of an endpoint. An existing queue is left unchanged.
pub(super) async fn create(
    call: &Call,
    topic: &Topic,
    name: &Name,
    config: &SubscriptionConfig,
    authorization: Option<&str>,
) -> Result<(), Fault> {
    let mut queue = QueueConfig::default();
    set(call, topic, name, config, &mut queue);
    if let Some(push) = &mut queue.push {
        push.signing_key = new_key(call.service()).await;
        set_authorization(call.service(), push, authorization);
    }

    match call.create::<Queue>(queue_name(name)?, queue).await {
        Ok(_) => Ok(()),
        Err(error) if error.code() == "precondition_failed" => Ok(()),
        Err(error) if error.code() == "invalid_url" => {
            let reason = format!("Endpoint Reason: the URL {error}");
            Err(fault::parameter(reason))
        }
        Err(error) => Err(error.into()),
    }
}

/// Updates a push queue after its subscription has changed.
pub(super) async fn change(
    call: &Call,
    topic: &Topic,
    name: &Name,
    config: &SubscriptionConfig,
) -> Result<(), Fault> {
    let apply = |queue: &mut QueueConfig| set(call, topic, name, config, queue);
    edit(call, call.principal, name, apply).await
}

/// Applies a topic's `DeliveryPolicy` to its push queues. The permission to change the topic
/// suffices, unless changing a queue is explicitly denied.
pub(super) async fn apply_topic_policy(call: &Call, topic: &str) -> Result<(), Fault> {
    let topic: Arc<Topic> = call.catalog().get(Principal::BROKER, topic).await?;
    let subscriptions = catalog::subscriptions(call, topic.name.as_str()).await?;
    for subscription in subscriptions {
        if !has_push_queue(call, &topic, &subscription) {
            continue;
        }
        let push_queue = queue_name(&subscription.name)?;
        let resource = Resource::Queue(push_queue.as_str());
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

/// Resumes a push queue that a 410 response has paused, when its endpoint is subscribed again. A
/// new password replaces the stored one.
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

/// Changes a push queue's configuration, and retries after a concurrent change. A missing queue
/// starts from the defaults.
async fn edit(
    call: &Call,
    principal: Principal,
    subscription: &Name,
    change: impl Fn(&mut QueueConfig),
) -> Result<(), Fault> {
    let push_queue = queue_name(subscription)?;
    retry_conflicts(|| async {
        let (current, precondition) = match call.known_queue(push_queue.as_str()) {
            Some(queue) => (
                queue.settings.config.clone(),
                unchanged(queue.settings.version),
            ),
            None => (QueueConfig::default(), absent()),
        };

        let mut config = current.clone();
        change(&mut config);
        if config == current {
            return Ok(());
        }

        let catalog = call.catalog();
        let put = catalog.put::<Queue>(principal, push_queue.clone(), config, &precondition);
        put.await?;
        Ok(())
    })
    .await
}

/// Applies a subscription's settings to its push queue. Other settings are kept.
fn set(
    call: &Call,
    topic: &Topic,
    name: &Name,
    config: &SubscriptionConfig,
    queue: &mut QueueConfig,
) {
    let url = settings::consumer(call, config).endpoint;
    queue.dead_letter = settings::dead_letter_queue(call, config).map(|queue| DeadLetter {
        queue,
        max_receives: 1, // Replaced by `set_delivery`.
        expired: false,
    });

    let new_push = || Box::new(Push::new(String::new()));
    let push = queue.push.get_or_insert_with(new_push);
    push.url = EndpointUrl::new(&url).without_credentials();
    push.format = PushFormat::Sns;
    push.subscription_arn = Some(call.subscription_arn(topic.name.as_str(), name.as_str()));
    set_delivery(&settings::delivery_policy(topic, config), queue);
}

/// Applies a delivery policy to a push queue.
fn set_delivery(policy: &delivery::Policy, queue: &mut QueueConfig) {
    let Some(push) = &mut queue.push else {
        return;
    };
    push.max_per_second = policy.per_second();
    push.content_type = policy.content_type();
    queue.retry_seconds = policy.retry_seconds();
    if let Some(dead_letter) = &mut queue.dead_letter {
        dead_letter.max_receives = policy.attempts();
    }
}

/// Deletes the queue of a deleted subscription, if it had one. An earlier, interrupted request may
/// have deleted the subscription.
pub(super) async fn remove(call: &Call, topic: &Name, subscription: &Name) -> Result<(), Fault> {
    let push_queue = [QUEUE_PREFIX, subscription.as_str()].concat();
    match call.known_queue(&push_queue) {
        Some(queue) => remove_queue(call, topic, &queue).await,
        None => Ok(()),
    }
}

/// Deletes the push queues of a deleted topic.
pub(super) async fn remove_all(call: &Call, topic: &Name) -> Result<(), Fault> {
    let span = Span {
        prefix: QUEUE_PREFIX,
        ..ALL
    };
    let catalog = call.catalog();
    for queue in catalog.list::<Queue>(Principal::BROKER, span).await? {
        remove_queue(call, topic, &queue).await?;
    }
    Ok(())
}

/// Deletes a queue if it was made for an endpoint of the topic.
async fn remove_queue(call: &Call, topic: &Name, queue: &Queue) -> Result<(), Fault> {
    if !belongs_to(queue, topic) {
        return Ok(());
    }
    // The right to end the subscription covers its queue, unless that is explicitly denied.
    let resource = Resource::Queue(queue.name.as_str());
    if is_denied(call, Action::Delete, resource) {
        return Ok(());
    }

    let principal = call.principal.with_broker_rights();
    let catalog = call.catalog();
    let deleted = catalog.delete_used_queue(principal, queue.name.clone());
    match deleted.await {
        Err(error) if error.code() != "queue_not_found" => Err(error.into()),
        _ => Ok(()),
    }
}

/// Returns whether a policy explicitly denies an action to the caller.
fn is_denied(call: &Call, action: Action, resource: Resource<'_>) -> bool {
    call.auth()
        .check_not_denied(call.principal, action, resource)
        .is_err()
}

/// Returns whether `queue` is a push queue of `topic`. Its name and subscription ARN must agree.
fn belongs_to(queue: &Queue, topic: &Name) -> bool {
    let push = queue.settings.config.push.as_ref();
    let arn = push.and_then(|push| push.subscription_arn.as_deref());
    let mut parts = arn.unwrap_or_default().rsplit(':');
    let subscription = queue.name.as_str().strip_prefix(QUEUE_PREFIX);
    subscription.is_some() && parts.next() == subscription && parts.next() == Some(topic.as_str())
}

/// Deletes the subscriptions of a topic that were not confirmed in time.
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

/// Sends a confirmation request through the subscription's push queue.
pub(super) async fn send_confirmation(
    call: &Call,
    topic: &Topic,
    name: &Name,
    confirmation: Confirmation,
) -> Result<(), Fault> {
    let token = token(call, topic.name.as_str(), name)?;
    let event = confirmation_event(call, topic, name, confirmation, &token);

    let push_queue = queue_name(name)?;
    let messaging = call.messaging();
    let events = vec![Ok(Incoming::new(event))];
    let queue = messaging.queue_for_events(Principal::BROKER, push_queue.as_str());
    let queue = queue.await?;
    let sent = messaging.send(&queue, events, Options::default());
    for (_, result) in sent.await?.events() {
        if let Err(error) = &result.result {
            return Err(error.clone().into());
        }
    }
    Ok(())
}

fn confirmation_event(
    call: &Call,
    topic: &Topic,
    name: &Name,
    confirmation: Confirmation,
    token: &str,
) -> Event {
    let now = call.now();
    let id = call.context().entropy().uuid(now).to_string();
    let topic_name = topic.name.as_str();
    let arn = call.topic_arn(topic_name);
    let base = &call.head.base_url;
    let subscription = call.subscription_arn(topic_name, name.as_str());

    let (kind, message) = match confirmation {
        Confirmation::Subscribe => (
            "SubscriptionConfirmation",
            format!(
                "You have chosen to subscribe to the topic {arn}.\nTo confirm the subscription, \
                 visit the SubscribeURL included in this message."
            ),
        ),
        Confirmation::Unsubscribe => (
            "UnsubscribeConfirmation",
            format!(
                "You have chosen to deactivate subscription {subscription}.\nTo cancel this \
                 operation and restore the subscription, visit the SubscribeURL included in this \
                 message."
            ),
        ),
    };

    let body = json!({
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
        data: Data::Json(body.to_string().into()),
        ..Event::default()
    }
}

/// Creates a signed token that names the subscription and expires after [`CONFIRM_MS`].
fn token(call: &Call, topic: &str, name: &Name) -> Result<String, Fault> {
    let until = call.now().plus_ms(CONFIRM_MS);
    let text = ConfirmToken::text(topic, name.as_str(), until);
    let stamp = &call.auth().stamp(&text)?;
    let id = &name.as_str().replace('-', "");
    Ok(ConfirmToken { id, until, stamp }.to_string())
}

/// Verifies a confirmation token, and returns the name of its subscription. Fails with
/// `InvalidParameter` when the token is malformed, is for another topic, or has expired.
pub(super) fn verify_token(call: &Call, topic: &str, token: &str) -> Result<Name, Fault> {
    let token = ConfirmToken::parse(token).ok_or_else(|| fault::plain("Invalid token"))?;
    let ConfirmToken { id, until, stamp } = token;
    let invalid = || fault::parameter("Token");
    let id = Uuid::parse_str(id).map_err(|_| invalid())?;
    let name = Name::new(&id.to_string()).map_err(|_| invalid())?;

    let text = ConfirmToken::text(topic, name.as_str(), until);
    let is_valid = until >= call.now() && call.auth().is_stamped(&text, stamp);
    is_valid.then_some(name).ok_or_else(invalid)
}

//! `Subscribe`.

use std::collections::BTreeMap;

use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::{Queue, Subscription, Topic};
use millrace_model::config::subscription::{DestinationRef, Destinations};
use millrace_model::{Name, QueueKind, SubscriptionConfig};
use millrace_service::Precondition;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

use super::attributes::optional_flag;
use super::credentials::EndpointUrl;
use super::endpoint::{self, Question};
use super::fault::By;
use super::settings::{self, QUEUES};
use super::{catalog, fault, list, phones};
use crate::aws::action::Output;
use crate::aws::call::{Call, any_queue_of_arn};
use crate::aws::fault::Fault;

/// Protocols of SNS to which the broker does not deliver.
const NOT_SERVED: [&str; 6] = [
    "application",
    "email",
    "email-json",
    "firehose",
    "lambda",
    "sms",
];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    topic_arn: Option<String>,
    protocol: String,
    endpoint: String,
    #[serde(deserialize_with = "list::read")]
    attributes: BTreeMap<String, String>,
    return_subscription_arn: String,
}

/// `Subscribe`. Whoever subscribes an endpoint again gets the subscription that is there.
pub(super) async fn subscribe(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let wants_arn = optional_flag("ReturnSubscriptionArn", &request.return_subscription_arn)?;
    let topic = call.topic_of("TopicArn", request.topic_arn.as_deref())?;
    let topic = call.get::<Topic>(topic).await?;
    let protocol = request.protocol.as_str();
    let subscription = match protocol {
        QUEUES => subscribe_queue(call, &topic, &request).await?,
        "http" | "https" => subscribe_endpoint(call, &topic, &request).await?,
        "sms" if !phones::is_number(&request.endpoint) => {
            let message = format!("Invalid SMS endpoint: {}", request.endpoint);
            return Err(fault::plain(message));
        }
        other if NOT_SERVED.contains(&other) => {
            let what = format!(
                "Protocol Reason: the broker supports sqs, http and https, but not {other}"
            );
            return Err(fault::parameter(what));
        }
        other => {
            let what = format!("Amazon SNS does not support this protocol string: {other}");
            return Err(fault::parameter(what));
        }
    };
    let arn = match subscription.settings.config.is_pending() && !wants_arn {
        true => "pending confirmation".to_owned(),
        false => call.subscription_arn(topic.name.as_str(), subscription.name.as_str()),
    };
    Ok(Output::of(&json!({ "SubscriptionArn": arn })))
}

/// Subscribes a queue, which may be missing.
async fn subscribe_queue(
    call: &Call,
    topic: &Topic,
    request: &Request,
) -> Result<Arc<Subscription>, Fault> {
    let found = any_queue_of_arn(&request.endpoint);
    let found = found.and_then(|(account, queue)| Some((account, Name::new(queue).ok()?)));
    let (account, queue) = found.ok_or_else(|| fault::parameter("SQS endpoint ARN"))?;
    let is_own = account == call.settings.account;
    let known = match is_own {
        true => known_queue(call, topic, &queue).await?,
        false => None,
    };
    let is_fifo = match known {
        Some(queue) => queue.settings.config.kind == QueueKind::Fifo,
        None => queue.as_str().ends_with(".fifo"),
    };
    if is_fifo && !topic.settings.config.key_required {
        let what = "Invalid parameter: Endpoint Reason: FIFO SQS Queues can not be subscribed to \
                    standard SNS topics";
        return Err(fault::parameter(what));
    }
    if !is_own {
        return subscribe_abroad(call, topic, request, (account, &queue)).await;
    }
    let name = queue_subscription_name(call, topic, &queue).await?;
    let config = queue_config(call, (topic, &name), request, queue)?;
    put(call, (topic, &name), config, request).await
}

/// The name of the queue's SNS subscription. One that was imported or applied from a file has
/// another name than this broker would derive.
async fn queue_subscription_name(call: &Call, topic: &Topic, queue: &Name) -> Result<Name, Fault> {
    let all = catalog::subscriptions(call, topic.name.as_str()).await?;
    let present = all.iter().find(|subscription| {
        let config = &subscription.settings.config;
        config.notification.as_ref().is_some_and(|it| it.loose)
            && matches!(&config.to, Destinations::Queue(to) if to == queue)
    });
    match present {
        Some(present) => Ok(present.name.clone()),
        None => catalog::subscription_name(topic, QUEUES, queue.as_str()),
    }
}

/// Checks that the caller may subscribe the queue to the topic, and returns the queue if it exists.
async fn known_queue(
    call: &Call,
    topic: &Topic,
    queue: &Name,
) -> Result<Option<Arc<Queue>>, Fault> {
    let to = DestinationRef::Queue(queue);
    call.auth()
        .authorize_delivery(call.principal, topic.name.as_str(), to)
        .await?;
    Ok(call.known_queue(queue.as_str()))
}

fn queue_config(
    call: &Call,
    (topic, name): (&Topic, &Name),
    request: &Request,
    queue: Name,
) -> Result<SubscriptionConfig, Fault> {
    let consumer = (QUEUES, request.endpoint.as_str());
    let mut config = settings::new(call, (topic, name), consumer, queue);
    let attributes = (By::Create, &request.attributes);
    settings::set(call, (topic, name), &mut config, attributes)?;
    Ok(config)
}

/// Subscribes a queue of another account. Until its policy lets the topic in, the subscription is
/// pending and leads nowhere; whoever subscribes the queue again then gets the messages.
async fn subscribe_abroad(
    call: &Call,
    topic: &Topic,
    request: &Request,
    (account, queue): (&str, &Name),
) -> Result<Arc<Subscription>, Fault> {
    let name = catalog::subscription_name(topic, QUEUES, &request.endpoint)?;
    let own = topic.name.clone();
    let present = call.subscription(own.as_str(), name.as_str()).await;
    if present.is_ok_and(|it| it.settings.config.is_pending()) {
        let any = Precondition::default();
        call.catalog()
            .delete_subscription(call.principal, own, name.clone(), &any)
            .await?;
    }
    // AWS clients may know the default account by another number. Its native number then names no
    // other account.
    if let Ok(full) = Name::new(&format!("{account}:{queue}"))
        && full.account() != Some(call.context().account())
    {
        let config = queue_config(call, (topic, &name), request, full)?;
        match put(call, (topic, &name), config, request).await {
            Err(fault) if fault.problem == "forbidden" => {}
            done => return done,
        }
    }
    let nowhere = endpoint::queue_name(&name)?;
    let mut config = queue_config(call, (topic, &name), request, nowhere)?;
    if let Some(notification) = &mut config.notification {
        notification.pending = true;
    }
    put(call, (topic, &name), config, request).await
}

/// Subscribes an HTTP endpoint, and sends it a confirmation request.
async fn subscribe_endpoint(
    call: &Call,
    topic: &Topic,
    request: &Request,
) -> Result<Arc<Subscription>, Fault> {
    let (protocol, url) = (request.protocol.as_str(), request.endpoint.as_str());
    if !url.starts_with(&format!("{protocol}://")) {
        let what = "Endpoint must match the specified protocol";
        return Err(fault::parameter(what));
    }
    // The name is public, so it must not depend on the password.
    let given = EndpointUrl::new(url);
    let url = given.masked();
    let name = catalog::subscription_name(topic, protocol, &url)?;
    let resource = Resource::Subscription(topic.name.as_str(), name.as_str());
    // Authorize first: the next step deletes expired subscriptions that others have made.
    call.authorize(Action::Put, resource).await?;
    endpoint::remove_unconfirmed(call, topic).await?;
    let own = endpoint::queue_name(&name)?;
    if given.is_masked() && call.known_queue(own.as_str()).is_none() {
        let what = "Endpoint Reason: the password is masked: provide the actual password";
        return Err(fault::parameter(what));
    }
    let authorization = given.authorization();
    let mut config = settings::new(call, (topic, &name), (protocol, &url), own);
    let attributes = (By::Create, &request.attributes);
    settings::set(call, (topic, &name), &mut config, attributes)?;
    if let Some(notification) = &mut config.notification {
        notification.pending = true;
    }
    endpoint::create(call, (topic, &name), &config, authorization.as_deref()).await?;
    let subscription = put(call, (topic, &name), config, request).await?;
    endpoint::resume(call, &name, authorization.as_deref()).await?;
    if subscription.settings.config.is_pending() {
        endpoint::ask(call, topic, &name, Question::Subscribe).await?;
    }
    Ok(subscription)
}

/// Creates a subscription; one that is there already must have the attributes that are asked for.
async fn put(
    call: &Call,
    (topic, name): (&Topic, &Name),
    config: SubscriptionConfig,
    request: &Request,
) -> Result<Arc<Subscription>, Fault> {
    match call.subscribe(topic, name.clone(), config).await {
        Ok(created) => Ok(created),
        Err(denied) if denied.code() == "precondition_failed" => {
            let (own, name_text) = (topic.name.as_str(), name.as_str());
            let present = call.subscription(own, name_text).await?;
            let mut config = present.settings.config.clone();
            let attributes = (By::Create, &request.attributes);
            settings::set(call, (topic, name), &mut config, attributes)?;
            if !settings::have_same_attributes(&config, &present.settings.config) {
                let what =
                    "Attributes Reason: Subscription already exists with different attributes";
                return Err(fault::parameter(what));
            }
            Ok(present)
        }
        Err(denied) => Err(denied.into()),
    }
}

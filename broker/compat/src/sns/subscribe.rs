//! `Subscribe`, for queues in the same account, queues in other accounts, and HTTP endpoints.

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
use super::endpoint::{self, Confirmation};
use super::fault::SetBy;
use super::settings::{self, SQS_PROTOCOL};
use super::{catalog, fault, list, phones};
use crate::aws::action::Output;
use crate::aws::call::{Call, parse_queue_arn};
use crate::aws::fault::Fault;

/// SNS protocols that the broker does not support.
const UNSUPPORTED_PROTOCOLS: [&str; 6] = [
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

impl Request {
    fn apply_attributes(
        &self,
        call: &Call,
        topic: &Topic,
        name: &Name,
        config: &mut SubscriptionConfig,
    ) -> Result<(), Fault> {
        settings::set(call, topic, name, config, SetBy::Create, &self.attributes)
    }
}

/// `Subscribe`. Subscribing the same endpoint again returns the existing subscription.
pub(super) async fn subscribe(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let returns_arn = optional_flag("ReturnSubscriptionArn", &request.return_subscription_arn)?;
    let topic = call.topic_of("TopicArn", request.topic_arn.as_deref())?;
    let topic = call.get::<Topic>(topic).await?;

    let protocol = request.protocol.as_str();
    let subscription = match protocol {
        SQS_PROTOCOL => subscribe_queue(call, &topic, &request).await?,
        "http" | "https" => subscribe_endpoint(call, &topic, &request).await?,
        "sms" if !phones::is_number(&request.endpoint) => {
            let message = format!("Invalid SMS endpoint: {}", request.endpoint);
            return Err(fault::plain(message));
        }
        other if UNSUPPORTED_PROTOCOLS.contains(&other) => {
            let reason = format!(
                "Protocol Reason: the broker supports sqs, http and https, but not {other}"
            );
            return Err(fault::parameter(reason));
        }
        other => {
            let reason = format!("Amazon SNS does not support this protocol string: {other}");
            return Err(fault::parameter(reason));
        }
    };

    let arn = if subscription.settings.config.is_pending() && !returns_arn {
        "pending confirmation".to_owned()
    } else {
        call.subscription_arn(topic.name.as_str(), subscription.name.as_str())
    };
    Ok(Output::new(&json!({ "SubscriptionArn": arn })))
}

/// Subscribes a queue, which need not exist yet.
async fn subscribe_queue(
    call: &Call,
    topic: &Topic,
    request: &Request,
) -> Result<Arc<Subscription>, Fault> {
    let address = parse_queue_arn(&request.endpoint);
    let address =
        address.and_then(|address| Some((address.account, Name::new(address.name).ok()?)));
    let (account, queue) = address.ok_or_else(|| fault::parameter("SQS endpoint ARN"))?;

    let is_same_account = account == call.settings.account;
    let existing_queue = if is_same_account {
        known_queue(call, topic, &queue).await?
    } else {
        None
    };
    let is_fifo = match existing_queue {
        Some(queue) => queue.settings.config.kind == QueueKind::Fifo,
        None => queue.as_str().ends_with(".fifo"),
    };
    if is_fifo && !topic.settings.config.key_required {
        let reason = "Invalid parameter: Endpoint Reason: FIFO SQS Queues can not be subscribed to \
                    standard SNS topics";
        return Err(fault::parameter(reason));
    }

    if !is_same_account {
        return subscribe_cross_account(call, topic, request, account, &queue).await;
    }
    let name = queue_subscription_name(call, topic, &queue).await?;
    let config = queue_config(call, topic, &name, request, queue)?;
    create_or_match(call, topic, &name, config, request).await
}

/// Returns the name of a queue's SNS subscription. An existing one is looked up first, because an
/// imported or applied subscription has a different name from the derived one.
async fn queue_subscription_name(call: &Call, topic: &Topic, queue: &Name) -> Result<Name, Fault> {
    let subscriptions = catalog::subscriptions(call, topic.name.as_str()).await?;
    // Only an SNS subscription to a queue is `loose`, which means that it outlives the queue.
    let existing = subscriptions.iter().find(|subscription| {
        let config = &subscription.settings.config;
        config
            .notification
            .as_ref()
            .is_some_and(|notification| notification.loose)
            && matches!(&config.to, Destinations::Queue(to) if to == queue)
    });
    match existing {
        Some(existing) => Ok(existing.name.clone()),
        None => catalog::subscription_name(topic, SQS_PROTOCOL, queue.as_str()),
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
    topic: &Topic,
    name: &Name,
    request: &Request,
    queue: Name,
) -> Result<SubscriptionConfig, Fault> {
    let mut config = settings::new(call, topic, name, SQS_PROTOCOL, &request.endpoint, queue);
    request.apply_attributes(call, topic, name, &mut config)?;
    Ok(config)
}

/// Subscribes a queue in another account. Until the queue's policy allows the topic, the
/// subscription is pending and delivers nothing. Subscribing again after that activates it.
async fn subscribe_cross_account(
    call: &Call,
    topic: &Topic,
    request: &Request,
    account: &str,
    queue: &Name,
) -> Result<Arc<Subscription>, Fault> {
    let name = catalog::subscription_name(topic, SQS_PROTOCOL, &request.endpoint)?;
    let topic_name = topic.name.clone();
    let existing = call.subscription(topic_name.as_str(), name.as_str()).await;
    if existing.is_ok_and(|subscription| subscription.settings.config.is_pending()) {
        let unconditional = Precondition::default();
        call.catalog()
            .delete_subscription(call.principal, topic_name, name.clone(), &unconditional)
            .await?;
    }

    // The default account can have a different number for AWS clients. Its native number must not
    // be mistaken for another account.
    if let Ok(qualified) = Name::new(&format!("{account}:{queue}"))
        && qualified.account() != Some(call.context().account())
    {
        let config = queue_config(call, topic, &name, request, qualified)?;
        match create_or_match(call, topic, &name, config, request).await {
            Err(fault) if fault.problem == "forbidden" => {}
            result => return result,
        }
    }

    // Not allowed yet: store a pending subscription, with a queue name that is never delivered to.
    let placeholder = endpoint::queue_name(&name)?;
    let mut config = queue_config(call, topic, &name, request, placeholder)?;
    if let Some(notification) = &mut config.notification {
        notification.pending = true;
    }
    create_or_match(call, topic, &name, config, request).await
}

/// Subscribes an HTTP endpoint, and sends it a confirmation request.
async fn subscribe_endpoint(
    call: &Call,
    topic: &Topic,
    request: &Request,
) -> Result<Arc<Subscription>, Fault> {
    let protocol = request.protocol.as_str();
    let url = request.endpoint.as_str();
    if !url.starts_with(&format!("{protocol}://")) {
        let reason = "Endpoint must match the specified protocol";
        return Err(fault::parameter(reason));
    }

    // The name is public, so it must not depend on the password.
    let endpoint_url = EndpointUrl::new(url);
    let url = endpoint_url.masked();
    let name = catalog::subscription_name(topic, protocol, &url)?;
    let resource = Resource::Subscription(topic.name.as_str(), name.as_str());
    // Authorize first: the next step deletes expired subscriptions that others have made.
    call.authorize(Action::Put, resource).await?;
    endpoint::remove_unconfirmed(call, topic).await?;

    let push_queue = endpoint::queue_name(&name)?;
    if endpoint_url.is_masked() && call.known_queue(push_queue.as_str()).is_none() {
        let reason = "Endpoint Reason: the password is masked: provide the actual password";
        return Err(fault::parameter(reason));
    }

    let authorization = endpoint_url.authorization();
    let mut config = settings::new(call, topic, &name, protocol, &url, push_queue);
    request.apply_attributes(call, topic, &name, &mut config)?;
    if let Some(notification) = &mut config.notification {
        notification.pending = true;
    }

    endpoint::create(call, topic, &name, &config, authorization.as_deref()).await?;
    let subscription = create_or_match(call, topic, &name, config, request).await?;
    endpoint::resume(call, &name, authorization.as_deref()).await?;
    if subscription.settings.config.is_pending() {
        endpoint::send_confirmation(call, topic, &name, Confirmation::Subscribe).await?;
    }
    Ok(subscription)
}

/// Creates a subscription. If it exists already, it must have the requested attributes.
async fn create_or_match(
    call: &Call,
    topic: &Topic,
    name: &Name,
    config: SubscriptionConfig,
    request: &Request,
) -> Result<Arc<Subscription>, Fault> {
    match call.subscribe(topic, name.clone(), config).await {
        Ok(created) => Ok(created),
        Err(error) if error.code() == "precondition_failed" => {
            let existing = call
                .subscription(topic.name.as_str(), name.as_str())
                .await?;
            let mut config = existing.settings.config.clone();
            request.apply_attributes(call, topic, name, &mut config)?;
            if !settings::have_same_attributes(&config, &existing.settings.config) {
                let reason =
                    "Attributes Reason: Subscription already exists with different attributes";
                return Err(fault::parameter(reason));
            }
            Ok(existing)
        }
        Err(error) => Err(error.into()),
    }
}

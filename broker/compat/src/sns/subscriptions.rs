//! The SNS actions that list, read and change subscriptions.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::SubscriptionConfig;
use millrace_model::catalog::{Subscription, Topic};
use millrace_service::{Principal, ServiceError, Span};
use serde::Deserialize;
use serde_json::{Value, json};

use super::arn::SubscriptionArn;
use super::fault::SetBy;
use super::{endpoint, fault, list, settings};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::caller::ALL;
use crate::precondition::{retry_conflicts, unchanged};

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    topic_arn: Option<String>,
    subscription_arn: Option<String>,
    // `aws::form` renames `AttributeName` to the plural, because it is a list in SQS.
    #[serde(alias = "AttributeNames")]
    attribute_name: String,
    attribute_value: String,
    next_token: Option<String>,
}

/// A subscription, and the topic whose settings apply to it.
pub(super) struct TopicSubscription {
    pub(super) topic: Arc<Topic>,
    pub(super) subscription: Arc<Subscription>,
}

/// A subscription in a list, which may span several topics.
struct ListEntry {
    topic: String,
    subscription: Arc<Subscription>,
}

/// Reports both a missing topic and a missing subscription as a missing subscription.
pub(super) fn to_fault(error: ServiceError) -> Fault {
    match error.code() {
        "topic_not_found" | "subscription_not_found" => fault::no_subscription(),
        _ => error.into(),
    }
}

/// `GetSubscriptionAttributes`.
pub(super) async fn get_attributes(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let arn = call.subscription_of(request.subscription_arn.as_deref())?;
    let arn = arn.ok_or_else(fault::no_subscription)?;
    let current = find(call, call.principal, &arn).await?;
    let description = settings::describe(call, &current.topic, &current.subscription);
    Ok(Output::new(&json!({ "Attributes": description })))
}

pub(super) async fn find(
    call: &Call,
    principal: Principal,
    arn: &SubscriptionArn,
) -> Result<TopicSubscription, Fault> {
    let catalog = call.catalog();
    let SubscriptionArn { topic, name } = arn;
    let subscription = catalog.subscription(principal, topic.as_str(), name.as_str());
    let subscription = subscription.await.map_err(to_fault)?;
    // The permission to read the subscription covers its topic's settings.
    let topic = catalog.get::<Topic>(Principal::BROKER, topic.as_str());
    let topic = topic.await.map_err(to_fault)?;
    Ok(TopicSubscription {
        topic,
        subscription,
    })
}

/// `SetSubscriptionAttributes`.
pub(super) async fn set_attributes(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let arn = call.subscription_of(request.subscription_arn.as_deref())?;
    let arn = arn.ok_or_else(fault::no_subscription)?;
    let attributes = BTreeMap::from([(request.attribute_name, request.attribute_value)]);
    let set = |topic: &Topic, config: &mut SubscriptionConfig| {
        settings::set(call, topic, &arn.name, config, SetBy::Update, &attributes)
    };
    let TopicSubscription {
        topic,
        subscription,
    } = edit(call, call.principal, &arn, set).await?;
    if endpoint::has_push_queue(call, &topic, &subscription) {
        let config = &subscription.settings.config;
        endpoint::change(call, &topic, &arn.name, config).await?;
    }
    Ok(Output::empty())
}

/// Changes a part of a subscription, and retries after a concurrent change.
pub(super) async fn edit(
    call: &Call,
    principal: Principal,
    arn: &SubscriptionArn,
    change: impl Fn(&Topic, &mut SubscriptionConfig) -> Result<(), Fault>,
) -> Result<TopicSubscription, Fault> {
    retry_conflicts(|| async {
        let mut current = find(call, principal, arn).await?;
        let mut config = current.subscription.settings.config.clone();
        change(&current.topic, &mut config)?;
        let precondition = unchanged(current.subscription.settings.version);
        let catalog = call.catalog();
        let SubscriptionArn { topic, name } = arn.clone();
        let put = catalog.put_subscription(principal, topic, name, config, &precondition);
        // `thing` is the subscription as it was stored.
        current.subscription = put.await.map_err(to_fault)?.thing;
        Ok(current)
    })
    .await
}

fn summarize(call: &Call, entry: &ListEntry) -> Value {
    let ListEntry {
        topic,
        subscription,
    } = entry;
    let config = &subscription.settings.config;
    let settings::Consumer { protocol, endpoint } = settings::consumer(call, config);
    let arn = if config.is_pending() {
        "PendingConfirmation".to_owned()
    } else {
        call.subscription_arn(topic, subscription.name.as_str())
    };
    json!({
        "SubscriptionArn": arn,
        "Owner": call.settings.account,
        "Protocol": protocol,
        "Endpoint": endpoint,
        "TopicArn": call.topic_arn(topic),
    })
}

/// Returns a page of the subscriptions after the name `after`. One extra subscription at the end
/// shows that another page follows.
async fn read_page(call: &Call, topic: &str, after: &str) -> Result<Vec<ListEntry>, Fault> {
    let span = list::span(after);
    let listing = call.catalog().subscriptions(call.principal, topic, span);
    let to_entry = |(_, subscription)| ListEntry {
        topic: topic.to_owned(),
        subscription,
    };
    Ok(listing.await?.into_iter().map(to_entry).collect())
}

/// Builds the response for the first page of `entries`. Its token encodes `TOPIC/SUBSCRIPTION`.
fn page_response(call: &Call, mut entries: Vec<ListEntry>) -> Output {
    let has_more = entries.len() > list::PAGE;
    entries.truncate(list::PAGE);
    let summaries = entries.iter().map(|entry| summarize(call, entry));
    let mut page = json!({ "Subscriptions": summaries.collect::<Vec<_>>() });
    if has_more && let Some(last) = entries.last() {
        let after = format!("{}/{}", last.topic, last.subscription.name);
        page["NextToken"] = list::encode_token(&after).into();
    }
    Output::new(&page)
}

/// `ListSubscriptionsByTopic`.
pub(super) async fn list_of_topic(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let topic = call.topic_of("TopicArn", request.topic_arn.as_deref())?;
    let after = list::decode_token(request.next_token.as_deref())?;
    let after = after.split_once('/').map_or("", |(_, name)| name);
    Ok(page_response(call, read_page(call, topic, after).await?))
}

/// `ListSubscriptions`.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let after = list::decode_token(request.next_token.as_deref())?;
    let (topic, name) = after.split_once('/').unwrap_or_default();
    let mut entries = match topic {
        "" => Vec::new(),
        // The topic may have been deleted since the previous page.
        topic => read_page(call, topic, name).await.unwrap_or_default(),
    };

    // Continue with all topics whose names sort after the token's topic.
    let later_topics = Span {
        after: topic,
        ..ALL
    };
    let catalog = call.catalog();
    let topics = catalog.list::<Topic>(call.principal, later_topics).await?;
    for topic in topics
        .iter()
        .filter(|topic| catalog.has_subscriptions(topic))
    {
        if entries.len() > list::PAGE {
            break;
        }
        entries.extend(read_page(call, topic.name.as_str(), "").await?);
    }
    Ok(page_response(call, entries))
}

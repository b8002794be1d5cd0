//! Subscriptions: list, show, change.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::{Name, SubscriptionConfig};
use millrace_service::{Principal, ServiceError, Span};
use serde::Deserialize;
use serde_json::{Value, json};

use super::fault::By;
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

/// Reports both a missing topic and a missing subscription as a missing subscription.
pub(super) fn gone(denied: ServiceError) -> Fault {
    match denied.code() {
        "topic_not_found" | "subscription_not_found" => fault::no_subscription(),
        _ => denied.into(),
    }
}

/// `GetSubscriptionAttributes`.
pub(super) async fn show(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let names = call.subscription_of(request.subscription_arn.as_deref())?;
    let (topic, name) = names.ok_or_else(fault::no_subscription)?;
    let (topic, subscription) = find(call, call.principal, &topic, &name).await?;
    let shown = settings::of(call, &topic, &subscription);
    Ok(Output::of(&json!({ "Attributes": shown })))
}

/// A subscription with its topic.
pub(super) async fn find(
    call: &Call,
    principal: Principal,
    topic: &Name,
    name: &Name,
) -> Result<(Arc<Topic>, Arc<Subscription>), Fault> {
    let catalog = call.catalog();
    let subscription = catalog.subscription(principal, topic.as_str(), name.as_str());
    let subscription = subscription.await.map_err(gone)?;
    // The settings of its topic hold for the subscription.
    let topic = catalog.get::<Topic>(Principal::BROKER, topic.as_str());
    Ok((topic.await.map_err(gone)?, subscription))
}

/// `SetSubscriptionAttributes`.
pub(super) async fn change(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let names = call.subscription_of(request.subscription_arn.as_deref())?;
    let names = names.ok_or_else(fault::no_subscription)?;
    let attributes = BTreeMap::from([(request.attribute_name, request.attribute_value)]);
    let set = |topic: &Topic, config: &mut SubscriptionConfig| {
        settings::set(call, (topic, &names.1), config, (By::Set, &attributes))
    };
    let (topic, subscription) = edit(call, call.principal, &names, set).await?;
    if endpoint::has_own_queue(call, &topic, &subscription) {
        let config = &subscription.settings.config;
        endpoint::change(call, (&topic, &names.1), config).await?;
    }
    Ok(Output::nothing())
}

/// Changes a part of a subscription, and retries after a concurrent change.
pub(super) async fn edit(
    call: &Call,
    principal: Principal,
    (topic, name): &(Name, Name),
    change: impl Fn(&Topic, &mut SubscriptionConfig) -> Result<(), Fault>,
) -> Result<(Arc<Topic>, Arc<Subscription>), Fault> {
    retry_conflicts(|| async {
        let (found, subscription) = find(call, principal, topic, name).await?;
        let mut config = subscription.settings.config.clone();
        change(&found, &mut config)?;
        let unchanged = unchanged(subscription.settings.version);
        let (catalog, topic, name) = (call.catalog(), topic.clone(), name.clone());
        let put = catalog.put_subscription(principal, topic, name, config, &unchanged);
        Ok((found, put.await.map_err(gone)?.thing))
    })
    .await
}

fn shown(call: &Call, topic: &str, subscription: &Subscription) -> Value {
    let config = &subscription.settings.config;
    let (protocol, endpoint) = settings::consumer(call, config);
    let arn = match config.is_pending() {
        true => "PendingConfirmation".to_owned(),
        false => call.subscription_arn(topic, subscription.name.as_str()),
    };
    json!({
        "SubscriptionArn": arn,
        "Owner": call.settings.account,
        "Protocol": protocol,
        "Endpoint": endpoint,
        "TopicArn": call.topic_arn(topic),
    })
}

/// A page of the subscriptions after this name, plus one more if another page follows.
async fn of_topic(
    call: &Call,
    topic: &str,
    after: &str,
) -> Result<Vec<(String, Arc<Subscription>)>, Fault> {
    let span = list::span(after);
    let found = call.catalog().subscriptions(call.principal, topic, span);
    let found = found.await?.into_iter();
    Ok(found.map(|(_, it)| (topic.to_owned(), it)).collect())
}

fn page(call: &Call, mut found: Vec<(String, Arc<Subscription>)>) -> Output {
    let is_cut = found.len() > list::PAGE;
    found.truncate(list::PAGE);
    let all = found.iter().map(|(topic, it)| shown(call, topic, it));
    let mut page = json!({ "Subscriptions": all.collect::<Vec<_>>() });
    if let Some((topic, last)) = found.last().filter(|_| is_cut) {
        page["NextToken"] = list::token(&format!("{topic}/{}", last.name)).into();
    }
    Output::of(&page)
}

/// `ListSubscriptionsByTopic`.
pub(super) async fn list_of_topic(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let topic = call.topic_of("TopicArn", request.topic_arn.as_deref())?;
    let after = list::after(request.next_token.as_deref())?;
    let after = after.split_once('/').map_or("", |(_, name)| name);
    Ok(page(call, of_topic(call, topic, after).await?))
}

/// `ListSubscriptions`.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let after = list::after(request.next_token.as_deref())?;
    let (topic, name) = after.split_once('/').unwrap_or_default();
    let mut found = match topic {
        "" => Vec::new(),
        // The topic may be gone since the page before.
        topic => of_topic(call, topic, name).await.unwrap_or_default(),
    };
    let span = Span {
        after: topic,
        ..ALL
    };
    let catalog = call.catalog();
    let topics = catalog.list::<Topic>(call.principal, span).await?;
    for topic in topics.iter().filter(|it| catalog.has_subscriptions(it)) {
        if found.len() > list::PAGE {
            break;
        }
        found.extend(of_topic(call, topic.name.as_str(), "").await?);
    }
    Ok(page(call, found))
}

//! What the newer API tells of queues, topics and subscriptions: everything at once.

use millrace_model::Name;
use serde_json::{Value, json};

use super::attributes::{self, queue_id};
use super::call::{Api, Call, Output};
use super::fault::Fault;
use super::lists::{PAGE_MAX, Page, queue_page, subscription_page, topic_page};
use super::{subscriptions as subscription, topics as topic_of};

/// `DescribeQueueDetail`, or `DescribeCmqQueues`.
pub(super) async fn queues(call: &Call) -> Result<Output, Fault> {
    let page = queue_page(call).await?;
    let mut items = Vec::with_capacity(page.items.len());
    for queue in &page.items {
        items.push(described(call, queue.name.as_str()).await?);
    }
    let name = list_name(call, "queue");
    let shape = json!({ "totalCount": page.total, name: items });
    Ok(Output::of(&shape))
}

/// `DescribeCmqQueueDetail`.
pub(super) async fn queue(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("queueName")?;
    let queue = described(call, name).await?;
    Ok(Output::of(&json!({ "queueDescribe": queue })))
}

async fn described(call: &Call, name: &str) -> Result<Value, Fault> {
    let counted = call.catalog().counted_queue(call.principal, name).await?;
    let mut shown = attributes::of(call, &counted.queue, &counted.counters);
    let sources = call.source_queues(name).await?;
    shown["deadLetterSource"] = sources.iter().map(|name| source(call, name)).collect();
    Ok(shown)
}

/// A queue whose dead letters go to another one.
fn source(call: &Call, name: &Name) -> Value {
    let queue = call.known_queue(name.as_str());
    json!({ "queueId": queue.map(|queue| queue_id(&queue)), "queueName": name })
}

/// `DescribeDeadLetterSourceQueues`.
pub(super) async fn sources(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("deadLetterQueueName")?;
    let sources = call.source_queues(name).await?;
    let page = Page::of(call, ("sourceQueueName", PAGE_MAX), sources, Name::as_str)?;
    Ok(page.told("queueSet", |name| source(call, name)))
}

/// `DescribeTopicDetail`, or `DescribeCmqTopics`.
pub(super) async fn topics(call: &Call) -> Result<Output, Fault> {
    let page = topic_page(call).await?;
    let name = list_name(call, "topic");
    Ok(page.told(&name, |topic| topic_of::of(call, topic)))
}

/// `DescribeCmqTopicDetail`.
pub(super) async fn topic(call: &Call) -> Result<Output, Fault> {
    let topic = topic_of::topic(call).await?;
    let topic = topic_of::of(call, &topic);
    Ok(Output::of(&json!({ "topicDescribe": topic })))
}

/// `DescribeSubscriptionDetail`.
pub(super) async fn subscriptions(call: &Call) -> Result<Output, Fault> {
    let page = subscription_page(call).await?;
    let mut items = Vec::with_capacity(page.items.len());
    for one in &page.items {
        items.push(subscription::of(call, one).await?);
    }
    let told = json!({ "totalCount": page.total, "subscriptionSet": items });
    Ok(Output::of(&told))
}

/// `cmq` has sets where `tdmq` has lists.
fn list_name(call: &Call, noun: &str) -> String {
    match call.api {
        Api::Tdmq => format!("{noun}List"),
        Api::Old | Api::Cmq => format!("{noun}Set"),
    }
}

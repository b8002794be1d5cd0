//! The `Describe` actions of API version 3, which return all attributes of each listed resource.

use millrace_model::Name;
use serde_json::{Value, json};

use super::attributes::{self, queue_id};
use super::call::{Api, Call, Output};
use super::fault::Fault;
use super::lists::{PAGE_MAX, Page, queue_page, subscription_page, topic_page};
use super::{subscriptions, topics};

/// `DescribeQueueDetail`, or `DescribeCmqQueues`.
pub(super) async fn queues(call: &Call) -> Result<Output, Fault> {
    let page = queue_page(call).await?;
    let mut items = Vec::with_capacity(page.items.len());
    for queue in &page.items {
        items.push(describe_queue(call, queue.name.as_str()).await?);
    }
    let name = list_name(call, "queue");
    let shape = json!({ "totalCount": page.total, name: items });
    Ok(Output::new(&shape))
}

/// `DescribeCmqQueueDetail`.
pub(super) async fn queue(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("queueName")?;
    let queue = describe_queue(call, name).await?;
    Ok(Output::new(&json!({ "queueDescribe": queue })))
}

async fn describe_queue(call: &Call, name: &str) -> Result<Value, Fault> {
    let counted = call.catalog().counted_queue(call.principal, name).await?;
    let mut description = attributes::describe(call, &counted.queue, &counted.counters);
    let sources = call.source_queues(name).await?;
    description["deadLetterSource"] = sources.iter().map(|name| source(call, name)).collect();
    Ok(description)
}

/// Describes a source queue of a dead-letter queue.
fn source(call: &Call, name: &Name) -> Value {
    let queue = call.known_queue(name.as_str());
    json!({ "queueId": queue.map(|queue| queue_id(&queue)), "queueName": name })
}

/// `DescribeDeadLetterSourceQueues`.
pub(super) async fn sources(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("deadLetterQueueName")?;
    let sources = call.source_queues(name).await?;
    let page = Page::select(call, "sourceQueueName", PAGE_MAX, sources, Name::as_str)?;
    Ok(page.to_output("queueSet", |name| source(call, name)))
}

/// `DescribeTopicDetail`, or `DescribeCmqTopics`.
pub(super) async fn topics(call: &Call) -> Result<Output, Fault> {
    let page = topic_page(call).await?;
    let name = list_name(call, "topic");
    Ok(page.to_output(&name, |topic| topics::describe(call, topic)))
}

/// `DescribeCmqTopicDetail`.
pub(super) async fn topic(call: &Call) -> Result<Output, Fault> {
    let topic = topics::topic(call).await?;
    let topic = topics::describe(call, &topic);
    Ok(Output::new(&json!({ "topicDescribe": topic })))
}

/// `DescribeSubscriptionDetail`.
pub(super) async fn subscriptions(call: &Call) -> Result<Output, Fault> {
    let page = subscription_page(call).await?;
    let mut items = Vec::with_capacity(page.items.len());
    for subscription in &page.items {
        items.push(subscriptions::describe(call, subscription).await?);
    }
    let shape = json!({ "totalCount": page.total, "subscriptionSet": items });
    Ok(Output::new(&shape))
}

/// Returns the name of a response's list, which ends in `Set` for `cmq` and `List` for `tdmq`.
fn list_name(call: &Call, noun: &str) -> String {
    match call.api {
        Api::Tdmq => format!("{noun}List"),
        Api::V2 | Api::Cmq => format!("{noun}Set"),
    }
}

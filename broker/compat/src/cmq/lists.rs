//! Filters and paginates lists of queues, topics and subscriptions.

use std::sync::Arc;

use millrace_model::catalog::{Queue, Subscription, Topic};
use serde_json::{Value, json};

use super::attributes::queue_id;
use super::call::{Api, Call, Output};
use super::endpoint;
use super::fault::Fault;
use super::subscriptions::subscription_id;
use super::topics::topic_id;
use crate::caller::ALL;

/// The page size if the request has no `limit`.
const PAGE_DEFAULT: usize = 20;

/// The largest `limit` for queues, topics and source queues.
pub(super) const PAGE_MAX: u64 = 50;
/// The largest `limit` for subscriptions.
const SUBSCRIPTIONS_MAX: u64 = 100;

/// One page of a list, and the length of the whole list.
pub(super) struct Page<T> {
    pub(super) total: usize,
    pub(super) items: Vec<T>,
}

impl<T> Page<T> {
    /// Filters `items` by the request's search parameters, and selects the requested page.
    /// `parameter` is the name filter of this list, such as `queueName`.
    pub(super) fn select(
        call: &Call,
        parameter: &str,
        limit_max: u64,
        mut items: Vec<T>,
        name: impl Fn(&T) -> &str,
    ) -> Result<Self, Fault> {
        let parameters = &call.parameters;

        // The name filter is an exact match in `cmq`, and a substring in `tdmq`.
        let name_filter = parameters.text(parameter);
        let (substring, exact) = match call.api {
            Api::V2 => (None, None),
            Api::Cmq => (None, name_filter),
            Api::Tdmq => (name_filter, None),
        };
        let search_word = parameters.text("searchWord");
        let filter_value = parameters.text("filters.0.Values.0");
        let word = search_word.or(filter_value).or(substring).unwrap_or("");
        let listed_names = parameters.list(&format!("{parameter}List"))?;

        items.retain(|item| {
            let name = name(item);
            name.contains(word)
                && exact.is_none_or(|exact| name == exact)
                && (listed_names.is_empty() || listed_names.contains(&name))
        });

        let offset = parameters.number("offset", 0, u32::MAX.into())?;
        let limit = parameters.number("limit", 0, limit_max)?;
        let total = items.len();
        let items = items.into_iter().skip(offset.unwrap_or(0));
        Ok(Self {
            total,
            items: items.take(limit.unwrap_or(PAGE_DEFAULT)).collect(),
        })
    }

    /// Builds a response with the items in the member `name`.
    pub(super) fn to_output(&self, name: &str, item: impl Fn(&T) -> Value) -> Output {
        let items: Value = self.items.iter().map(item).collect();
        Output::new(&json!({ "totalCount": self.total, name: items }))
    }
}

/// Returns the requested page of queues, without the push queues of HTTP subscriptions.
pub(super) async fn queue_page(call: &Call) -> Result<Page<Arc<Queue>>, Fault> {
    let mut queues = call.catalog().list::<Queue>(call.principal, ALL).await?;
    queues.retain(|queue| !endpoint::is_push_queue(&queue.settings.config));
    if let Some(key) = call.parameters.text("tagKey") {
        queues.retain(|queue| queue.settings.config.labels.get(key).is_some());
    }
    Page::select(call, "queueName", PAGE_MAX, queues, |queue| {
        queue.name.as_str()
    })
}

pub(super) async fn topic_page(call: &Call) -> Result<Page<Arc<Topic>>, Fault> {
    let mut topics = call.catalog().list::<Topic>(call.principal, ALL).await?;
    if let Some(key) = call.parameters.text("tagKey") {
        topics.retain(|topic| topic.settings.config.labels.get(key).is_some());
    }
    Page::select(call, "topicName", PAGE_MAX, topics, |topic| {
        topic.name.as_str()
    })
}

pub(super) async fn subscription_page(call: &Call) -> Result<Page<Arc<Subscription>>, Fault> {
    let topic = call.parameters.required("topicName")?;
    let entries = call.catalog().subscriptions(call.principal, topic, ALL);
    let items = entries
        .await?
        .into_iter()
        .map(|(_, subscription)| subscription)
        .collect();
    Page::select(
        call,
        "subscriptionName",
        SUBSCRIPTIONS_MAX,
        items,
        |subscription| subscription.name.as_str(),
    )
}

/// `ListQueue`.
pub(super) async fn queues(call: &Call) -> Result<Output, Fault> {
    let page = queue_page(call).await?;
    Ok(page.to_output(
        "queueList",
        |queue| json!({ "queueId": queue_id(queue), "queueName": queue.name }),
    ))
}

/// `ListTopic`.
pub(super) async fn topics(call: &Call) -> Result<Output, Fault> {
    let page = topic_page(call).await?;
    Ok(page.to_output(
        "topicList",
        |topic| json!({ "topicId": topic_id(topic), "topicName": topic.name }),
    ))
}

/// `ListSubscriptionByTopic`.
pub(super) async fn subscriptions(call: &Call) -> Result<Output, Fault> {
    let page = subscription_page(call).await?;
    Ok(page.to_output("subscriptionList", |subscription| {
        let endpoint = endpoint::describe(call, subscription);
        json!({
            "subscriptionId": subscription_id(subscription),
            "subscriptionName": subscription.name,
            "protocol": endpoint.protocol,
            "endpoint": endpoint.address,
        })
    }))
}

//! Lists of queues, topics and subscriptions, in pages.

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

/// Items of a page when the request names no limit.
const PAGE_DEFAULT: usize = 20;

/// Most queues, topics or sources of a page, and most subscriptions.
pub(super) const PAGE_MAX: u64 = 50;
pub(super) const SUBSCRIPTIONS_MAX: u64 = 100;

/// A part of a list, and how long the list is.
pub(super) struct Page<T> {
    pub(super) total: usize,
    pub(super) items: Vec<T>,
}

impl<T> Page<T> {
    /// The requested page of the items whose names match the search. `parameter` is the request's
    /// parameter for such a name, as in `queueName`.
    ///
    /// # Errors
    /// 10350, or 10360.
    pub(super) fn of(
        call: &Call,
        (parameter, most): (&str, u64),
        mut all: Vec<T>,
        name: impl Fn(&T) -> &str,
    ) -> Result<Self, Fault> {
        let given = &call.parameters;
        // In the newer API, one name is a filter of its own.
        let own = given.text(parameter);
        let (own_word, exact) = match call.api {
            Api::Old => (None, None),
            Api::Cmq => (None, own),
            Api::Tdmq => (own, None),
        };
        let word = given
            .text("searchWord")
            .or_else(|| given.text("filters.0.Values.0"));
        let word = word.or(own_word).unwrap_or_default();
        let listed = given.list(&format!("{parameter}List"))?;
        all.retain(|item| {
            let name = name(item);
            name.contains(word)
                && exact.is_none_or(|exact| name == exact)
                && (listed.is_empty() || listed.contains(&name))
        });
        let offset = given.number("offset", 0, u32::MAX.into())?.unwrap_or(0);
        let limit = given.number("limit", 0, most)?.unwrap_or(PAGE_DEFAULT);
        Ok(Self {
            total: all.len(),
            items: all.into_iter().skip(offset).take(limit).collect(),
        })
    }

    /// The page as an answer, under this name.
    pub(super) fn told(&self, name: &str, item: impl Fn(&T) -> Value) -> Output {
        let items: Value = self.items.iter().map(item).collect();
        Output::of(&json!({ "totalCount": self.total, name: items }))
    }
}

/// The page of queues that a request asks for, without those behind HTTP endpoints.
pub(super) async fn queue_page(call: &Call) -> Result<Page<Arc<Queue>>, Fault> {
    let mut all = call.catalog().list::<Queue>(call.principal, ALL).await?;
    all.retain(|queue| !endpoint::is_one(&queue.settings.config));
    if let Some(key) = call.parameters.text("tagKey") {
        all.retain(|queue| queue.settings.config.labels.get(key).is_some());
    }
    Page::of(call, ("queueName", PAGE_MAX), all, |it| it.name.as_str())
}

/// The page of topics that a request asks for.
pub(super) async fn topic_page(call: &Call) -> Result<Page<Arc<Topic>>, Fault> {
    let mut all = call.catalog().list::<Topic>(call.principal, ALL).await?;
    if let Some(key) = call.parameters.text("tagKey") {
        all.retain(|topic| topic.settings.config.labels.get(key).is_some());
    }
    Page::of(call, ("topicName", PAGE_MAX), all, |it| it.name.as_str())
}

/// The page of subscriptions that a request asks for.
pub(super) async fn subscription_page(call: &Call) -> Result<Page<Arc<Subscription>>, Fault> {
    let topic = call.parameters.required("topicName")?;
    let all = call.catalog().subscriptions(call.principal, topic, ALL);
    let kind = ("subscriptionName", SUBSCRIPTIONS_MAX);
    let all = all.await?.into_iter().map(|(_, subscription)| subscription);
    Page::of(call, kind, all.collect(), |it| it.name.as_str())
}

/// `ListQueue`.
pub(super) async fn queues(call: &Call) -> Result<Output, Fault> {
    let page = queue_page(call).await?;
    Ok(page.told(
        "queueList",
        |queue| json!({ "queueId": queue_id(queue), "queueName": queue.name }),
    ))
}

/// `ListTopic`.
pub(super) async fn topics(call: &Call) -> Result<Output, Fault> {
    let page = topic_page(call).await?;
    Ok(page.told(
        "topicList",
        |topic| json!({ "topicId": topic_id(topic), "topicName": topic.name }),
    ))
}

/// `ListSubscriptionByTopic`.
pub(super) async fn subscriptions(call: &Call) -> Result<Output, Fault> {
    let page = subscription_page(call).await?;
    Ok(page.told("subscriptionList", |subscription| {
        let (protocol, endpoint) = endpoint::of(call, subscription);
        json!({
            "subscriptionId": subscription_id(subscription),
            "subscriptionName": subscription.name,
            "protocol": protocol,
            "endpoint": endpoint,
        })
    }))
}

//! `PUT|GET|DELETE /v1/topics/{topic}/subscriptions/{subscription}` and the list of them.

use std::borrow::Cow;

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::Query;
use millrace_gateway::http::shape::Shape;
use millrace_gateway::http::{etag, json, page};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::Response;
use millrace_model::SubscriptionConfig;
use millrace_service::Subscribed;

use crate::api::catalog::resource::read_config;
use crate::api::catalog::usage::{ParkedCount, SubscriptionCounters};
use crate::api::catalog::view::{Kind, View};

/// A subscription as answers show it.
pub(crate) type SubscriptionView<'a> = View<'a, SubscriptionConfig>;

impl Kind for SubscriptionConfig {
    const NAME: &'static str = "Subscription";
    const HAS_TOPIC: bool = true;

    fn counters() -> Option<Shape> {
        Some(Shape::of::<SubscriptionCounters>())
    }

    fn shown(&self) -> Cow<'_, Self> {
        let mut shown = Cow::Borrowed(self);
        let notification = self.notification.as_ref();
        if let Some(link) = notification.and_then(|it| it.link_without_token())
            && let Some(notification) = &mut shown.to_mut().notification
        {
            notification.unsubscribe_url = Some(link.to_owned());
        }
        shown
    }
}

/// Lists the subscriptions of a topic, with `?usage=true` each with its counters.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let (service, topic) = (call.service(), call.param("topic"));
    let found = service
        .catalog()
        .subscriptions(call.principal, topic, query.span());
    let page = page::by_name(
        &counted(&call, &query, Some(topic), found.await?).await?,
        query.limit(),
        |((_, subscription), _)| &subscription.name,
        |((_, subscription), parked)| {
            View::new(&subscription.name, &subscription.settings).counted(*parked)
        },
    );
    Ok(json::answer(StatusCode::OK, &page))
}

/// Lists the subscriptions of all topics.
pub(crate) async fn list_all(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let found = call
        .service()
        .catalog()
        .all_subscriptions(call.principal, query.span());
    let page = page::by_name(
        &counted(&call, &query, None, found.await?).await?,
        query.limit(),
        |((route, subscription), _)| format!("{}/{}", route.topic.name, subscription.name),
        |((route, subscription), parked)| {
            let view = View::new(&subscription.name, &subscription.settings);
            view.of(&route.topic.name).counted(*parked)
        },
    );
    Ok(json::answer(StatusCode::OK, &page))
}

/// The subscriptions, each with the number of its parked events if the query asks for usage.
async fn counted(
    call: &Call,
    query: &Query,
    topic: Option<&str>,
    found: Vec<Subscribed>,
) -> Result<Vec<(Subscribed, Option<ParkedCount>)>, Failure> {
    let mut parked = Vec::new();
    if query.flag("usage") {
        let shown = &found[..found.len().min(query.limit() as usize)];
        let (service, prefix) = (call.service(), query.span().prefix);
        let counts = service
            .catalog()
            .parked_usage(call.principal, topic, prefix, shown);
        parked = counts.await?;
    }
    parked.resize(found.len(), None);
    let parked = parked.into_iter().map(|count| count.map(ParkedCount));
    Ok(found.into_iter().zip(parked).collect())
}

/// Shows a subscription.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let (topic, name) = (call.param("topic"), call.param("subscription"));
    let found = call
        .service()
        .catalog()
        .subscription(call.principal, topic, name);
    let found = found.await?;
    View::new(&found.name, &found.settings).conditional_response(&call)
}

/// Creates or changes a subscription, once its plugin has accepted the configuration. A repeated
/// request changes nothing.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let (topic, name) = (call.name("topic")?, call.name("subscription")?);
    let config = read_config(&mut call, &name).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let service = call.service();
    let put =
        service
            .catalog()
            .put_subscription(call.principal, topic, name, config, &precondition);
    let put = put.await?;
    let view = View::new(&put.thing.name, &put.thing.settings);
    Ok(view.response(json::put_status(put.is_new)))
}

/// Deletes a subscription with its parked events.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let (topic, name) = (call.name("topic")?, call.name("subscription")?);
    let deleted =
        call.service()
            .catalog()
            .delete_subscription(call.principal, topic, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

//! `PUT|GET|DELETE /v1/topics/{topic}/subscriptions/{subscription}` and the list of them.

use std::borrow::Cow;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::shape::Shape;
use millrace_gateway::http::{etag, json, page};
use millrace_model::SubscriptionConfig;
use millrace_service::SubscriptionName;

use crate::api::catalog::resource::read_config;
use crate::api::catalog::usage::{Counters, SubscriptionCounters};
use crate::api::catalog::view::{Kind, View};
use crate::api::reply::{Reply, no_content, ok};

/// A subscription as responses show it.
pub(crate) type SubscriptionView<'a> = View<'a, SubscriptionConfig>;

impl Kind for SubscriptionConfig {
    const NAME: &'static str = "Subscription";
    const HAS_TOPIC: bool = true;
    const OWN_FIELDS: &'static [&'static str] = &["change", "dormant"];

    fn counters() -> Option<Shape> {
        Some(Shape::of::<SubscriptionCounters>())
    }

    fn shown(&self) -> Cow<'_, Self> {
        let mut shown = Cow::Borrowed(self);
        let notification = self.notification.as_ref();
        if let Some(link) = notification.and_then(|notification| notification.link_without_token())
            && let Some(notification) = &mut shown.to_mut().notification
        {
            notification.unsubscribe_url = Some(link.to_owned());
        }
        shown
    }
}

/// Lists the subscriptions of the topic in the path, or of all topics if the path has none.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let catalog = call.service().catalog();
    let principal = call.principal;
    let span = query.span();
    let topic = call.params.get(call.head.uri.path(), "topic");
    let subscriptions = match topic {
        Some(topic) => catalog.subscriptions(principal, topic, span).await?,
        None => catalog.all_subscriptions(principal, span).await?,
    };

    let mut parked = Vec::new();
    if query.flag("usage") {
        let listed = &subscriptions[..subscriptions.len().min(span.limit as usize)];
        parked = catalog.parked_usage(principal, topic, span, listed).await?;
    }
    parked.resize(subscriptions.len(), None);

    // A list of all topics names each subscription with its topic.
    let counters = |parked| Counters::Subscription(SubscriptionCounters { parked });
    let with_parked: Vec<_> = subscriptions.into_iter().zip(parked).collect();
    let page = page::by_name(
        &with_parked,
        span.limit,
        |((route, subscription), _)| match topic {
            Some(_) => subscription.name.to_string(),
            None => format!("{}/{}", route.topic.name, subscription.name),
        },
        |((route, subscription), parked)| {
            let view = View::of_subscription(subscription);
            let view = view.counted(parked.map(counters));
            match topic {
                Some(_) => view,
                None => view.of(&route.topic.name),
            }
        },
    );
    Ok(ok(&page))
}

pub(crate) async fn show(call: Call) -> Reply {
    let SubscriptionName { topic, name } = call.subscription();
    let catalog = call.service().catalog();
    let subscription = catalog.subscription(call.principal, topic, name).await?;
    View::of_subscription(&subscription).conditional_response(&call)
}

/// Creates or changes a subscription, once its plugin has accepted the configuration. A repeated
/// request changes nothing.
pub(crate) async fn put(mut call: Call) -> Reply {
    super::project::enter(&mut call)?;
    let topic = call.name("topic")?;
    let name = call.name("subscription")?;
    let config = read_config(&mut call, &name).await?;
    let precondition = etag::precondition(&call.head.headers)?;

    let catalog = call.service().catalog();
    let put = catalog.put_subscription(call.principal, topic, name, config, &precondition);
    let put = put.await?;
    let view = View::of_subscription(&put.thing);
    Ok(view.response(json::put_status(put.is_new)))
}

/// Deletes a subscription with its parked events.
pub(crate) async fn delete(call: Call) -> Reply {
    let precondition = etag::precondition(&call.head.headers)?;
    let topic = call.name("topic")?;
    let name = call.name("subscription")?;

    let catalog = call.service().catalog();
    let deleted = catalog.delete_subscription(call.principal, topic, name, &precondition);
    deleted.await?;
    Ok(no_content())
}

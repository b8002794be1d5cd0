//! Event Grid namespaces of Azure: events are published to topics, and pulled from subscriptions
//! (`broker/docs/migrate/event-grid.md`).
//!
//! Their events are `CloudEvents` as ours are, and their locks are our leases. So this is nearly a
//! matter of names (<https://learn.microsoft.com/rest/api/eventgrid/dataplane/operation-groups>).

mod consume;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use millrace_gateway::{AdapterRequest, AdapterResponse, status};
use millrace_service::{Principal, ServiceError};
use serde_json::json;

use crate::action::response;
use crate::caller;

/// What paths begin with, and what stands between a topic and its subscription.
const TOPICS: &str = "/topics/";
const SUBSCRIPTIONS: &str = "/eventsubscriptions/";

/// The actions, as metrics name them: the part behind the `:` is the end of the path.
const ACTIONS: [&str; 6] = [
    "event-grid:acknowledge",
    "event-grid:publish",
    "event-grid:receive",
    "event-grid:reject",
    "event-grid:release",
    "event-grid:renewLock",
];

/// What a path asks for.
#[derive(Debug, PartialEq, Eq)]
struct Asked<'a> {
    action: &'static str,
    topic: &'a str,
    /// Empty when a topic is asked.
    subscription: &'a str,
}

impl<'a> Asked<'a> {
    fn read(path: &'a str) -> Option<Self> {
        let (place, verb) = path.strip_prefix(TOPICS)?.rsplit_once(':')?;
        let action = ACTIONS.into_iter().find(|action| {
            let own = action.split_once(':').map(|(_, own)| own);
            own == Some(verb)
        })?;
        let (topic, subscription) = place.split_once(SUBSCRIPTIONS).unwrap_or((place, ""));
        let is_of_topic = verb == "publish";
        (is_of_topic == subscription.is_empty()).then_some(Self {
            action,
            topic,
            subscription,
        })
    }
}

/// The names of all actions, as metrics have them.
pub(crate) fn actions() -> impl Iterator<Item = &'static str> {
    ACTIONS.into_iter()
}

/// Whether a request with this head is one of Event Grid.
pub(crate) fn is_asked(head: &Parts) -> bool {
    head.method == Method::POST && Asked::read(head.uri.path()).is_some()
}

/// Answers a request.
pub(crate) async fn answer(mut visit: AdapterRequest) -> AdapterResponse {
    let path = visit.head.uri.path().to_owned();
    let asked = Asked::read(&path);
    let done = match (&asked, visit.principal(b"").await) {
        (Some(asked), Ok(principal)) => run(&mut visit, principal, asked).await,
        (None, _) => Err(ServiceError::bug(
            "the request was routed to Event Grid but has no Event Grid path",
        )),
        (_, Err(denied)) => Err(denied),
    };
    let problem = done.as_ref().err().map(|denied| denied.code().to_owned());
    let (status, body) = match done {
        Ok(body) => (StatusCode::OK, body),
        Err(denied) => {
            let told = json!({ "error": error(&denied) });
            (status(&denied), told.to_string().into())
        }
    };
    let media_type = "application/json; charset=utf-8";
    response(asked.map(|it| it.action), problem, status, media_type, body)
}

/// An error in the form of Azure. Its code is ours.
fn error(denied: &ServiceError) -> serde_json::Value {
    let told = denied.told();
    json!({ "code": told.code, "message": told.detail })
}

async fn run(
    visit: &mut AdapterRequest,
    principal: Principal,
    asked: &Asked<'_>,
) -> Result<Bytes, ServiceError> {
    if asked.subscription.is_empty() {
        return publish(visit, principal, asked.topic).await;
    }
    let (topic, subscription) = (asked.topic, asked.subscription);
    let catalog = visit.service().catalog();
    let queue = catalog.queue_of_subscription(principal, topic, subscription);
    let queue = queue.await?;
    match asked.action {
        "event-grid:receive" => consume::receive(visit, principal, &queue).await,
        action => consume::settle(visit, principal, &queue, action).await,
    }
}

/// Publishes events. The first one that is refused is told; others may have been accepted.
async fn publish(
    visit: &mut AdapterRequest,
    principal: Principal,
    topic: &str,
) -> Result<Bytes, ServiceError> {
    let service = visit.service().clone();
    let topic = service.messaging().topic_for_events(principal, topic);
    let topic = topic.await?;
    let place = format!("{TOPICS}{}", topic.name);
    let (events, options) = visit.events(&place).await?;
    let published = caller::publish(&service, principal, &topic, events, options).await?;
    let mut results = published.events().map(|(_, event)| &event.result);
    match results.find_map(|result| result.as_ref().err()) {
        Some(denied) => Err(denied.clone()),
        None => Ok(Bytes::from_static(b"{}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_topic_subscription_and_action() {
        let publish = Asked {
            action: "event-grid:publish",
            topic: "orders",
            subscription: "",
        };
        assert_eq!(Asked::read("/topics/orders:publish"), Some(publish));
        let renew = Asked {
            action: "event-grid:renewLock",
            topic: "orders",
            subscription: "all",
        };
        let path = "/topics/orders/eventsubscriptions/all:renewLock";
        assert_eq!(Asked::read(path), Some(renew));
        for other in [
            "/topics/orders",
            "/topics/orders:drop",
            "/topics/orders:receive",
            "/topics/orders/eventsubscriptions/all:publish",
            "/v1/topics/orders:publish",
        ] {
            assert_eq!(Asked::read(other), None, "{other}");
        }
    }
}

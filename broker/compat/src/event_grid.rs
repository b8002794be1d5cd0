//! Azure Event Grid namespaces: publishing to topics, and pulling from subscriptions
//! (`broker/docs/migrate/event-grid.md`).
//!
//! Event Grid also uses `CloudEvents`, and its locks correspond to leases, so this module mostly
//! maps paths and field names
//! (<https://learn.microsoft.com/rest/api/eventgrid/dataplane/operation-groups>).

mod consume;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use millrace_gateway::{AdapterRequest, AdapterResponse, error_status};
use millrace_service::{Principal, ServiceError};
use serde_json::json;

use crate::action::response;
use crate::caller;

/// Paths have the form `/topics/TOPIC[/eventsubscriptions/SUBSCRIPTION]:VERB`.
const TOPICS: &str = "/topics/";
const SUBSCRIPTIONS: &str = "/eventsubscriptions/";

/// The actions, as labelled in metrics. The part after the colon is the path's verb.
const ACTIONS: [&str; 6] = [
    "event-grid:acknowledge",
    "event-grid:publish",
    "event-grid:receive",
    "event-grid:reject",
    "event-grid:release",
    "event-grid:renewLock",
];

/// The parts of a request's path.
#[derive(Debug, PartialEq, Eq)]
struct Route<'a> {
    action: &'static str,
    topic: &'a str,
    /// Empty for `publish`.
    subscription: &'a str,
}

impl<'a> Route<'a> {
    fn parse(path: &'a str) -> Option<Self> {
        let (resource, verb) = path.strip_prefix(TOPICS)?.rsplit_once(':')?;
        let action = ACTIONS
            .into_iter()
            .find(|action| action.split_once(':').is_some_and(|(_, name)| name == verb))?;
        let (topic, subscription) = resource.split_once(SUBSCRIPTIONS).unwrap_or((resource, ""));
        let is_publish = verb == "publish";
        (is_publish == subscription.is_empty()).then_some(Self {
            action,
            topic,
            subscription,
        })
    }
}

/// Returns the names of all actions, as labelled in metrics.
pub(crate) fn actions() -> impl Iterator<Item = &'static str> {
    ACTIONS.into_iter()
}

/// Returns whether this is an Event Grid request.
pub(crate) fn matches(head: &Parts) -> bool {
    head.method == Method::POST && Route::parse(head.uri.path()).is_some()
}

/// Authenticates and handles a request.
pub(crate) async fn handle(mut request: AdapterRequest) -> AdapterResponse {
    let path = request.head.uri.path().to_owned();
    let route = Route::parse(&path);
    let outcome = match (&route, request.principal(b"").await) {
        (Some(route), Ok(principal)) => run(&mut request, principal, route).await,
        (None, _) => Err(ServiceError::bug(
            "the request was routed to Event Grid but has no Event Grid path",
        )),
        (_, Err(error)) => Err(error),
    };

    let problem = outcome.as_ref().err().map(|error| error.code().to_owned());
    let (status, body) = match outcome {
        Ok(body) => (StatusCode::OK, body),
        Err(error) => {
            let body = json!({ "error": encode_error(&error) });
            (error_status(&error), body.to_string().into())
        }
    };
    let media_type = "application/json; charset=utf-8";
    response(
        route.map(|route| route.action),
        problem,
        status,
        media_type,
        body,
    )
}

/// Encodes an error in Azure's format, with the broker's own code.
fn encode_error(error: &ServiceError) -> serde_json::Value {
    let declined = error.to_declined();
    json!({ "code": declined.code, "message": declined.detail })
}

async fn run(
    request: &mut AdapterRequest,
    principal: Principal,
    route: &Route<'_>,
) -> Result<Bytes, ServiceError> {
    if route.subscription.is_empty() {
        return publish(request, principal, route.topic).await;
    }

    let catalog = request.service().catalog();
    let queue = catalog.queue_of_subscription(principal, route.topic, route.subscription);
    let queue = queue.await?;
    match route.action {
        "event-grid:receive" => consume::receive(request, principal, &queue).await,
        action => consume::settle(request, principal, &queue, action).await,
    }
}

/// Publishes events. Returns the error of the first refused event, although others may have been
/// accepted.
async fn publish(
    request: &mut AdapterRequest,
    principal: Principal,
    topic: &str,
) -> Result<Bytes, ServiceError> {
    let service = request.service().clone();
    let topic = service.messaging().topic_for_events(principal, topic);
    let topic = topic.await?;
    let source = format!("{TOPICS}{}", topic.name);
    let (events, options) = request.events(&source).await?;
    let published = caller::publish(&service, principal, &topic, events, options).await?;
    let mut results = published.events().map(|(_, event)| &event.result);
    match results.find_map(|result| result.as_ref().err()) {
        Some(error) => Err(error.clone()),
        None => Ok(Bytes::from_static(b"{}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_topic_subscription_and_action() {
        let publish = Route {
            action: "event-grid:publish",
            topic: "orders",
            subscription: "",
        };
        assert_eq!(Route::parse("/topics/orders:publish"), Some(publish));
        let renew = Route {
            action: "event-grid:renewLock",
            topic: "orders",
            subscription: "all",
        };
        let path = "/topics/orders/eventsubscriptions/all:renewLock";
        assert_eq!(Route::parse(path), Some(renew));
        for other in [
            "/topics/orders",
            "/topics/orders:drop",
            "/topics/orders:receive",
            "/topics/orders/eventsubscriptions/all:publish",
            "/v1/topics/orders:publish",
        ] {
            assert_eq!(Route::parse(other), None, "{other}");
        }
    }
}

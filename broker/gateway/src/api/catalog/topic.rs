//! `PUT|GET|DELETE /v1/topics/{topic}` and `GET /v1/topics`.

use std::sync::Arc;

use http::StatusCode;
use millrace_model::TopicConfig;

use crate::api::catalog::view::{self, View};
use crate::http::call::Call;
use crate::http::query::{Kind, Param};
use crate::http::{etag, json, page};
use crate::problem::Failure;
use crate::response::Response;

/// A topic as answers show it.
pub(crate) type TopicView<'a> = View<'a, TopicConfig>;

/// The parameters of a deletion.
pub(crate) const DELETE: &[Param] = &[Param {
    name: "cascade",
    kind: Kind::Flag,
    about: "Delete the topic's subscriptions too.",
}];

/// Lists topics, with `?usage=true` each with its counters.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let (service, principal, span) = (call.service(), call.principal, query.span());
    let routes = service.catalog().topics(principal, span).await?;
    let topics: Vec<_> = (routes.iter().map(|route| Arc::clone(&route.topic))).collect();
    let mut counters = Vec::new();
    if query.flag("usage") {
        let shown = &topics[..topics.len().min(span.limit as usize)];
        counters = service
            .catalog()
            .topic_usage(principal, span.prefix, shown)
            .await?;
    }
    counters.resize(topics.len(), None);
    let topics: Vec<_> = topics.into_iter().zip(counters).collect();
    let page = page::by_name(
        &topics,
        query.limit(),
        |(topic, _)| &topic.name,
        |(topic, counters)| View::of_topic(topic).counted(*counters),
    );
    Ok(json::answer(StatusCode::OK, &page))
}

/// Shows a topic, with `?usage=true` with its counters.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    let with_usage = call.query()?.flag("usage");
    let topic = call
        .service()
        .catalog()
        .topic(call.principal, call.param("topic"))
        .await?;
    if !with_usage && etag::is_known(&call.head.headers, topic.settings.version)? {
        return Ok(json::not_modified(topic.settings.version));
    }
    let counters = match with_usage {
        true => {
            let name = topic.name.as_str();
            Some(
                call.service()
                    .catalog()
                    .counted_topic(call.principal, name)
                    .await?,
            )
        }
        false => None,
    };
    let view = View::of_topic(&topic).counted(counters);
    Ok(json::versioned(
        StatusCode::OK,
        topic.settings.version,
        &view,
    ))
}

/// Creates, changes or confirms a topic.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name("topic")?;
    let body = json::read(&mut call).await?;
    let mut config: TopicConfig = json::parse_config(&body, &name, view::ADDED_TO_TOPICS)?;
    json::deprecated::translate_retention(&mut config, &body)?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .catalog()
        .put_topic(call.principal, name, config, &precondition);
    let put = put.await?;
    let view = View::of_topic(&put.thing);
    let status = json::put_status(put.is_new);
    Ok(json::versioned(status, put.thing.settings.version, &view))
}

/// Deletes a topic, with `?cascade=true` its subscriptions too.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    let cascade = call.query()?.flag("cascade");
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("topic")?;
    let deleted =
        call.service()
            .catalog()
            .delete_topic(call.principal, name, cascade, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

//! `POST /v1/topics/{topic}/messages`, and its response.

mod answer;

use crate::api::messaging::{decode, leader};
use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::Response;

pub(crate) use answer::{PublishAnswer, of_queue, of_topic, respond};

/// Publishes events to a topic.
pub(crate) async fn publish(mut call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let (explain, is_ordered) = (query.flag("explain"), query.flag("ordered"));
    let service = call.service().clone();
    let topic = service
        .messaging()
        .topic_for_events(call.principal, call.param("topic"));
    let topic = topic.await?;
    let place = ["/topics/", topic.name.as_str()].concat();
    let decoded = decode::read(&mut call, &place).await?;
    let (events, mut options) = (decoded.events, decoded.options);
    options.is_ordered = is_ordered;
    let published = service
        .messaging()
        .publish(&topic, events, options, explain, &mut call.permit);
    let published = service
        .messaging()
        .redact_published(call.principal, &topic, published.await?);
    let response = respond(&published, decoded.is_batch, of_topic)?;
    Ok(leader::name(
        service.context().topic_leader(&topic),
        response,
    ))
}

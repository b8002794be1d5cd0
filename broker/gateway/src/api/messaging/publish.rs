//! `POST /v1/topics/{topic}/messages`, and the answers to events.

mod answer;

use crate::call::Call;
use crate::intake;
use crate::problem::Failure;
use crate::response::Response;

pub(crate) use answer::{PublishAnswer, of_queue, respond};

/// Publishes events to a topic.
pub(crate) async fn publish(mut call: Call) -> Result<Response, Failure> {
    let explain = call.query()?.flag("explain");
    let service = call.service().clone();
    let topic = service.topic_for_events(call.principal, call.param("topic"));
    let topic = topic.await?;
    let place = ["/topics/", topic.name.as_str()].concat();
    let intake = intake::read(&mut call, &place).await?;
    let (events, options) = (intake.events, intake.options);
    let published = service.publish(&topic, events, options, explain, &mut call.permit);
    let published = service.redact_published(call.principal, &topic, published.await?);
    respond(&published, intake.is_batch, answer::of_topic)
}

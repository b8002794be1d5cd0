//! `POST /v1/topics/{topic}/messages`, and its response.

mod response;
mod split;
mod summary;

use std::sync::Arc;

use http::StatusCode;
use millrace_model::catalog::Topic;
use millrace_service::SplitTarget;

use crate::api::messaging::{decode, leader};
use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::Response;

pub(crate) use response::{PublishAnswer, Target, respond};
pub(crate) use split::store_split;
pub(crate) use summary::{Flags, respond_as_asked, shorten_if_asked};

pub(crate) async fn publish(mut call: Call) -> Result<Response, Failure> {
    let result = publish_events(&mut call).await;
    result.map_err(|failure| shorten_if_asked(&call, failure))
}

/// Authorizes the publish, decodes and stores its events, and builds the response.
async fn publish_events(call: &mut Call) -> Result<Response, Failure> {
    let service = call.service().clone();
    let messaging = service.messaging();
    let topic = messaging
        .topic_for_events(call.principal, call.param("topic"))
        .await;

    // An invalid query counts against the topic, if there is one.
    let known_topic = topic.as_ref().ok().map(Arc::clone);
    let (flags, topic) = call
        .query_for(topic, |topic| {
            topic.settings.config.ignore_unknown_parameters
        })
        .and_then(|(query, topic)| Ok((Flags::of_publish(&query)?, topic)))
        .inspect_err(|failure| note_refused(call, known_topic.as_deref(), failure))?;

    let resource_path = ["/topics/", topic.name.as_str()].concat();
    let response = if flags.splits {
        // Boxed, so that the future of an ordinary publish stays small.
        let records = Box::pin(decode::read_split(call, &resource_path))
            .await
            .and_then(|records| flags.check_explained(records))
            .inspect_err(|failure| note_refused(call, Some(&topic), failure))?;
        let target = SplitTarget::Topic {
            topic: &topic,
            explain: flags.explains,
        };
        Box::pin(store_split(call, target, &records, flags)).await?
    } else {
        let mut decoded = decode::read(call, &resource_path)
            .await
            .inspect_err(|failure| note_refused(call, Some(&topic), failure))?;
        decoded.options.is_ordered = flags.is_ordered;

        let events = decoded.events;
        let options = decoded.options;
        let published =
            messaging.publish(&topic, events, options, flags.explains, &mut call.permit);
        let published = messaging.redact_published(call.principal, &topic, published.await?);
        respond_as_asked(
            &published,
            decoded.form,
            Target::Topic,
            flags,
            decoded.warning,
        )?
    };

    Ok(leader::add_header(
        service.context().topic_leader(&topic),
        response,
    ))
}

/// Counts a request that is refused before its events are known. A producer sees its own mistake,
/// but a shipper drops the request and goes on.
fn note_refused(call: &Call, topic: Option<&Topic>, failure: &Failure) {
    let Some(topic) = topic else {
        return;
    };

    let is_from_shipper =
        summary::has_flag(call, "split") || failure.status() == StatusCode::PAYLOAD_TOO_LARGE;
    let code = failure.code();
    call.messaging().count_refused_request(topic, code);
    if is_from_shipper && !decode::is_repeated_by_shippers(code) {
        call.messaging().note_lost_request(topic, code);
    }
}

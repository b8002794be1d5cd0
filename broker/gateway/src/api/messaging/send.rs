//! `POST /v1/queues/{queue}/messages`: sends events directly to a queue.

use millrace_service::SplitTarget;

use crate::api::messaging::publish::{
    Flags, Target, respond_as_asked, shorten_if_asked, store_split,
};
use crate::api::messaging::{decode, leader};
use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::Response;

pub(crate) async fn send(mut call: Call) -> Result<Response, Failure> {
    let result = send_events(&mut call).await;
    result.map_err(|failure| shorten_if_asked(&call, failure))
}

/// Authorizes the send, decodes and stores its events, and builds the response.
async fn send_events(call: &mut Call) -> Result<Response, Failure> {
    let service = call.service().clone();
    let messaging = service.messaging();
    let queue = messaging
        .queue_for_events(call.principal, call.param("queue"))
        .await;
    let (query, queue) = call.query_for(queue, |queue| {
        queue.settings.config.ignore_unknown_parameters
    })?;
    let flags = Flags::of_send(&query);

    let resource_path = ["/queues/", queue.name.as_str()].concat();
    let response = if flags.splits {
        let records = Box::pin(decode::read_split(call, &resource_path)).await?;
        let target = SplitTarget::Queue(&queue);
        Box::pin(store_split(call, target, &records, flags)).await?
    } else {
        let mut decoded = decode::read(call, &resource_path).await?;
        decoded.options.is_ordered = flags.is_ordered;
        let published = messaging.send(&queue, decoded.events, decoded.options);
        respond_as_asked(
            &published.await?,
            decoded.form,
            Target::Queue,
            flags,
            decoded.warning,
        )?
    };

    Ok(leader::add_for_queue(call, response))
}

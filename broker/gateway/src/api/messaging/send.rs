//! `POST /v1/queues/{queue}/messages`.

use crate::api::messaging::publish::{of_queue, respond};
use crate::api::messaging::{decode, leader};
use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::Response;

/// Sends events to a queue.
pub(crate) async fn send(mut call: Call) -> Result<Response, Failure> {
    let is_ordered = call.query()?.flag("ordered");
    let service = call.service().clone();
    let queue = service
        .messaging()
        .queue_for_events(call.principal, call.param("queue"));
    let queue = queue.await?;
    let place = ["/queues/", queue.name.as_str()].concat();
    let mut decoded = decode::read(&mut call, &place).await?;
    decoded.options.is_ordered = is_ordered;
    let sent = service
        .messaging()
        .send(&queue, decoded.events, decoded.options)
        .await?;
    let response = respond(&sent, decoded.is_batch, of_queue)?;
    Ok(leader::of_queue(&call, response))
}

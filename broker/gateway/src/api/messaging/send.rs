//! `POST /v1/queues/{queue}/messages`.

use crate::call::Call;
use crate::intake;
use crate::problem::Failure;
use crate::publish::{of_queue, respond};
use crate::response::Response;

/// Sends events to a queue.
pub(crate) async fn send(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let service = call.service().clone();
    let queue = service.queue_for_events(call.principal, call.param("queue"));
    let queue = queue.await?;
    let place = ["/queues/", queue.name.as_str()].concat();
    let intake = intake::read(&mut call, &place).await?;
    let sent = service.send(&queue, intake.events, intake.options).await?;
    respond(&sent, intake.is_batch, of_queue)
}

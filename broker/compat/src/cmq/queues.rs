//! Queues: create, show, change, rewind, empty, delete.

use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::{Name, QueueConfig, Timestamp};
use millrace_service::{Precondition, RewindTo, Tag};
use serde_json::json;

use super::attributes::{self, queue_id};
use super::call::{Call, Output, seconds};
use super::fault::{Fault, Kind};
use crate::precondition::{retry_conflicts, unchanged};

/// `CreateQueue`.
pub(super) async fn create(call: &Call) -> Result<Output, Fault> {
    let name = call.new_name("queueName", &Kind::QUEUE_NAME)?;
    let mut config = attributes::defaults();
    attributes::set(&mut config, &call.parameters)?;
    // CMQ refuses a name that differs from an existing one only in case; other protocols do not.
    let new = Precondition {
        matches: Vec::new(),
        matches_none: vec![Tag::Like],
    };
    let service = call.service();
    let put = service
        .catalog()
        .put::<Queue>(call.principal, name, config, &new);
    match put.await {
        Ok(put) => Ok(Output::of(&json!({ "queueId": queue_id(&put.thing) }))),
        Err(denied) if denied.code() == "precondition_failed" => {
            let advice = "use SetQueueAttributes to change the existing queue";
            Err(Fault::new(&Kind::QUEUE_EXISTS, advice))
        }
        Err(denied) => Err(denied.into()),
    }
}

/// `GetQueueAttributes`.
pub(super) async fn show(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("queueName")?;
    let counted = call
        .service()
        .catalog()
        .counted_queue(call.principal, name)
        .await?;
    let mut shown = attributes::of(call, &counted.queue, &counted.counters);
    // The SDKs for Python and PHP read it under this name.
    shown["rewindmsgNum"] = counted.counters.rewindable.into();
    Ok(Output::of(&shown))
}

/// `SetQueueAttributes`.
pub(super) async fn change(call: &Call) -> Result<Output, Fault> {
    retry_conflicts(|| change_once(call)).await
}

async fn change_once(call: &Call) -> Result<Output, Fault> {
    let queue = queue(call, "queueName").await?;
    let mut config = queue.settings.config.clone();
    attributes::set(&mut config, &call.parameters)?;
    put(call, &queue, config).await
}

/// `UnbindDeadLetter`: removes the dead-letter policy of a queue.
pub(super) async fn unbind(call: &Call) -> Result<Output, Fault> {
    retry_conflicts(|| unbind_once(call)).await
}

async fn unbind_once(call: &Call) -> Result<Output, Fault> {
    let name = match call.parameters.text("sourceQueueName") {
        Some(_) => "sourceQueueName",
        None => "queueName",
    };
    let queue = queue(call, name).await?;
    let mut config = queue.settings.config.clone();
    if config.dead_letter.take().is_some_and(|it| it.expired) {
        config.ttl_seconds = None;
    }
    put(call, &queue, config).await
}

async fn queue(call: &Call, parameter: &str) -> Result<Arc<Queue>, Fault> {
    let name = call.parameters.required(parameter)?;
    Ok(call
        .service()
        .catalog()
        .get::<Queue>(call.principal, name)
        .await?)
}

/// Changes a queue that nobody has changed since it was read.
pub(super) async fn put(call: &Call, queue: &Queue, config: QueueConfig) -> Result<Output, Fault> {
    let (service, name) = (call.service(), queue.name.clone());
    let unchanged = unchanged(queue.settings.version);
    service
        .catalog()
        .put::<Queue>(call.principal, name, config, &unchanged)
        .await?;
    Ok(Output::nothing())
}

/// `RewindQueue`.
pub(super) async fn rewind(call: &Call) -> Result<Output, Fault> {
    let given = &call.parameters;
    let queue = queue(call, "queueName").await?;
    given.required("startConsumeTime")?;
    let since = given.number::<u64>("startConsumeTime", 0, u64::MAX)?;
    let (since, now) = (
        since.unwrap_or_default(),
        seconds(call.service().context().clock().now()),
    );
    let kept = queue.settings.config.rewind_seconds;
    let oldest = now.saturating_sub(kept);
    if kept > 0 && !(oldest..=now).contains(&since) {
        let advice = format!("startConsumeTime must be {oldest} to {now}, got {since}");
        return Err(Fault::new(&Kind::REWIND_TIME, advice));
    }
    let to = RewindTo::Time(Timestamp(since.saturating_mul(1_000)));
    let (service, name) = (call.service(), queue.name.as_str());
    service
        .messaging()
        .rewind(call.principal, name, to, None)
        .await?;
    Ok(Output::nothing())
}

/// `ClearQueue`.
pub(super) async fn clear(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("queueName")?;
    call.service()
        .messaging()
        .purge(call.principal, name, None)
        .await?;
    Ok(Output::nothing())
}

/// `DeleteQueue`. Subscriptions to the queue end with it; a queue that takes dead letters stays.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let (service, principal) = (call.service(), call.principal);
    let name = queue_name(call)?;
    let any = Precondition::default();
    match service
        .catalog()
        .delete::<Queue>(principal, name.clone(), &any)
        .await
    {
        Ok(()) => return Ok(Output::nothing()),
        Err(denied) if denied.code() == "in_use" => {}
        Err(denied) => return Err(denied.into()),
    }
    let sources = service
        .catalog()
        .dead_letter_sources(principal, name.as_str())
        .await?;
    if let Some(source) = sources.first() {
        let advice =
            format!("it is the dead-letter queue of {source}: call UnbindDeadLetter first");
        return Err(Fault::new(&Kind::BOUND, advice));
    }
    service.catalog().delete_used_queue(principal, name).await?;
    Ok(Output::nothing())
}

/// The name of a queue that must be there.
fn queue_name(call: &Call) -> Result<Name, Fault> {
    let name = Name::new(call.parameters.required("queueName")?);
    name.map_err(|error| Fault::new(&Kind::QUEUE_NAME, error.to_string()))
}

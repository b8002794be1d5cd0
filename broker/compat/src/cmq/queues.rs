//! The CMQ actions that manage queues.

use std::sync::Arc;

use millrace_model::Timestamp;
use millrace_model::catalog::Queue;
use millrace_service::{Precondition, RewindTo, Tag};
use serde_json::json;

use super::attributes::{self, queue_id};
use super::call::{Call, Output, seconds};
use super::fault::{Fault, Kind};
use crate::precondition::retry_conflicts;

/// `CreateQueue`.
pub(super) async fn create(call: &Call) -> Result<Output, Fault> {
    let name = call.new_name("queueName", &Kind::QUEUE_NAME)?;
    let mut config = attributes::defaults();
    attributes::set(&mut config, &call.parameters)?;
    // CMQ refuses a name that differs from an existing one only in case; other protocols do not.
    let no_similar = Precondition {
        matches: Vec::new(),
        matches_none: vec![Tag::Like],
    };
    let catalog = call.catalog();
    let put = catalog.put::<Queue>(call.principal, name, config, &no_similar);
    match put.await {
        Ok(put) => Ok(Output::new(&json!({ "queueId": queue_id(&put.thing) }))),
        Err(error) if error.code() == "precondition_failed" => {
            let advice = "use SetQueueAttributes to change the existing queue";
            Err(Fault::new(&Kind::QUEUE_EXISTS, advice))
        }
        Err(error) => Err(error.into()),
    }
}

/// `GetQueueAttributes`.
pub(super) async fn get_attributes(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("queueName")?;
    let counted = call.catalog().counted_queue(call.principal, name).await?;
    let mut description = attributes::describe(call, &counted.queue, &counted.counters);
    // The SDKs for Python and PHP read it under this name.
    description["rewindmsgNum"] = counted.counters.rewindable.into();
    Ok(Output::new(&description))
}

/// `SetQueueAttributes`.
pub(super) async fn set_attributes(call: &Call) -> Result<Output, Fault> {
    retry_conflicts(|| set_attributes_once(call)).await
}

async fn set_attributes_once(call: &Call) -> Result<Output, Fault> {
    let queue = queue(call, "queueName").await?;
    let mut config = queue.settings.config.clone();
    attributes::set(&mut config, &call.parameters)?;
    call.update(&*queue, config).await?;
    Ok(Output::empty())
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
    if config.dead_letter.take().is_some_and(|rule| rule.expired) {
        config.ttl_seconds = None;
    }
    call.update(&*queue, config).await?;
    Ok(Output::empty())
}

async fn queue(call: &Call, parameter: &str) -> Result<Arc<Queue>, Fault> {
    let name = call.parameters.required(parameter)?;
    Ok(call.get(name).await?)
}

/// `RewindQueue`.
pub(super) async fn rewind(call: &Call) -> Result<Output, Fault> {
    let parameters = &call.parameters;
    let queue = queue(call, "queueName").await?;
    parameters.required("startConsumeTime")?;
    let since = parameters.number::<u64>("startConsumeTime", 0, u64::MAX)?;
    let since = since.unwrap_or_default();

    let now = seconds(call.now());
    let rewind_seconds = queue.settings.config.rewind_seconds;
    let oldest = now.saturating_sub(rewind_seconds);
    if rewind_seconds > 0 && !(oldest..=now).contains(&since) {
        let advice = format!("startConsumeTime must be {oldest} to {now}, got {since}");
        return Err(Fault::new(&Kind::REWIND_TIME, advice));
    }

    let to = RewindTo::Time(Timestamp(since.saturating_mul(1_000)));
    let name = queue.name.as_str();
    let messaging = call.messaging();
    messaging
        .rewind(call.principal, name, to.into(), None)
        .await?;
    Ok(Output::empty())
}

/// `ClearQueue`.
pub(super) async fn clear(call: &Call) -> Result<Output, Fault> {
    let name = call.parameters.required("queueName")?;
    call.messaging().purge(call.principal, name, None).await?;
    Ok(Output::empty())
}

/// `DeleteQueue`. Also deletes the subscriptions to the queue. A dead-letter queue that is in use
/// cannot be deleted.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let catalog = call.catalog();
    let principal = call.principal;
    let name = call.name("queueName", &Kind::QUEUE_NAME)?;
    let unconditional = Precondition::default();
    let deleted = catalog.delete::<Queue>(principal, name.clone(), &unconditional);
    match deleted.await {
        Ok(()) => return Ok(Output::empty()),
        Err(error) if error.code() == "in_use" => {}
        Err(error) => return Err(error.into()),
    }

    let sources = catalog.dead_letter_sources(principal, name.as_str());
    if let Some(source) = sources.await?.first() {
        let advice =
            format!("it is the dead-letter queue of {source}: call UnbindDeadLetter first");
        return Err(Fault::new(&Kind::BOUND, advice));
    }
    catalog.delete_used_queue(principal, name).await?;
    Ok(Output::empty())
}

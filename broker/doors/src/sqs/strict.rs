//! Requests that SQS refuses for a minute after a purge or a deletion. The broker refuses them only
//! with `aws_strict`, for programs that are tested against the broker and run against SQS.

use millrace_model::access::{Action, Resource};
use millrace_model::{Name, Timestamp};
use millrace_service::{Precondition, Principal, Tag};

use super::attributes::label;
use crate::aws::call::Call;
use crate::aws::fault::{Fault, Kind};

/// How long a purge blocks the next purge, and a deletion blocks the name, in milliseconds.
const PAUSE_MS: u64 = 60_000;

/// How many of the latest changes are searched for a deletion.
const CHANGES: u32 = 1_000;

/// The setting with the time of the last purge, in milliseconds since 1970.
const PURGED_AT: &str = "PurgedAt";

/// Refuses to purge a queue again within a minute, and notes the time.
///
/// # Errors
/// `PurgeQueueInProgress`.
pub(super) async fn purge(call: &Call, name: &str) -> Result<(), Fault> {
    if !call.settings.is_strict {
        return Ok(());
    }
    let service = call.service();
    let resource = Resource::Queue(name);
    service
        .authorize(call.principal, Action::Purge, resource)
        .await?;
    let queue = service.queue(Principal::BROKER, name).await?;
    let (mut config, now) = (queue.settings.config.clone(), service.clock().now());
    let last = config.labels.get(&label(PURGED_AT));
    let last = last.and_then(|text| text.parse().ok()).map(Timestamp);
    let refused = || {
        let message =
            format!("Only one PurgeQueue operation on {name} is allowed every 60 seconds.");
        Fault::new(&Kind::PURGE_IN_PROGRESS, message)
    };
    if last.is_some_and(|last| now.since(last) < PAUSE_MS) {
        return Err(refused());
    }
    config.labels.0.insert(label(PURGED_AT), now.0.to_string());
    let unchanged = Precondition {
        matches: vec![Tag::Version(queue.settings.version)],
        matches_none: Vec::new(),
    };
    let principal = call.principal.with_broker_rights();
    let put = service.put_queue(principal, queue.name.clone(), config, &unchanged);
    match put.await {
        // Most likely another purge.
        Err(denied) if denied.code() == "precondition_failed" => Err(refused()),
        Err(denied) => Err(denied.into()),
        Ok(_) => Ok(()),
    }
}

/// Refuses to create a queue within a minute after one of its name was deleted.
///
/// # Errors
/// `QueueDeletedRecently`.
pub(super) async fn create(call: &Call, name: &Name) -> Result<(), Fault> {
    let service = call.service();
    if !call.settings.is_strict {
        return Ok(());
    }
    let resource = Resource::Queue(name.as_str());
    service
        .authorize(call.principal, Action::Put, resource)
        .await?;
    if service.known_queue(name.as_str()).is_some() {
        return Ok(());
    }
    let changes = service.trail(Principal::BROKER, None, CHANGES).await?;
    let (thing, now) = (format!("queue/{name}"), service.clock().now());
    let mut recent = changes
        .iter()
        .map(|it| &it.record)
        .take_while(|it| now.since(it.at) < PAUSE_MS);
    if recent.any(|it| it.action == "queue:delete" && it.resource == thing) {
        let message = "You must wait 60 seconds after deleting a queue before you can create \
                       another with the same name.";
        return Err(Fault::new(&Kind::DELETED_RECENTLY, message));
    }
    Ok(())
}

//! Checks that SQS makes and the broker does not need. They apply only with `aws_strict`, for
//! programs that are tested against the broker and run against SQS.

use std::collections::BTreeMap;

use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::Queue;
use millrace_model::{Name, QueueConfig, QueueKind, Timestamp};
use millrace_service::Principal;

use super::attributes::{Attributes, THROUGHPUT_LIMIT, unknown};
use super::label::label;
use crate::aws::call::Call;
use crate::aws::fault::{Fault, Kind};
use crate::aws::tags::{TAG_KEY_MAX, TAG_VALUE_MAX, has_long_tag};
use crate::precondition::unchanged;

/// Attributes that standard queues of SQS do not have, not even as `false`.
const FIFO_NAMES: [&str; 2] = ["FifoQueue", "ContentBasedDeduplication"];

/// How long a purge blocks the next purge, and a deletion blocks the name, in milliseconds.
const COOLDOWN_MS: u64 = 60_000;

/// The number of recent audit records that are searched for a deletion.
const AUDIT_RECORDS_MAX: u32 = 1_000;

/// The label with the time of the last purge, in Unix milliseconds.
const PURGED_AT: &str = "PurgedAt";

/// Refuses the names of FIFO attributes for a standard queue.
pub(super) fn check_names<'a>(
    call: &Call,
    config: &QueueConfig,
    names: impl IntoIterator<Item = &'a String>,
) -> Result<(), Fault> {
    if !call.settings.is_strict || config.kind == QueueKind::Fifo {
        return Ok(());
    }
    let mut names = names.into_iter().map(|name| name.trim());
    match names.find(|name| FIFO_NAMES.contains(name)) {
        Some(name) => Err(unknown(name)),
        None => Ok(()),
    }
}

/// Checks attributes that were just set in `config`.
pub(super) fn check_attributes(
    call: &Call,
    config: &QueueConfig,
    attributes: &Attributes,
) -> Result<(), Fault> {
    check_names(call, config, attributes.keys())?;
    let is_per_group = config.labels.get(&label(THROUGHPUT_LIMIT)).is_some();
    if call.settings.is_strict && is_per_group && !config.deduplication_by_key {
        let message = format!(
            "Invalid value for the parameter {THROUGHPUT_LIMIT}. Reason: perMessageGroupId \
             requires the DeduplicationScope messageGroup."
        );
        return Err(Fault::new(&Kind::ATTRIBUTE_VALUE, message));
    }
    Ok(())
}

/// Refuses tags that are longer than SQS allows.
pub(super) fn check_tags(call: &Call, tags: &BTreeMap<String, String>) -> Result<(), Fault> {
    if call.settings.is_strict && has_long_tag(tags) {
        return Err(Fault::parameter(format!(
            "Tag keys may have {TAG_KEY_MAX} characters, and values {TAG_VALUE_MAX}."
        )));
    }
    Ok(())
}

/// Refuses a second purge within a minute, and records the time of this one.
pub(super) async fn check_purge(call: &Call, name: &str) -> Result<(), Fault> {
    if !call.settings.is_strict {
        return Ok(());
    }
    call.authorize(Action::Purge, Resource::Queue(name)).await?;
    let queue = call.catalog().get::<Queue>(Principal::BROKER, name).await?;

    let now = call.now();
    let mut config = queue.settings.config.clone();
    let last_purge = config.labels.get(&label(PURGED_AT));
    let last_purge = last_purge.and_then(|text| text.parse().ok()).map(Timestamp);
    let too_soon = || {
        let message =
            format!("Only one PurgeQueue operation on {name} is allowed every 60 seconds.");
        Fault::new(&Kind::PURGE_IN_PROGRESS, message)
    };
    if last_purge.is_some_and(|purged_at| now.since(purged_at) < COOLDOWN_MS) {
        return Err(too_soon());
    }

    config.labels.0.insert(label(PURGED_AT), now.0.to_string());
    let unchanged = unchanged(queue.settings.version);
    let principal = call.principal.with_broker_rights();
    let catalog = call.catalog();
    let put = catalog.put::<Queue>(principal, queue.name.clone(), config, &unchanged);
    match put.await {
        // The conflicting change is most likely a concurrent purge.
        Err(error) if error.code() == "precondition_failed" => Err(too_soon()),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(()),
    }
}

/// Refuses to create a queue within a minute after a queue of the same name was deleted.
pub(super) async fn check_create(call: &Call, name: &Name) -> Result<(), Fault> {
    if !call.settings.is_strict {
        return Ok(());
    }
    let resource = Resource::Queue(name.as_str());
    call.authorize(Action::Put, resource).await?;
    if call.known_queue(name.as_str()).is_some() {
        return Ok(());
    }

    let auth = call.auth();
    let changes = auth.audit_log(Principal::BROKER, None, AUDIT_RECORDS_MAX);
    let changes = changes.await?;
    let audit_name = format!("queue/{name}");
    let now = call.now();
    let records = changes.iter().map(|change| &change.record);
    let mut recent = records.take_while(|record| now.since(record.at) < COOLDOWN_MS);
    if recent.any(|record| record.action == "queue:delete" && record.resource == audit_name) {
        let message = "You must wait 60 seconds after deleting a queue before you can create \
                       another with the same name.";
        return Err(Fault::new(&Kind::DELETED_RECENTLY, message));
    }
    Ok(())
}

//! Maps SQS queue attributes to the broker's queue settings and labels, and back.

use std::collections::BTreeMap;

use millrace_model::catalog::Queue;
use millrace_model::config::queue::QueueCounters;
use millrace_model::{QueueConfig, QueueKind, Timestamp};

use super::label::label;
use super::{permissions, policy};
use crate::aws::call::{Call, RETRY_DEDUPLICATION};
use crate::aws::fault::{Fault, Kind};
use crate::aws::flag;
use crate::aws::permissions::POLICY;
use crate::aws::tags::{TAGS_MAX, is_reserved};

/// Attributes of a queue that a client sets, under their AWS names.
pub(super) type Attributes = BTreeMap<String, String>;

/// Attributes that are stored in labels.
const LABEL_NAMES: [&str; 5] = [
    THROUGHPUT_LIMIT,
    KMS_SECONDS,
    KMS_KEY,
    SSE,
    RETRY_DEDUPLICATION,
];

/// Whether AWS limits the throughput of a FIFO queue per queue or per message group.
pub(super) const THROUGHPUT_LIMIT: &str = "FifoThroughputLimit";

/// The default of [`THROUGHPUT_LIMIT`].
const PER_QUEUE: &str = "perQueue";

/// The scope of deduplication ids in a FIFO queue: the whole queue, or one message group.
const DEDUPLICATION_SCOPE: &str = "DeduplicationScope";

/// The KMS key with which AWS would encrypt the queue.
const KMS_KEY: &str = "KmsMasterKeyId";

/// How long AWS would cache a data key.
const KMS_SECONDS: &str = "KmsDataKeyReusePeriodSeconds";

/// The default of [`KMS_SECONDS`].
const KMS_SECONDS_DEFAULT: &str = "300";

/// Whether SQS encrypts a queue with a key of its own.
const SSE: &str = "SqsManagedSseEnabled";

/// The [`DEDUPLICATION_SCOPE`] that deduplicates within each message group.
const BY_GROUP: &str = "messageGroup";

const DELAYED: &str = "ApproximateNumberOfMessagesDelayed";
const NOT_VISIBLE: &str = "ApproximateNumberOfMessagesNotVisible";
const RECEIVE_WAIT_SECONDS: &str = "ReceiveMessageWaitTimeSeconds";

const READ_ONLY_NAMES: [&str; 6] = [
    "ApproximateNumberOfMessages",
    DELAYED,
    NOT_VISIBLE,
    "CreatedTimestamp",
    "LastModifiedTimestamp",
    "QueueArn",
];

/// Attributes that map to native settings.
const NATIVE_NAMES: [&str; 11] = [
    "ContentBasedDeduplication",
    DEDUPLICATION_SCOPE,
    "DelaySeconds",
    "FifoQueue",
    "MaximumMessageSize",
    "MessageRetentionPeriod",
    POLICY,
    RECEIVE_WAIT_SECONDS,
    policy::ALLOW,
    policy::REDRIVE,
    "VisibilityTimeout",
];

/// Returns whether a queue deduplicates a message that an SDK sends again in a retry.
pub(super) fn deduplicates_retries(config: &QueueConfig) -> bool {
    config.labels.get(&label(RETRY_DEDUPLICATION)) == Some("true")
}

/// Returns whether SQS itself has this attribute. Only those are returned for `All`.
pub(super) fn is_standard_attribute(name: &str) -> bool {
    name != RETRY_DEDUPLICATION
}

/// Sets attributes in the configuration of `queue`.
pub(super) fn set(
    call: &Call,
    queue: &str,
    config: &mut QueueConfig,
    attributes: &Attributes,
) -> Result<(), Fault> {
    // The kind comes first: it decides which other attributes are allowed.
    if fifo_flag(attributes)? == Some(true) {
        config.kind = QueueKind::Fifo;
    }
    for (name, value) in attributes {
        set_one(call, queue, config, name.trim(), value.trim())?;
    }
    resolve_encryption_conflict(config, attributes)
}

/// Parses `FifoQueue`, if it is given.
pub(super) fn fifo_flag(attributes: &Attributes) -> Result<Option<bool>, Fault> {
    let mut entries = attributes.iter();
    let entry = entries.find(|(name, _)| name.trim() == "FifoQueue");
    entry
        .map(|(_, value)| parse_boolean("FifoQueue", value))
        .transpose()
}

/// Keeps at most one kind of encryption enabled. The kind in the request replaces the other.
fn resolve_encryption_conflict(
    config: &mut QueueConfig,
    attributes: &Attributes,
) -> Result<(), Fault> {
    if config.labels.get(&label(KMS_KEY)).is_none() || !stored_flag(config, SSE) {
        return Ok(());
    }
    let is_set = |name: &str| attributes.contains_key(name);
    let replaced = match (is_set(KMS_KEY), is_set(SSE)) {
        (true, false) => SSE,
        (false, true) => KMS_KEY,
        (false, false) => return Ok(()),
        (true, true) => {
            let message = "You can use one type of server-side encryption (SSE) at one time. You \
                           can either enable KMS SSE or SQS SSE.";
            return Err(Fault::new(&Kind::ATTRIBUTE_NAME, message));
        }
    };
    config.labels.0.remove(&label(replaced));
    Ok(())
}

/// Checks that a change keeps the kind of the queue: standard or FIFO.
pub(super) fn check_kind(config: &QueueConfig, attributes: &Attributes) -> Result<(), Fault> {
    match fifo_flag(attributes)? {
        None => Ok(()),
        Some(_) if config.kind != QueueKind::Fifo => Err(unknown("FifoQueue")),
        Some(true) => Ok(()),
        Some(false) => {
            let message = "Invalid value for the parameter FifoQueue. Reason: Modifying queue type \
                           is not supported.";
            Err(Fault::new(&Kind::ATTRIBUTE_VALUE, message))
        }
    }
}

/// Validates and sets one attribute. The numeric ranges are those of SQS.
fn set_one(
    call: &Call,
    queue: &str,
    config: &mut QueueConfig,
    name: &str,
    value: &str,
) -> Result<(), Fault> {
    let is_fifo = config.kind == QueueKind::Fifo;

    // Flags are stored at once. Other attributes are validated here, and stored below.
    match name {
        THROUGHPUT_LIMIT | DEDUPLICATION_SCOPE => check_fifo_attribute(name, value, is_fifo)?,
        SSE if value.is_empty() => {}
        RETRY_DEDUPLICATION | SSE => {
            set_stored_flag(config, name, parse_boolean(name, value)?);
            return Ok(());
        }
        KMS_SECONDS if !value.is_empty() => {
            // Only validated here. The label stores the text.
            parse_number::<u64>(name, value, 60, 86_400)?;
        }
        _ => {}
    }

    if LABEL_NAMES.contains(&name) {
        // A default value is not stored, so a repeated `CreateQueue` may leave it out. An empty
        // value unsets any attribute, `PER_QUEUE` is the default limit, and `false` that of flags.
        match value {
            "" | PER_QUEUE | "false" => config.labels.0.remove(&label(name)),
            value => config.labels.0.insert(label(name), value.to_owned()),
        };
        return Ok(());
    }
    set_native(call, queue, config, name, value)
}

/// Sets an attribute that maps to a native setting of the queue.
fn set_native(
    call: &Call,
    queue: &str,
    config: &mut QueueConfig,
    name: &str,
    value: &str,
) -> Result<(), Fault> {
    let is_fifo = config.kind == QueueKind::Fifo;
    match name {
        "VisibilityTimeout" => config.visibility_seconds = parse_number(name, value, 0, 43_200)?,
        "DelaySeconds" => config.delay_seconds = parse_number(name, value, 0, 900)?,
        "MessageRetentionPeriod" => {
            config.retention_seconds = Some(parse_number(name, value, 60, 1_209_600)?);
        }
        RECEIVE_WAIT_SECONDS => config.wait_seconds = parse_number(name, value, 0, 20)?,
        "MaximumMessageSize" => {
            let bytes_max: u64 = parse_number(name, value, 1_024, 1_048_576)?;
            // The current limit is not stored again, so that a repeated `CreateQueue` may state the
            // default explicitly.
            if usize::try_from(bytes_max).ok() != Some(config.event_bytes_max()) {
                config.max_message_bytes = Some(bytes_max);
            }
        }
        policy::REDRIVE => policy::set_redrive(call, queue, config, value)?,
        policy::ALLOW => policy::set_allow(call, config, value)?,
        // A standard queue accepts only `false`. For `true`, the last arm reports an unknown name.
        "ContentBasedDeduplication" if is_fifo || !parse_boolean(name, value)? => {
            config.content_deduplication = parse_boolean(name, value)?;
        }
        DEDUPLICATION_SCOPE => config.deduplication_by_key = value == BY_GROUP,
        // `set` has handled `FifoQueue` already. The policy is not part of the configuration:
        // `queues` sets it.
        "FifoQueue" | POLICY => {}
        name => return Err(unknown(name)),
    }
    Ok(())
}

/// Reads a boolean attribute from its label, which may be spelled in any case.
fn stored_flag(config: &QueueConfig, name: &str) -> bool {
    config.labels.get(&label(name)).and_then(flag::parse) == Some(true)
}

/// Stores a boolean attribute. An equivalent label is left untouched, so that a repeated
/// `CreateQueue` sees no difference.
fn set_stored_flag(config: &mut QueueConfig, name: &str, is_on: bool) {
    if stored_flag(config, name) == is_on {
        return;
    }
    if is_on {
        config.labels.0.insert(label(name), "true".to_owned());
    } else {
        config.labels.0.remove(&label(name));
    }
}

/// Validates an attribute that only FIFO queues have.
fn check_fifo_attribute(name: &str, value: &str, is_fifo: bool) -> Result<(), Fault> {
    if !is_fifo {
        let message = format!("You can specify the {name} only when FifoQueue is set to true.");
        return Err(Fault::new(&Kind::ATTRIBUTE_NAME, message));
    }
    let values = match name {
        DEDUPLICATION_SCOPE => ["queue", BY_GROUP],
        _ => [PER_QUEUE, "perMessageGroupId"],
    };
    if values.contains(&value) {
        Ok(())
    } else {
        Err(invalid_value(name))
    }
}

fn invalid_value(name: &str) -> Fault {
    let message = format!("Invalid value for the parameter {name}.");
    Fault::new(&Kind::ATTRIBUTE_VALUE, message)
}

fn parse_boolean(name: &str, value: &str) -> Result<bool, Fault> {
    flag::parse(value).ok_or_else(|| invalid_value(name))
}

fn parse_number<N: TryFrom<u64>>(name: &str, value: &str, min: u64, max: u64) -> Result<N, Fault> {
    let number = value
        .parse()
        .ok()
        .filter(|number| (min..=max).contains(number));
    let number = number.and_then(|number| N::try_from(number).ok());
    number.ok_or_else(|| invalid_value(name))
}

pub(super) fn unknown(name: &str) -> Fault {
    Fault::new(&Kind::ATTRIBUTE_NAME, format!("Unknown Attribute {name}."))
}

/// Checks the attribute names in a `GetQueueAttributes` request.
pub(super) fn check_names(names: &[String]) -> Result<(), Fault> {
    let valid_names = [&LABEL_NAMES[..], &READ_ONLY_NAMES, &NATIVE_NAMES, &["All"]].concat();
    let is_valid = |name: &str| valid_names.contains(&name);
    match names.iter().find(|name| !is_valid(name)) {
        Some(name) => Err(unknown(name)),
        None => Ok(()),
    }
}

/// Returns a queue's policy document as the client wrote it.
pub(super) fn document(call: &Call, queue: &Queue) -> Option<String> {
    permissions::editor(call, queue.name.clone()).source_document(queue.policy.as_ref()?)
}

/// Returns [`KMS_SECONDS`] as SQS does, which shows the default only if a key is set.
fn reuse_period(config: &QueueConfig) -> Option<String> {
    let seconds = config.labels.get(&label(KMS_SECONDS));
    let seconds = seconds.unwrap_or(KMS_SECONDS_DEFAULT);
    let has_key = config.labels.get(&label(KMS_KEY)).is_some();
    (has_key || seconds != KMS_SECONDS_DEFAULT).then(|| seconds.to_owned())
}

/// Normalizes a configuration, so that equivalent attributes compare equal.
pub(super) fn normalized(call: &Call, queue: &str, mut config: QueueConfig) -> QueueConfig {
    policy::normalize(call, queue, &mut config);
    if config.labels.get(&label(KMS_SECONDS)) == Some(KMS_SECONDS_DEFAULT) {
        config.labels.0.remove(&label(KMS_SECONDS));
    }
    config
}

/// Returns all attributes of a queue.
pub(super) fn describe(
    call: &Call,
    queue: &Queue,
    counters: &QueueCounters,
) -> Vec<(String, String)> {
    let settings = &queue.settings;
    let config = &settings.config;
    let seconds = |time: Timestamp| (time.0 / 1_000).to_string();
    let is_fifo = config.kind == QueueKind::Fifo;
    let retention = config.retention_seconds.map(|seconds| seconds.to_string());
    let stored = |name: &str| config.labels.get(&label(name)).map(str::to_owned);
    let stored_or = |name: &str, default: &str| stored(name).unwrap_or_else(|| default.to_owned());
    let scope = if config.deduplication_by_key {
        BY_GROUP
    } else {
        "queue"
    };
    let deduplicates = config.content_deduplication.to_string();
    let number_text = |number: u64| Some(number.to_string());
    let name = queue.name.as_str();
    let retry_deduplication = stored_or(RETRY_DEDUPLICATION, "false");
    let bytes_max = config.event_bytes_max() as u64;
    let visibility = config.visibility_seconds.into();

    let attributes = [
        ("ApproximateNumberOfMessages", number_text(counters.ready)),
        (DELAYED, number_text(counters.delayed)),
        (NOT_VISIBLE, number_text(counters.leased)),
        ("ContentBasedDeduplication", is_fifo.then_some(deduplicates)),
        ("CreatedTimestamp", Some(seconds(settings.created_at))),
        (DEDUPLICATION_SCOPE, is_fifo.then(|| scope.to_owned())),
        ("DelaySeconds", Some(config.delay_seconds.to_string())),
        ("FifoQueue", is_fifo.then(|| "true".to_owned())),
        (
            THROUGHPUT_LIMIT,
            is_fifo.then(|| stored_or(THROUGHPUT_LIMIT, PER_QUEUE)),
        ),
        (KMS_SECONDS, reuse_period(config)),
        (KMS_KEY, stored(KMS_KEY)),
        (RETRY_DEDUPLICATION, Some(retry_deduplication)),
        ("LastModifiedTimestamp", Some(seconds(settings.updated_at))),
        ("MaximumMessageSize", number_text(bytes_max)),
        ("MessageRetentionPeriod", retention),
        (POLICY, document(call, queue)),
        ("QueueArn", Some(call.queue_arn(name))),
        (
            RECEIVE_WAIT_SECONDS,
            number_text(config.wait_seconds.into()),
        ),
        (policy::ALLOW, policy::allow(call, config)),
        (policy::REDRIVE, policy::redrive(call, name, config)),
        (SSE, Some(stored_flag(config, SSE).to_string())),
        ("VisibilityTimeout", number_text(visibility)),
    ];
    let if_present = |(name, value): (&str, Option<String>)| Some((name.to_owned(), value?));
    attributes.into_iter().filter_map(if_present).collect()
}

/// Adds tags to the configuration of the queue `name`. Fails if the queue would have too many tags,
/// or a key is reserved.
pub(super) fn set_tags(
    name: &str,
    config: &mut QueueConfig,
    tags: &BTreeMap<String, String>,
) -> Result<(), Fault> {
    let labels = &mut config.labels.0;
    labels.extend(tags.clone());
    if labels.keys().filter(|key| !is_reserved(key)).count() > TAGS_MAX {
        let message = format!("Too many tags added for queue {name}.");
        return Err(Fault::parameter(message));
    }
    match tags.keys().find(|key| is_reserved(key)) {
        Some(key) => Err(Fault::parameter(format!(
            "Tag key {key} is invalid: keys that begin with aws: or qcs: are reserved."
        ))),
        None => Ok(()),
    }
}

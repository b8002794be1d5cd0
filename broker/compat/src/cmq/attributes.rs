//! Maps CMQ queue attributes to the broker's queue settings, and back.

use millrace_model::catalog::Queue;
use millrace_model::config::queue::{DeadLetter, QueueCounters};
use millrace_model::messaging::transaction::Transactions;
use millrace_model::{Labels, Name, QueueConfig, limit};
use serde_json::{Value, json};

use super::call::{Call, seconds};
use super::fault::{Fault, Kind};
use super::parameters::Parameters;
use crate::aws::flag;
use crate::aws::tags::is_reserved;

/// The prefix of labels that store CMQ attributes without a native equivalent.
const LABEL_PREFIX: &str = "qcs:";

/// This attribute is stored but has no effect, because `millrace explain` is always available.
const TRACE: &str = "trace";

/// The range and the default of `maxMsgHeapNum`, the most entries of a queue.
const HEAP_MIN: u64 = 1_000_000;
const HEAP_MAX: u64 = 1_000_000_000;
const HEAP_DEFAULT: u64 = 100_000_000;

/// The minimum and the default of `maxMsgSize`, in bytes.
pub(super) const SIZE_MIN: u64 = 1_024;
pub(super) const SIZE_DEFAULT: u64 = 65_536;

/// The longest retention, in seconds: 15 days.
const RETENTION_SECONDS_MAX: u64 = 1_296_000;

/// The range of `maxTimeToLive`, after which a waiting message becomes a dead letter.
const TTL_SECONDS_MIN: u64 = 300;
const TTL_SECONDS_MAX: u64 = 43_200;

/// The rate limits that CMQ reports, in messages and bytes per second. They are not enforced.
pub(super) const QPS: u64 = 5_000;
const BPS: u64 = 52_428_800;

/// Returns the key of the label that stores the attribute `name`.
pub(super) fn label(name: &str) -> String {
    [LABEL_PREFIX, name].concat()
}

/// Returns CMQ's defaults for a new queue.
pub(super) fn defaults() -> QueueConfig {
    QueueConfig {
        max_entries: Some(HEAP_DEFAULT),
        max_message_bytes: Some(SIZE_DEFAULT),
        ..QueueConfig::default()
    }
}

/// Applies the attributes in a request to `config`. Fails if a value is out of range, or conflicts
/// with another.
pub(super) fn set(config: &mut QueueConfig, parameters: &Parameters) -> Result<(), Fault> {
    let max_entries = parameters.number("maxMsgHeapNum", HEAP_MIN, HEAP_MAX)?;
    config.max_entries = max_entries.or(config.max_entries);

    let wait = parameters.number("pollingWaitSeconds", 0, limit::WAIT_SECONDS_MAX.into())?;
    config.wait_seconds = wait.unwrap_or(config.wait_seconds);

    let max = limit::VISIBILITY_SECONDS_MAX.into();
    let visibility = parameters.number("visibilityTimeout", 1, max)?;
    config.visibility_seconds = visibility.unwrap_or(config.visibility_seconds);

    let size = parameters.number("maxMsgSize", SIZE_MIN, limit::EVENT_BYTES_MAX as u64)?;
    config.max_message_bytes = size.or(config.max_message_bytes);

    let min = limit::RETENTION_SECONDS_MIN;
    let retention = parameters.number("msgRetentionSeconds", min, RETENTION_SECONDS_MAX)?;
    config.retention_seconds = retention.or(config.retention_seconds);

    let rewind = parameters.number("rewindSeconds", 0, RETENTION_SECONDS_MAX)?;
    config.rewind_seconds = rewind.unwrap_or(config.rewind_seconds);
    let retention = config.retention_seconds.unwrap_or(u64::MAX);
    if config.rewind_seconds > retention {
        let advice = format!("here {} and {retention}", config.rewind_seconds);
        return Err(Fault::new(&Kind::REWIND_SECONDS, advice));
    }

    set_dead_letter(config, parameters)?;
    set_transactions(config, parameters)?;
    set_labels(&mut config.labels, parameters)
}

/// Sets the dead-letter queue, for messages that were received too often (policy 0) or have waited
/// too long (policy 1).
fn set_dead_letter(config: &mut QueueConfig, parameters: &Parameters) -> Result<(), Fault> {
    let Some(name) = parameters.text("deadLetterQueueName") else {
        return Ok(());
    };
    let queue = Name::new(name);
    let queue = queue.map_err(|error| Fault::new(&Kind::QUEUE_NAME, error.to_string()))?;
    let missing = |name| parameters.fault(name, &Kind::REQUIRED, "required by the policy");
    let receives_max = limit::DEAD_LETTER_RECEIVES_MAX;
    let is_by_age = parameters.number::<u8>("policy", 0, 1)? == Some(1);
    let receives = parameters.number("maxReceiveCount", 1, receives_max.into())?;

    config.ttl_seconds = None;
    if is_by_age {
        let min = TTL_SECONDS_MIN;
        let seconds = parameters.number("maxTimeToLive", min, TTL_SECONDS_MAX)?;
        config.ttl_seconds = Some(seconds.ok_or_else(|| missing("maxTimeToLive"))?);
    }

    config.dead_letter = Some(DeadLetter {
        queue,
        max_receives: match receives {
            Some(receives) => receives,
            None if is_by_age => receives_max,
            None => return Err(missing("maxReceiveCount")),
        },
        expired: is_by_age,
    });
    Ok(())
}

fn set_transactions(config: &mut QueueConfig, parameters: &Parameters) -> Result<(), Fault> {
    match parameters.number::<u8>("transaction", 0, 1)? {
        Some(1) => config.transactions = config.transactions.or(Some(Transactions::default())),
        Some(_) => config.transactions = None,
        None => {}
    }
    if let Some(rules) = &mut config.transactions {
        let max = limit::FIRST_QUERY_SECONDS_MAX.into();
        let first = parameters.number("firstQueryInterval", 1, max)?;
        rules.first_query_seconds = first.unwrap_or(rules.first_query_seconds);
        let max = limit::DEAD_LETTER_RECEIVES_MAX.into();
        let queries = parameters.number("maxQueryCount", 1, max)?;
        rules.max_queries = queries.unwrap_or(rules.max_queries);
    }
    Ok(())
}

/// Stores the tags and the `trace` attribute in labels.
pub(super) fn set_labels(labels: &mut Labels, parameters: &Parameters) -> Result<(), Fault> {
    if let Some(trace) = parameters.text(TRACE) {
        let is_on = match trace {
            "" | "0" => Some(false),
            "1" => Some(true),
            word => flag::parse(word),
        };
        let invalid = || parameters.fault(TRACE, &Kind::TYPE, "must be true or false");
        if is_on.ok_or_else(invalid)? {
            labels.0.insert(label(TRACE), "true".to_owned())
        } else {
            labels.0.remove(&label(TRACE))
        };
    }

    for index in 0..limit::LABELS_MAX {
        let text = |part: &str| parameters.text(&format!("tags.{index}.{part}"));
        let Some(key) = text("TagKey") else {
            break;
        };
        if is_reserved(key) {
            let advice = format!("tags that begin with {LABEL_PREFIX} or aws: are reserved");
            return Err(parameters.fault("tags", &Kind::RANGE, advice));
        }

        let value = text("TagValue").unwrap_or_default();
        labels.0.insert(key.to_owned(), value.to_owned());
    }
    Ok(())
}

/// Returns the labels that are tags, in CMQ's format.
pub(super) fn tags(labels: &Labels) -> Value {
    let tags = labels.0.iter().filter(|(key, _)| !is_reserved(key));
    let tags = tags.map(|(key, value)| json!({ "tagKey": key, "tagValue": value }));
    tags.collect()
}

/// Returns whether the client has turned tracing on.
pub(super) fn trace(labels: &Labels) -> bool {
    labels.get(&label(TRACE)).is_some()
}

pub(super) fn queue_id(queue: &Queue) -> String {
    format!("queue-{:08x}", queue.id.0)
}

/// Returns all attributes of a queue.
pub(super) fn describe(call: &Call, queue: &Queue, counters: &QueueCounters) -> Value {
    let settings = &queue.settings;
    let config = &settings.config;
    let age = counters.oldest_ready_age_seconds;
    let now = seconds(call.now());

    json!({
        "queueId": queue_id(queue),
        "queueName": queue.name,
        "createUin": call.owner(),
        "createTime": call.time(settings.created_at),
        "lastModifyTime": call.time(settings.updated_at),
        "maxMsgHeapNum": config.max_entries.unwrap_or(HEAP_MAX),
        "pollingWaitSeconds": config.wait_seconds,
        "visibilityTimeout": config.visibility_seconds,
        "maxMsgSize": config.event_bytes_max(),
        "msgRetentionSeconds": config.retention_seconds.unwrap_or(RETENTION_SECONDS_MAX),
        "rewindSeconds": config.rewind_seconds,
        "activeMsgNum": counters.ready,
        "inactiveMsgNum": counters.leased,
        "delayMsgNum": counters.delayed,
        "rewindMsgNum": counters.rewindable,
        "minMsgTime": age.map_or(0, |age| now.saturating_sub(age)),
        "qps": QPS,
        "bps": BPS,
        "tags": tags(&config.labels),
        "trace": trace(&config.labels),
        "transaction": config.transactions.is_some(),
        "transactionPolicy": config.transactions.map(|rules| json!({
            "firstQueryInterval": rules.first_query_seconds,
            "maxQueryCount": rules.max_queries,
        })),
        "deadLetterPolicy": config.dead_letter.as_ref().map(|rule| json!({
            "deadLetterQueueName": rule.queue,
            "deadLetterQueue": rule.queue,
            "policy": u8::from(rule.expired),
            "maxReceiveCount": rule.max_receives,
            "maxTimeToLive": config.ttl_seconds,
        })),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_to(mut config: QueueConfig, form: &str) -> Result<QueueConfig, String> {
        let parameters = Parameters::from_form(form.as_bytes()).expect("a form");
        set(&mut config, &parameters).map_err(|fault| fault.message())?;
        assert_eq!(config.problems(), []);
        Ok(config)
    }

    #[test]
    fn attributes_are_settings() {
        let form = "maxMsgHeapNum=1000000&pollingWaitSeconds=3&visibilityTimeout=10&maxMsgSize=1024\
                    &msgRetentionSeconds=60&rewindSeconds=60";
        let config = set_to(defaults(), form).expect("good");
        let expected = QueueConfig {
            max_entries: Some(1_000_000),
            wait_seconds: 3,
            visibility_seconds: 10,
            max_message_bytes: Some(1_024),
            retention_seconds: Some(60),
            rewind_seconds: 60,
            ..QueueConfig::default()
        };
        assert_eq!(config, expected);
        assert_eq!(set_to(expected.clone(), ""), Ok(expected));
        for (form, code) in [
            ("visibilityTimeout=0", "(10350)"),
            ("msgRetentionSeconds=60&rewindSeconds=61", "(10700)"),
            ("deadLetterQueueName=d", "(10390)"),
            ("deadLetterQueueName=d&policy=1", "(10390)"),
            ("tags.0.TagKey=qcs:x", "(10350)"),
        ] {
            let message = set_to(defaults(), form).expect_err(form);
            assert!(message.starts_with(code), "{form}: {message}");
        }
    }

    #[test]
    fn dead_letters_come_from_receives_or_from_waiting() {
        let often = "deadLetterQueueName=d&policy=0&maxReceiveCount=3";
        let often = set_to(defaults(), often).expect("good");
        let letter = often.dead_letter.as_ref().expect("set");
        assert_eq!((letter.max_receives, letter.expired), (3, false));
        let long = set_to(often, "deadLetterQueueName=d&policy=1&maxTimeToLive=300");
        let long = long.expect("good");
        let letter = long.dead_letter.as_ref().expect("set");
        assert_eq!((letter.max_receives, letter.expired), (1_000, true));
        assert_eq!(long.ttl_seconds, Some(300));
    }

    #[test]
    fn trace_and_tags_are_stored_in_labels() {
        let config = set_to(
            defaults(),
            "trace=True&tags.0.TagKey=team&tags.0.TagValue=a",
        );
        let config = config.expect("good");
        assert!(trace(&config.labels));
        assert_eq!(
            tags(&config.labels),
            json!([{"tagKey": "team", "tagValue": "a"}])
        );
        let config = set_to(config, "trace=false").expect("good");
        assert!(!trace(&config.labels));
    }
}

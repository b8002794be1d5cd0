//! `RedrivePolicy`, which names a queue's dead-letter queue, and `RedriveAllowPolicy`, which limits
//! the sources of a dead-letter queue.
//!
//! Tools such as Terraform compare the policy that they set with the one that they read. So a
//! policy that cannot be rebuilt from the queue's settings is also stored in a label, and is
//! returned as long as it agrees with those settings.

use millrace_model::config::queue::DeadLetter;
use millrace_model::{Name, QueueConfig, document, limit};
use serde::Deserialize;
use serde_json::json;

use super::label::label;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::number;

pub(super) const REDRIVE: &str = "RedrivePolicy";

pub(super) const ALLOW: &str = "RedriveAllowPolicy";

/// A label with the comma-separated queues that were already sources when a policy excluded them.
/// They stay in `dead_letter_sources`, because the broker refuses a list without them.
const EXEMPT: &str = "RedriveAllowPolicy.Exempt";

/// The reason for refusing a `RedrivePolicy` whose target queue does not exist.
pub(super) const NO_TARGET: &str = "Dead letter target does not exist.";

/// `RedrivePolicy` as a client sends it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RedriveInput {
    dead_letter_target_arn: Option<String>,
    #[serde(default, deserialize_with = "number::read")]
    max_receive_count: Option<i64>,
}

/// A valid `RedrivePolicy`.
struct Redrive {
    arn: String,
    target: Name,
    max_receives: u32,
}

/// `RedriveAllowPolicy`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Allow {
    redrive_permission: String,
    source_queue_arns: Option<Vec<String>>,
}

impl Redrive {
    fn parse(call: &Call, text: &str) -> Result<Self, Fault> {
        let invalid = |reason: &str| Fault::value(REDRIVE, text, reason);
        let missing = |name: &str| {
            invalid(&format!(
                "Redrive policy does not contain mandatory attribute: {name}."
            ))
        };

        let input: RedriveInput = serde_json::from_str(text)
            .map_err(|_| invalid("Redrive policy is not a valid JSON map."))?;
        let arn = input.dead_letter_target_arn;
        let arn = arn.ok_or_else(|| missing("deadLetterTargetArn"))?;
        if !arn.starts_with("arn:") {
            return Err(invalid("Invalid value for deadLetterTargetArn."));
        }

        let count = input.max_receive_count;
        let count = count.ok_or_else(|| missing("maxReceiveCount"))?;
        let max = limit::DEAD_LETTER_RECEIVES_MAX;
        let max_receives = u32::try_from(count).ok();
        let Some(max_receives) = max_receives.filter(|receives| (1..=max).contains(receives))
        else {
            return Err(invalid(&format!(
                "Invalid value for maxReceiveCount: {count}, valid values are from 1 to {max} \
                 both inclusive."
            )));
        };

        let target = queue_of(call, &arn).ok_or_else(|| invalid(NO_TARGET))?;
        Ok(Self {
            arn,
            target,
            max_receives,
        })
    }
}

/// Formats a `RedrivePolicy` as SQS returns it: compact, with the count as a number.
fn redrive_text(arn: &str, max_receives: u32) -> String {
    json!({ "deadLetterTargetArn": arn, "maxReceiveCount": max_receives }).to_string()
}

/// Sets the `RedrivePolicy` of `queue`; an empty one removes it.
pub(super) fn set_redrive(
    call: &Call,
    queue: &str,
    config: &mut QueueConfig,
    text: &str,
) -> Result<(), Fault> {
    config.labels.0.remove(&label(REDRIVE));
    let previous = config.dead_letter.take();
    if is_empty(text) {
        return Ok(());
    }

    let policy = Redrive::parse(call, text)?;
    if is_former_source(call, queue, &policy.target) {
        let reason = not_allowed(policy.target.as_str());
        return Err(Fault::value(REDRIVE, text, &reason));
    }

    // A queue that is its own dead-letter queue keeps its messages, like one without any.
    if policy.target.as_str() != queue {
        config.dead_letter = Some(DeadLetter {
            queue: policy.target,
            max_receives: policy.max_receives,
            expired: previous.is_some_and(|rule| rule.expired),
        });
    }

    let text = redrive_text(&policy.arn, policy.max_receives);
    if redrive(call, queue, config).as_ref() != Some(&text) {
        config.labels.0.insert(label(REDRIVE), text);
    }
    Ok(())
}

/// Returns the reason for refusing a source queue that the policy of `target` excludes.
pub(super) fn not_allowed(target: &str) -> String {
    format!("The {ALLOW} of queue {target} does not allow this source queue.")
}

/// Returns whether `queue` is exempt from the policy of `target`, but no longer uses `target`.
fn is_former_source(call: &Call, queue: &str, target: &Name) -> bool {
    let is_exempt = call.known_queue(target.as_str()).is_some_and(|target| {
        let config = &target.settings.config;
        stored_allow(call, config).is_some() && exempt_sources(config).any(|name| name == queue)
    });
    let is_source = call.known_queue(queue).is_some_and(|source| {
        let dead_letter = source.settings.config.dead_letter.as_ref();
        dead_letter.is_some_and(|rule| rule.queue == *target)
    });
    is_exempt && !is_source
}

/// Returns the `RedrivePolicy` of `queue`.
pub(super) fn redrive(call: &Call, queue: &str, config: &QueueConfig) -> Option<String> {
    let dead_letter = config.dead_letter.as_ref();
    let agrees = |policy: &Redrive| match dead_letter {
        Some(rule) => rule.queue == policy.target && rule.max_receives == policy.max_receives,
        None => policy.target.as_str() == queue,
    };

    if let Some(text) = config.labels.get(&label(REDRIVE))
        && let Ok(policy) = Redrive::parse(call, text)
        && agrees(&policy)
    {
        return Some(redrive_text(&policy.arn, policy.max_receives));
    }
    dead_letter.map(|rule| redrive_text(&call.queue_arn(rule.queue.as_str()), rule.max_receives))
}

/// Returns whether the `RedrivePolicy` of `queue` names that queue itself.
pub(super) fn targets_itself(call: &Call, queue: &str, config: &QueueConfig) -> bool {
    config.dead_letter.is_none() && redrive(call, queue, config).is_some()
}

/// Returns the source queues that a `RedriveAllowPolicy` allows. `None` means all.
fn parse_allow(call: &Call, text: &str) -> Result<Option<Vec<Name>>, Fault> {
    let invalid = |reason: &str| Fault::value(ALLOW, text, reason);
    let policy: Allow = serde_json::from_str(text).map_err(|_| {
        invalid("It must be a JSON map with redrivePermission and, optionally, sourceQueueArns.")
    })?;
    match policy.redrive_permission.as_str() {
        "allowAll" => Ok(None),
        "denyAll" => Ok(Some(Vec::new())),
        "byQueue" => {
            let arns = policy.source_queue_arns.unwrap_or_default();
            let names: Option<Vec<_>> = arns.iter().map(|arn| queue_of(call, arn)).collect();
            let reason = "sourceQueueArns must be ARNs of queues of this account.";
            names.map(Some).ok_or_else(|| invalid(reason))
        }
        _ => Err(invalid(
            "redrivePermission must be allowAll, denyAll or byQueue.",
        )),
    }
}

/// Sets `RedriveAllowPolicy`; an empty one removes it.
pub(super) fn set_allow(call: &Call, config: &mut QueueConfig, text: &str) -> Result<(), Fault> {
    config.labels.0.remove(&label(ALLOW));
    config.labels.0.remove(&label(EXEMPT));
    if is_empty(text) {
        config.dead_letter_sources = None;
        return Ok(());
    }

    config.dead_letter_sources = parse_allow(call, text)?;
    let compact = document::parameter(text.as_bytes())
        .map_err(|error| Fault::value(ALLOW, text, &error.to_string()))?
        .to_string();
    if allow(call, config).as_ref() != Some(&compact) {
        config.labels.0.insert(label(ALLOW), compact);
    }
    Ok(())
}

/// Exempts the current `sources` from a policy that [`set_allow`] has just set. SQS applies the
/// policy only when a source sets its `RedrivePolicy`, and Terraform updates the two queues in any
/// order.
pub(super) fn keep_sources(call: &Call, config: &mut QueueConfig, sources: &[Name]) {
    let (Some(text), Some(listed)) = (allow(call, config), &mut config.dead_letter_sources) else {
        return;
    };
    let excluded = sources.iter().filter(|source| !listed.contains(source));
    let excluded: Vec<_> = excluded.cloned().collect();
    if excluded.is_empty() {
        return;
    }

    let names: Vec<_> = excluded.iter().map(Name::as_str).collect();
    config.labels.0.insert(label(EXEMPT), names.join(","));
    config.labels.0.insert(label(ALLOW), text);
    listed.extend(excluded);
}

fn exempt_sources(config: &QueueConfig) -> impl Iterator<Item = &str> {
    let names = config.labels.get(&label(EXEMPT));
    names.into_iter().flat_map(|names| names.split(','))
}

/// Returns the allowed sources without the exempt ones. `None` means all.
fn allowed_sources(config: &QueueConfig) -> Option<Vec<Name>> {
    let mut sources = config.dead_letter_sources.clone()?;
    sources.retain(|source| exempt_sources(config).all(|name| name != source.as_str()));
    Some(sources)
}

/// Returns the stored `RedriveAllowPolicy`, unless the native API has changed the sources since.
fn stored_allow<'a>(call: &Call, config: &'a QueueConfig) -> Option<&'a str> {
    let text = config.labels.get(&label(ALLOW))?;
    (parse_allow(call, text).ok()? == allowed_sources(config)).then_some(text)
}

/// Returns the `RedriveAllowPolicy` of a queue.
pub(super) fn allow(call: &Call, config: &QueueConfig) -> Option<String> {
    if let Some(text) = stored_allow(call, config) {
        return Some(text.to_owned());
    }
    let sources = config.dead_letter_sources.as_ref()?.iter();
    let arns: Vec<_> = sources
        .map(|source| call.queue_arn(source.as_str()))
        .collect();
    let policy = if arns.is_empty() {
        json!({ "redrivePermission": "denyAll" })
    } else {
        json!({ "redrivePermission": "byQueue", "sourceQueueArns": arns })
    };
    Some(policy.to_string())
}

/// Reduces the policies to their meaning, for comparing two configurations.
pub(super) fn normalize(call: &Call, queue: &str, config: &mut QueueConfig) {
    config.dead_letter_sources = allowed_sources(config);
    config.labels.0.remove(&label(ALLOW));
    config.labels.0.remove(&label(EXEMPT));
    if !targets_itself(call, queue, config) {
        config.labels.0.remove(&label(REDRIVE));
    }
}

fn queue_of(call: &Call, arn: &str) -> Option<Name> {
    Name::new(call.queue_of_arn(arn)?).ok()
}

fn is_empty(text: &str) -> bool {
    ["", "{}"].contains(&text.trim())
}

//! `RedrivePolicy` and `RedriveAllowPolicy`: where the dead letters of a queue go, and from which
//! queues it accepts dead letters.

use millrace_model::queue::DeadLetter;
use millrace_model::{Name, QueueConfig, limit};
use serde::Deserialize;
use serde_json::json;

use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::number;

/// The attribute that says where dead letters go.
pub(super) const REDRIVE: &str = "RedrivePolicy";

/// The reason for refusing a `RedrivePolicy` whose target queue does not exist.
pub(super) const NO_TARGET: &str = "Dead letter target does not exist.";

/// `RedrivePolicy`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Redrive {
    dead_letter_target_arn: Option<String>,
    #[serde(default, deserialize_with = "number::read")]
    max_receive_count: Option<i64>,
}

/// `RedriveAllowPolicy`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Allow {
    redrive_permission: String,
    #[serde(default)]
    source_queue_arns: Vec<String>,
}

/// Sets `RedrivePolicy`; an empty one takes it away.
pub(super) fn set_redrive(call: &Call, config: &mut QueueConfig, text: &str) -> Result<(), Fault> {
    if is_empty(text) {
        config.dead_letter = None;
        return Ok(());
    }
    let wrong = |why: &str| {
        Fault::parameter(format!(
            "Value {text} for parameter RedrivePolicy is invalid. Reason: {why}"
        ))
    };
    let policy: Redrive =
        serde_json::from_str(text).map_err(|_| wrong("Redrive policy is not a valid JSON map."))?;
    let arn = policy.dead_letter_target_arn;
    let arn = arn.ok_or_else(|| wrong("Redrive policy does not contain deadLetterTargetArn."))?;
    if !arn.starts_with("arn:") {
        return Err(wrong("Invalid value for deadLetterTargetArn."));
    }
    let receives = policy.max_receive_count;
    let receives =
        receives.ok_or_else(|| wrong("Redrive policy does not contain maxReceiveCount."))?;
    let most = limit::DEAD_LETTER_RECEIVES_MAX;
    let receives = u32::try_from(receives)
        .ok()
        .filter(|it| (1..=most).contains(it));
    let receives = receives.ok_or_else(|| wrong("Invalid value for maxReceiveCount."))?;
    let name = call
        .queue_of_arn(&arn)
        .and_then(|name| Name::new(name).ok());
    config.dead_letter = Some(DeadLetter {
        queue: name.ok_or_else(|| wrong(NO_TARGET))?,
        max_receives: receives,
        expired: config.dead_letter.as_ref().is_some_and(|it| it.expired),
    });
    Ok(())
}

/// `RedrivePolicy` of a queue.
pub(super) fn redrive(call: &Call, config: &QueueConfig) -> Option<String> {
    let dead_letter = config.dead_letter.as_ref()?;
    let (arn, receives) = (
        call.queue_arn(dead_letter.queue.as_str()),
        dead_letter.max_receives,
    );
    Some(format!(
        "{{\"deadLetterTargetArn\": \"{arn}\", \"maxReceiveCount\": {receives}}}"
    ))
}

/// Sets `RedriveAllowPolicy`; an empty one takes it away.
pub(super) fn set_allow(call: &Call, config: &mut QueueConfig, text: &str) -> Result<(), Fault> {
    if is_empty(text) {
        config.dead_letter_sources = None;
        return Ok(());
    }
    let wrong = || {
        Fault::parameter(format!(
            "Value {text} for parameter RedriveAllowPolicy is invalid."
        ))
    };
    let policy: Allow = serde_json::from_str(text).map_err(|_| wrong())?;
    let name = |arn: &String| call.queue_of_arn(arn).and_then(|name| Name::new(name).ok());
    config.dead_letter_sources = match policy.redrive_permission.as_str() {
        "allowAll" => None,
        "denyAll" => Some(Vec::new()),
        "byQueue" => {
            let names = policy
                .source_queue_arns
                .iter()
                .map(name)
                .collect::<Option<Vec<_>>>();
            Some(names.ok_or_else(wrong)?)
        }
        _ => return Err(wrong()),
    };
    Ok(())
}

/// `RedriveAllowPolicy` of a queue.
pub(super) fn allow(call: &Call, config: &QueueConfig) -> Option<String> {
    let sources = config.dead_letter_sources.as_ref()?;
    let arns: Vec<_> = sources
        .iter()
        .map(|name| call.queue_arn(name.as_str()))
        .collect();
    let policy = match arns.is_empty() {
        true => json!({ "redrivePermission": "denyAll" }),
        false => json!({ "redrivePermission": "byQueue", "sourceQueueArns": arns }),
    };
    Some(policy.to_string())
}

fn is_empty(text: &str) -> bool {
    ["", "{}"].contains(&text.trim())
}

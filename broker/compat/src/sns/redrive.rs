//! `RedrivePolicy`: the dead-letter queue of a subscription.

use millrace_model::Name;
use serde::Deserialize;

use crate::aws::call::Call;

pub(super) const NAME: &str = "RedrivePolicy";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Policy {
    dead_letter_target_arn: String,
}

/// Returns the dead-letter queue in a policy. It must be a FIFO queue if `is_fifo` is set.
pub(super) fn queue(call: &Call, text: &str, is_fifo: bool) -> Result<Name, String> {
    let policy: Policy =
        serde_json::from_str(text).map_err(|error| format!("failed to parse JSON. {error}"))?;
    let name = call.queue_of_arn(&policy.dead_letter_target_arn);
    let name = name.and_then(|name| Name::new(name).ok());
    let name = name.ok_or("deadLetterTargetArn is an invalid arn")?;
    if is_fifo && !name.as_str().ends_with(".fifo") {
        let why = "must use a FIFO queue as DLQ for a FIFO Subscription to a FIFO Topic.";
        return Err(why.to_owned());
    }
    Ok(name)
}

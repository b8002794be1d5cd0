//! Prints what became of an event in each queue.

use serde::Deserialize;

use crate::output;

/// The width of a time with milliseconds.
const TIME_COLUMNS: usize = 24;

#[derive(Deserialize)]
pub(super) struct Timeline {
    pub(super) queue: String,
    steps: Vec<Step>,
    gap: Option<String>,
    history_since: Option<String>,
}

#[derive(Deserialize)]
struct Step {
    #[serde(rename = "step")]
    name: String,
    at: Option<String>,
    queue: Option<String>,
    sequence: Option<u64>,
    #[serde(default)]
    receive_count: u64,
    to: Option<String>,
    reason: Option<String>,
}

impl Timeline {
    /// Returns whether each message of the event is accounted for.
    pub(super) fn is_known(&self) -> bool {
        self.steps.iter().all(|step| step.name != "unknown")
    }

    pub(super) fn text(&self) -> String {
        let mut lines = vec![format!("in {}:", self.queue)];
        for step in &self.steps {
            let (time, text) = match step.name.as_str() {
                "unknown" => ("?", format!("unknown: {}", self.why_unknown())),
                "ready" | "delayed" | "leased" => ("now", step.text()),
                _ => (step.at.as_deref().unwrap_or("?"), step.text()),
            };
            lines.push(format!("  {time:TIME_COLUMNS$}  {text}"));
        }
        if self.is_known() && self.gap.is_some() {
            lines.push(format!("  steps may be missing: {}", self.why_unknown()));
        }
        lines.join("\n")
    }

    fn why_unknown(&self) -> String {
        let reason = match self.gap.as_deref() {
            Some("before_history") => {
                let since = self.history_since.as_deref().unwrap_or("a later time");
                return format!("the history begins at {since}");
            }
            Some("history_off") => "the queue or its dead-letter queue has `history: false`",
            Some("upgrade_first") => "the history begins once the cluster's upgrade is finished",
            Some("forbidden") => "the history needs `queue:peek`, also on the dead-letter queue",
            Some("queue_deleted") => "it moved to a queue that was deleted",
            Some(_) => "the history could not be read to its end; try again",
            None => "a message has no last exit on record; it may be on its way, or still wait",
        };
        reason.to_owned()
    }
}

impl Step {
    /// Formats `dead-lettered to dead after 3 receives: rejected (billing 17)`.
    fn text(&self) -> String {
        let mut text = outcome_word(&self.name);
        if let Some(to) = &self.to {
            text += &format!(" to {to}");
        }
        if self.receive_count > 0 {
            text += &format!(" after {}", output::count(self.receive_count, "receive"));
        }
        if let Some(reason) = &self.reason {
            text += &format!(": {}", dead_letter_reason(reason));
        }
        if let (Some(queue), Some(sequence)) = (&self.queue, self.sequence) {
            text += &format!(" ({queue} {sequence})");
        }
        text
    }
}

pub(super) fn outcome_word(outcome: &str) -> String {
    outcome.replace('_', "-")
}

pub(super) fn dead_letter_reason(reason: &str) -> &str {
    match reason {
        "receives" => "too many receives",
        "overflow" => "its queue was full",
        reason => reason,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::response::decode;

    #[test]
    fn a_timeline_has_a_line_for_each_step_and_says_why_it_ends() {
        let at = "2027-01-04T10:00:00.123Z";
        let timeline = json!({
            "queue": "billing", "gap": "history_off",
            "steps": [
                {"step": "delivered", "at": at},
                {
                    "step": "dead_lettered", "at": at, "queue": "billing", "sequence": 17,
                    "receive_count": 3, "to": "dead", "reason": "receives",
                },
                {"step": "unknown"},
            ],
        });

        let text = decode::<Timeline>(&timeline).expect("a timeline").text();

        let expected = [
            "in billing:",
            "  2027-01-04T10:00:00.123Z  delivered",
            "  2027-01-04T10:00:00.123Z  dead-lettered to dead after 3 receives: too many receives \
             (billing 17)",
            "  ?                         unknown: the queue or its dead-letter queue has \
             `history: false`",
        ];
        assert_eq!(Vec::from_iter(text.lines()), expected);
    }
}

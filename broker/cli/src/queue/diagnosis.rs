//! `millrace queue diagnose`

use anyhow::Result;
use serde_json::Value;

use super::endpoint;
use crate::client::Client;
use crate::output::{Output, wrapped};

/// Says why a queue grows, or why nothing leaves it.
pub(super) async fn run(client: &mut Client, out: Output, name: &str) -> Result<()> {
    let mut answer = client.get(endpoint(name).then("diagnosis")).await?;
    let findings = answer.get_mut("findings").and_then(Value::as_array_mut);
    for finding in findings.into_iter().flatten() {
        if let Some(Value::String(fix)) = finding.get_mut("fix") {
            *fix = client.hints.complete(fix);
        }
    }
    let findings = answer["findings"].as_array().into_iter().flatten();
    let told: Vec<_> = findings.map(told).collect();
    out.done(&told.join("\n"), &answer)
}

/// A finding in words, with what to do below.
fn told(finding: &Value) -> String {
    let text = |field: &str| finding[field].as_str().unwrap_or_default();
    let said = wrapped(text("text"), "");
    match text("fix") {
        "" => said,
        fix => format!("{said}\n{}", wrapped(fix, "  ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_to_do_stands_below_what_was_found() {
        let finding = json!({"text": "The queue is full.", "fix": "Consume messages."});
        assert_eq!(told(&finding), "The queue is full.\n  Consume messages.");
        assert_eq!(
            told(&json!({"text": "The queue is empty."})),
            "The queue is empty."
        );
    }
}

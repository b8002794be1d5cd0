//! Follows a deployment until it ends.

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use crate::client::Client;
use crate::client::job::{Progress, Wait, wait_for_job};
use crate::client::response::{Versions, decode};
use crate::failure::Verdict;
use crate::input::values::Subscription;
use crate::messaging::parked;
use crate::output::Output;

#[derive(Deserialize)]
pub(crate) struct Status {
    pub(crate) id: u64,
    pub(crate) state: String,
    pub(crate) by: Option<String>,
    #[serde(default)]
    share_percent: u8,
    #[serde(default)]
    steps: Vec<u8>,
    score: Option<Score>,
    ended: Option<End>,
}

#[derive(Deserialize)]
struct Score {
    events: u64,
    drifted: u64,
    failed: Versions,
    fuel_p99: Versions,
}

#[derive(Deserialize)]
struct End {
    by: Option<String>,
    reason: Option<String>,
}

/// Prints a line on every change of a deployment, until it or its last step ends.
pub(crate) async fn follow(
    client: &mut Client,
    out: Output,
    on: &Subscription,
    mut id: u64,
) -> Result<()> {
    let mut last_printed = Value::Null;
    let poll = async || {
        let (json, status) = loop {
            let endpoint = on.endpoint("deployments").then(&id.to_string());
            let json = client.get(endpoint).await?;
            let status: Status = decode(&json)?;
            if !status.has_next_step() {
                break (json, status);
            }
            id += 1;
        };

        if json != last_printed {
            out.line(&json, || status.line())?;
        }
        last_printed = json;
        let progress = (status.state == "running").then(Progress::default);
        Ok((status, progress))
    };
    let status = wait_for_job(Wait::default(), poll).await?;
    if status.state != "rolled_back" {
        return Ok(());
    }

    parked::note_remaining(client, on).await;
    let reason = status.ended.and_then(|end| end.reason);
    let reason = reason.as_deref().unwrap_or("no reason");
    Err(Verdict::new(3, format!("the deployment was rolled back: {reason}")).into())
}

impl Status {
    /// Returns whether the broker has raised the canary's share, which starts a new deployment.
    fn has_next_step(&self) -> bool {
        let by = self.ended.as_ref().and_then(|end| end.by.as_deref());
        self.state == "replaced" && by == Some("broker") && !self.steps.is_empty()
    }

    pub(crate) fn line(&self) -> String {
        let mut state = self.state.replace('_', " ");
        if !self.steps.is_empty() {
            state += &format!(" at {} %", self.share_percent);
        }
        let Some(score) = &self.score else {
            return state;
        };
        let failed = &score.failed;
        let fuel = &score.fuel_p99;
        format!(
            "{state}: {} events compared, {} differed, {} failed (was {}), p99 {} instructions \
             (was {})",
            score.events, score.drifted, failed.to, failed.from, fuel.to, fuel.from
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_deployment_is_summarized_in_one_line() {
        let format = |json: &Value| decode::<Status>(json).expect("a deployment").line();
        assert_eq!(
            format(&json!({"id": 1, "state": "rolled_back"})),
            "rolled back"
        );
        let both = json!({"from": 0, "to": 2});
        let score = json!({"events": 9, "drifted": 1, "failed": both, "fuel_p99": both});
        let line = format(&json!({"id": 1, "state": "running", "score": score}));
        let begin = "running: 9 events compared, 1 differed, 2 failed (was 0)";
        assert!(line.starts_with(begin), "{line}");
    }
}

//! `plugin progress`: how a deployment does.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use serde_json::Value;

use super::deployment::Which;
use crate::client::{Client, Endpoint};
use crate::failure::Judged;
use crate::output::Output;

/// How often the deployment is looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = "\
Prints a line on every change. The exit code is 3 if the deployment is rolled back.")]
pub(super) struct ProgressArgs {
    #[command(flatten)]
    which: Which,
    /// Print the current state and exit
    #[arg(long)]
    once: bool,
}

impl ProgressArgs {
    /// Shows the deployment until it ends.
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let deployment = client.get(self.which.endpoint()).await?;
        if self.once {
            return out.line(&deployment, || told(&deployment));
        }
        // The newest deployment may be another one soon.
        let endpoint = self.which.endpoint_of(&deployment["id"].to_string());
        follow(client, out, endpoint).await
    }
}

/// Prints how a deployment does until it ends.
pub(super) async fn follow(client: &mut Client, out: Output, endpoint: Endpoint) -> Result<()> {
    let mut known = Value::Null;
    loop {
        let deployment = client.get(endpoint.clone()).await?;
        if deployment != known {
            out.line(&deployment, || told(&deployment))?;
        }
        match deployment["state"].as_str() {
            Some("running") => {}
            Some("rolled_back") => {
                let reason = deployment["ended"]["reason"]
                    .as_str()
                    .unwrap_or("no reason");
                return Err(
                    Judged::new(3, format!("the deployment was rolled back: {reason}")).into(),
                );
            }
            _ => return Ok(()),
        }
        known = deployment;
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// A deployment in one line.
fn told(deployment: &Value) -> String {
    let state = deployment["state"].as_str().unwrap_or_default();
    let state = state.replace('_', " ");
    let Some(score) = deployment.get("score") else {
        return state;
    };
    let count = |pointer: &str| score.pointer(pointer).and_then(Value::as_u64);
    let count = |pointer| count(pointer).unwrap_or_default();
    format!(
        "{state}: {} events compared, {} differed, {} failed (was {}), p99 {} instructions (was \
         {})",
        count("/events"),
        count("/drifted"),
        count("/failed/to"),
        count("/failed/from"),
        count("/fuel_p99/to"),
        count("/fuel_p99/from"),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_deployment_is_told_in_a_line() {
        assert_eq!(told(&json!({"state": "rolled_back"})), "rolled back");
        let score = json!({"events": 9, "drifted": 1, "failed": {"from": 0, "to": 2}});
        let line = told(&json!({"state": "running", "score": score}));
        let begin = "running: 9 events compared, 1 differed, 2 failed (was 0)";
        assert!(line.starts_with(begin), "{line}");
    }
}

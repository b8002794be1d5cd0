//! `millrace cluster move`: moves a queue or topic to another data group.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::job::{Progress, Wait, wait_for_job};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::output::Output;

#[derive(Deserialize)]
struct Move {
    is_moving: bool,
    entries_left: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct MoveArgs {
    /// Name of the queue, or with --topic of the topic
    queue: String,
    /// Number of the target group
    group: u32,
    /// Move the topic of this name, with its events and subscriptions
    #[arg(long)]
    topic: bool,
    /// Move this partition of the queue [default: 0]
    #[arg(long, value_name = "N", conflicts_with = "topic")]
    partition: Option<u32>,
    /// Maximum time to wait for the move, in seconds; 0 returns immediately
    #[arg(long, value_name = "S", default_value_t = 3_600)]
    wait: u64,
}

/// Starts a move, and waits for its end.
pub(crate) async fn run(client: &mut Client, out: Output, args: MoveArgs) -> Result<()> {
    let MoveArgs {
        queue: name,
        group,
        wait,
        ..
    } = args;
    let kind = if args.topic { "topic" } else { "queue" };
    let mut body = json!({ kind: name, "group": group });
    let mut resource = format!("{kind} {name}");
    if let Some(index) = args.partition {
        body["partition"] = index.into();
        resource = format!("partition {index} of {resource}");
    }
    let deadline = Instant::now() + Duration::from_secs(wait);
    let json = follow(client, &body, deadline).await?;
    let Move { is_moving, .. } = decode(&json)?;
    if is_moving && wait > 0 {
        bail!("{resource} is still moving to group {group}; run the same command to keep waiting");
    }
    let state = if is_moving { "moving to" } else { "in" };
    out.done(&format!("{resource} is {state} group {group}"), &json)
}

/// Repeats the request until the move ends or `deadline` passes, and returns the last response.
/// After the first response, errors are retried until the deadline.
async fn follow(client: &mut Client, body: &Value, deadline: Instant) -> Result<Value> {
    let mut total = 0;
    let mut entries_left = 0;
    let mut last_response = Value::Null;
    let poll = async || {
        let endpoint = Endpoint::of(["v1", "cluster", "move"]);
        match client.post(endpoint, body).await {
            Ok(json) => last_response = json,
            Err(error) if last_response.is_null() || Instant::now() >= deadline => {
                return Err(error);
            }
            Err(_) => {}
        }

        let status: Move = decode(&last_response)?;
        entries_left = status.entries_left.unwrap_or(entries_left);
        total = entries_left.max(total);
        let done = total - entries_left;
        let progress = status.is_moving.then_some(Progress { done, total });
        Ok((last_response.clone(), progress))
    };

    let wait = Wait {
        label: Some("moving"),
        deadline: Some(deadline),
        hint: None,
    };
    wait_for_job(wait, poll).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::scripted::{Scripted, reply};
    use crate::output::OutputForm;

    const MOVING: &str = r#"{"queue":"work","group":2,"is_moving":true,"from":1,"queues":["work"],"entries_left":7}"#;
    const MOVED: &str = r#"{"queue":"work","group":2,"is_moving":false,"entries_left":0}"#;
    const NO_QUORUM: &str =
        r#"{"code":"no_quorum","detail":"no majority of the group can be reached"}"#;

    async fn run_move(replies: &[(u16, &str)], wait: u64) -> (Result<()>, usize) {
        let replies = replies.iter().map(|(status, body)| reply(*status, body));
        let server = Scripted::start(replies.collect()).await;
        let mut client = Client::new(&server.url).expect("a URL");
        let args = MoveArgs {
            queue: "work".to_owned(),
            group: 2,
            topic: false,
            partition: None,
            wait,
        };
        let result = run(&mut client, Output::new(OutputForm::Json), args).await;
        (result, server.requests().len())
    }

    #[tokio::test]
    async fn the_move_is_waited_for_through_a_moment_without_a_majority() {
        let (result, requests) =
            run_move(&[(202, MOVING), (503, NO_QUORUM), (200, MOVED)], 60).await;
        result.expect("the move ends");
        assert_eq!(requests, 3);
    }

    #[tokio::test]
    async fn a_refused_move_fails_and_wait_0_returns_at_once() {
        let (result, _) = run_move(&[(503, NO_QUORUM)], 60).await;
        let error = format!("{:#}", result.expect_err("it did not begin"));
        assert!(error.contains("no_quorum"), "{error}");
        let (result, requests) = run_move(&[(202, MOVING)], 0).await;
        result.expect("--wait 0 returns at once");
        assert_eq!(requests, 1);
    }
}

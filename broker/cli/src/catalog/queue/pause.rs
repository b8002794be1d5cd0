//! `millrace queue pause` and `resume`: stop and restart the deliveries of a queue.

use anyhow::Result;
use serde_json::Value;

use crate::client::response::{Queue, decode};
use crate::resource::{Collection, Fields};

/// Returns the text that `queue show` appends to its heading if the queue is paused.
pub(super) fn heading_suffix(queue: &Queue) -> &'static str {
    if queue.paused {
        "; paused"
    } else if queue.push.as_ref().is_some_and(|push| push.paused) {
        "; push paused"
    } else {
        ""
    }
}

/// Pauses or resumes a queue. For a push queue, this changes `push.paused` instead of `paused`.
pub(super) async fn set(queues: &mut Collection, name: &str, is_paused: bool) -> Result<()> {
    let changes = |current: &Value| {
        let mut push = current["push"].clone();
        Ok(if push.is_object() {
            push["paused"] = is_paused.into();
            Fields::default().with("push", Some(push))
        } else {
            Fields::default().with("paused", Some(is_paused))
        })
    };
    let queue = queues.change(name, changes, &[]).await?;
    let state = if is_paused { "paused" } else { "resumed" };
    let sentence = if decode::<Queue>(&queue)?.push.is_some() {
        format!("push of queue {name} {state}")
    } else {
        format!("queue {name} {state}")
    };
    queues.out.done(&sentence, &queue)
}

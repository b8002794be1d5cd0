//! `millrace queue pause` and `resume`.

use anyhow::Result;
use serde_json::Value;

use crate::resource::{Collection, Fields};

/// The end of the headline of a queue, as the API shows it.
pub(super) fn state(queue: &Value) -> &'static str {
    if queue["paused"] == true {
        "; paused"
    } else if queue["push"]["paused"] == true {
        "; push paused"
    } else {
        ""
    }
}

/// A push queue has its own setting for the pause.
pub(super) async fn set(queues: &mut Collection, name: &str, is_paused: bool) -> Result<()> {
    let changes = |present: &Value| {
        let mut push = present["push"].clone();
        Ok(if push.is_object() {
            push["paused"] = is_paused.into();
            Fields::default().with("push", Some(push))
        } else {
            Fields::default().with("paused", Some(is_paused))
        })
    };
    let queue = queues.change(name, changes, &[]).await?;
    let state = if is_paused { "paused" } else { "resumed" };
    let sentence = if queue["push"].is_object() {
        format!("push of queue {name} {state}")
    } else {
        format!("queue {name} {state}")
    };
    queues.out.done(&sentence, &queue)
}

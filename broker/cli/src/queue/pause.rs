//! `millrace queue pause` and `resume`.

use anyhow::Result;
use serde_json::Value;

use crate::resource::{Collection, Fields};

/// Whether a queue, as the API shows it, is paused.
pub(crate) fn is_paused(queue: &Value) -> bool {
    queue["paused"] == true || queue["push"]["paused"] == true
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
    queues.out.done(&format!("queue {name} {state}"), &queue)
}

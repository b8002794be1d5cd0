//! The commands that begin and end leases.

use millrace_model::log::command::{Receive, ReceiveAfter, ReceiveUntried, Settle};
use millrace_model::{Command, QueueId};

use super::Line;

/// Parses `receive q1 max=2 nonce=1`. `after=3` skips the entries up to that sequence,
/// `untried=1` those that were received before, and `per_key=1` takes one of each key.
pub(super) fn receive(line: &Line<'_>) -> Command {
    let receive = Receive {
        queue: QueueId(line.id(0)),
        max: line.number("max").unwrap_or(1) as u32,
        visibility_ms: line.number("visibility"),
        nonce: line.number("nonce").unwrap_or(7),
        max_per_key: line.number("per_key").map(|it| it as u32),
    };
    match line.number("after") {
        Some(after) => ReceiveAfter { after, receive }.into(),
        None if line.number("untried").is_some() => ReceiveUntried(receive).into(),
        None => receive.into(),
    }
}

pub(super) fn settle(line: &Line<'_>) -> Settle {
    Settle {
        queue: QueueId(line.id(0)),
        items: line.settlements(),
        reason: line.option("reason").map(str::to_owned),
        is_late: line.number("late").is_some(),
    }
}

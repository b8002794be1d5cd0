//! A purge or rewind with `key=` runs once.

use millrace_model::log::command::{EventDeduplication, IdempotentCommand};
use millrace_model::{Command, KeyScope, QueueId};

use super::Line;

pub(super) fn wrap(line: &Line<'_>, command: Command) -> Command {
    let (Some(asked), "purge" | "rewind") = (line.deduplication(), line.verb) else {
        return command;
    };
    let (key, window_ms) = (asked.key, asked.window_ms);
    Command::Idempotent(IdempotentCommand {
        scope: KeyScope::Queue(QueueId(line.id(0))),
        once: EventDeduplication { key, window_ms },
        context: Vec::new(),
        command: Some(Box::new(command)),
    })
}

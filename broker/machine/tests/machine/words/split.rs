//! The option `part=first` or `part=later`, which makes a publish or send a part of a split.

use millrace_model::Command;
use millrace_model::log::command::{SplitPart, Transferred};

use super::Line;

pub(super) fn wrap(line: &Line<'_>, command: Command) -> Command {
    let (part, events) = match (line.option("part"), command) {
        (Some(part), Command::Publish(publish)) => (part, Transferred::Publish(publish)),
        (Some(part), Command::Send(send)) => (part, Transferred::Send(send)),
        (_, other) => return other,
    };
    Command::SplitPart(Box::new(SplitPart {
        needs_capacity: part == "first",
        events,
    }))
}

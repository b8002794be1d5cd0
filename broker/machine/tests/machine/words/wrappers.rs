//! The options of a line that wrap its catalog command in another one.

use millrace_model::Timestamp;
use millrace_model::log::command::CatalogCommand;

use super::Line;
use crate::access;

pub(super) fn wrap(line: &Line<'_>, mut command: CatalogCommand) -> CatalogCommand {
    if let Some(record) = line.option("project") {
        command = CatalogCommand::ForProject {
            record: record.parse().unwrap(),
            command: Box::new(command),
        };
    }
    if let Some(deadline) = line.number("before") {
        command = CatalogCommand::Before {
            deadline: Timestamp(deadline),
            command: Box::new(command),
        };
    }
    if line.option("by").is_some() {
        command = CatalogCommand::By {
            actor: access::actor(line),
            command: Box::new(command),
        };
    }
    command
}

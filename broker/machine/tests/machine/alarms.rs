//! Parses the script lines about alarms.

use millrace_model::log::command::CatalogCommand;

use crate::words::Line;

/// Parses a command about alarms or notifiers.
pub(crate) fn command(line: &Line<'_>) -> Option<CatalogCommand> {
    Some(match line.verb {
        "note-alarm" => CatalogCommand::NoteAlarm(line.config()),
        "end-telling" => CatalogCommand::EndTelling {
            record: line.word(0).parse().unwrap(),
            notifier: line.name(1),
            failure: None,
        },
        "test-notifier" => CatalogCommand::TestNotifier { name: line.name(0) },
        _ => return None,
    })
}

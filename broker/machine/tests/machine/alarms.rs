//! Words of scripts about alarms.

use millrace_model::log::command::CatalogCommand;

use crate::words::Line;

/// The command about alarms and notifiers that a line is, if it is one.
pub(crate) fn command(line: &Line<'_>) -> Option<CatalogCommand> {
    Some(match line.verb {
        "put-alarm" => CatalogCommand::PutAlarm {
            name: line.name(0),
            config: line.config(),
            expect: line.expect(),
        },
        "delete-alarm" => CatalogCommand::DeleteAlarm {
            name: line.name(0),
            expect: line.expect(),
        },
        "note-alarm" => CatalogCommand::NoteAlarm(line.config()),
        "end-telling" => CatalogCommand::EndTelling {
            record: line.word(0).parse().unwrap(),
            notifier: line.name(1),
            failure: None,
        },
        "put-notifier" => CatalogCommand::PutNotifier {
            name: line.name(0),
            config: line.config(),
            expect: line.expect(),
        },
        "delete-notifier" => CatalogCommand::DeleteNotifier {
            name: line.name(0),
            expect: line.expect(),
        },
        "test-notifier" => CatalogCommand::TestNotifier { name: line.name(0) },
        _ => return None,
    })
}

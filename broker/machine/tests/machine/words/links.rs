//! The lines of links. A send or publish with `after=` is a batch of stream 1. A send with
//! `rejected=` has pulled messages (0) or dead letters (1); `dropping=1` makes them count as new.

use millrace_model::config::link::{BatchHead, ClusterTag, Progress};
use millrace_model::log::command::{
    CatalogCommand, Confirm, Pull, PullKind, Transfer, Transferred,
};
use millrace_model::{Command, QueueId};

use super::Line;

pub(super) fn catalog(line: &Line<'_>) -> Option<CatalogCommand> {
    Some(match line.verb {
        "put-link" => CatalogCommand::PutLink {
            name: line.name(0),
            config: line.config(),
            expect: line.expect(),
        },
        "delete-link" => CatalogCommand::DeleteLink {
            name: line.name(0),
            expect: line.expect(),
        },
        _ => return None,
    })
}

pub(super) fn confirm(line: &Line<'_>) -> Command {
    let progress = Progress {
        step: line.number("step").unwrap(),
        ..Progress::default()
    };
    Command::Confirm(Confirm {
        queue: QueueId(line.id(0)),
        upto: line.number("upto").unwrap(),
        progress,
    })
}

pub(super) fn wrap(line: &Line<'_>, command: Command) -> Command {
    let (after, events) = match (line.number("after"), command) {
        (None, Command::Send(send)) if line.number("rejected").is_some() => {
            return Command::Pull(Box::new(Pull {
                link: Some(7),
                kind: match (line.number("rejected"), line.number("dropping")) {
                    (Some(1), _) => PullKind::Rejected,
                    (_, Some(1)) => PullKind::Dropping,
                    _ => PullKind::Waiting,
                },
                origins: Vec::new(),
                events: Transferred::Send(send),
            }));
        }
        (Some(after), Command::Send(it)) => (after, Transferred::Send(it)),
        (Some(after), Command::Publish(it)) => (after, Transferred::Publish(it)),
        (_, other) => return other,
    };
    let head = Some(BatchHead {
        cluster: ClusterTag(1),
        stream: 1,
        after,
        sequences: (after + 1..).take(line.words.len() - 1).collect(),
        time: 0,
    });
    Command::Transfer(Box::new(Transfer { head, events }))
}

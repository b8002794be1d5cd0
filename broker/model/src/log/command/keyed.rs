//! A command that runs once for an idempotency key.

use serde::{Deserialize, Serialize};

use super::{Command, EventDeduplication};
use crate::base::id::KeyScope;
use crate::log::outcome::Outcome;

/// Runs a command, unless a result is stored for its key.
///
/// The first run has the outcome of the command. The group then stores a *record*: `context`,
/// followed by the [`IdempotentCommand::summary`] of that outcome. A repeat changes nothing, and
/// has the outcome [`Outcome::Accepted`] with one number of the record in each `sequence`. That is
/// the form in which the results of sends are stored, expire, and move with their queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotentCommand {
    /// The topic or queue that stores the key.
    pub scope: KeyScope,
    /// The key and its window.
    pub once: EventDeduplication,
    /// Numbers of the response that the outcome does not have.
    pub context: Vec<u64>,
    /// Without a command only `context` is stored, and the first outcome is that of a repeat.
    pub command: Option<Box<Command>>,
}

impl IdempotentCommand {
    /// The numbers of an outcome that a repeat needs; `None` for an outcome that is not stored.
    #[must_use]
    pub fn summary(outcome: &Outcome) -> Option<Vec<u64>> {
        Some(match outcome {
            Outcome::Purged(count) => vec![*count],
            Outcome::RedriveProgress(progress) => {
                vec![progress.moved, progress.next.is_some().into()]
            }
            Outcome::ParkedRedriven(counts) => vec![counts.redriven, counts.parked],
            Outcome::Rewound(rewound) => match rewound.next {
                Some((from, until)) => vec![rewound.moved, from, until],
                None => vec![rewound.moved],
            },
            Outcome::RedriveTask(task) => vec![task.id],
            Outcome::Redo(task) => vec![task.id],
            Outcome::Cursor(cursor) => vec![cursor.step],
            _ => return None,
        })
    }
}

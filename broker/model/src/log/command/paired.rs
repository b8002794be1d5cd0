//! Commands with the outcomes that belong to them.

use super::{
    Advance, Close, Command, CorrectEvents, Deliver, Delivered, Discard, EndTransaction, Import,
    Migrate, Publish, Purge, Receive, ReceiveAfter, ReceiveUntried, Redo, Redrive, RedriveParked,
    RedriveSelected, RedriveStep, Replay, Retract, RetryNow, Rewind, Send, SetState, Settle,
    StageState, StartRedo, StartRedrive, StopRedo, StopRedrive, SyncTime, TakeOver, Withhold,
};
use super::{Confirm, EraseEvents, EraseMessages};
use crate::Timestamp;
use crate::base::refusal::Refusal;
use crate::jobs::cursor::Cursor;
use crate::jobs::redrive::{RedriveProgress, RedriveTask};
use crate::log::outcome::{
    Accepted, CorrectionResult, Imported, Lease, MoveProgress, Outcome, ParkedRedriven, Rewound,
    Settled,
};
use crate::rollout::redo::RedoTask;

/// A command that has outcomes of one type, unless it is refused.
pub trait TypedCommand: Into<Command> {
    /// The type of its result.
    type Outcome;

    /// Extracts the result from an outcome; `None` for the outcome of another command.
    fn from_outcome(outcome: Outcome) -> Option<Self::Outcome>;
}

macro_rules! paired {
    ($($command:ident => $outcome:ident($result:ty),)*) => {$(
        impl From<$command> for Command {
            fn from(command: $command) -> Self {
                Self::$command(command)
            }
        }

        impl TypedCommand for $command {
            type Outcome = $result;

            fn from_outcome(outcome: Outcome) -> Option<$result> {
                match outcome {
                    Outcome::$outcome(result) => Some(result),
                    _ => None,
                }
            }
        }
    )*};
}

paired! {
    Publish => Accepted(Vec<Result<Accepted, Refusal>>),
    EndTransaction => Accepted(Vec<Result<Accepted, Refusal>>),
    Send => Accepted(Vec<Result<Accepted, Refusal>>),
    Receive => Received(Vec<Lease>),
    ReceiveAfter => Received(Vec<Lease>),
    ReceiveUntried => Received(Vec<Lease>),
    Settle => Settled(Settled),
    Purge => Purged(u64),
    Retract => Purged(u64),
    EraseEvents => Purged(u64),
    EraseMessages => Purged(u64),
    Close => Closed(Option<Timestamp>),
    Withhold => Closed(Option<Timestamp>),
    Redrive => Redriven(u64),
    RedriveSelected => Redriven(u64),
    RedriveStep => RedriveProgress(RedriveProgress),
    Rewind => Rewound(Rewound),
    RetryNow => Rewound(Rewound),
    StartRedrive => RedriveTask(RedriveTask),
    StopRedrive => RedriveTask(RedriveTask),
    RedriveParked => ParkedRedriven(ParkedRedriven),
    Import => Imported(Imported),
    Discard => Purged(u64),
    Confirm => Purged(u64),
    Deliver => Carried(u64),
    Delivered => Carried(u64),
    TakeOver => TakenOver(Vec<MoveProgress>),
    Advance => Cursor(Cursor),
    Replay => Cursor(Cursor),
    SetState => Cursor(Cursor),
    StageState => Cursor(Cursor),
    Migrate => Cursor(Cursor),
    StartRedo => Redo(Box<RedoTask>),
    StopRedo => Redo(Box<RedoTask>),
    Redo => Redo(Box<RedoTask>),
    SyncTime => TimeSynced(i64),
    CorrectEvents => Corrected(Vec<CorrectionResult>),
}

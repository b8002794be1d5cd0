//! The APIs in which events can be received.

use millrace_cli::failure::Usage;

use crate::args::Door;

/// The API in which a consumer asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Api {
    /// The broker's own.
    Own,
    Sqs,
    Cmq,
}

impl Api {
    /// The API that `--door` names, or else the broker's own.
    ///
    /// # Errors
    /// [`Usage`] for SNS, which has nothing to receive.
    pub(crate) fn of(door: Option<Door>) -> Result<Self, Usage> {
        match door {
            None => Ok(Self::Own),
            Some(Door::Sqs) => Ok(Self::Sqs),
            Some(Door::Cmq) => Ok(Self::Cmq),
            Some(Door::Sns) => {
                let why = "SNS has no receive operation: use --door sqs";
                Err(Usage::new(why))
            }
        }
    }
}

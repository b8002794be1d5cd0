//! Commands and questions, each with the answer that belongs to it.

use millrace_model::command::Paired;
use millrace_model::{Answer, Command, GroupId, Outcome, Proposal, Query, Refusal};

use crate::{Context, ServiceError};

/// What a group says: what was asked for, or that the whole is refused.
pub(crate) type GroupResult<T> = Result<Result<T, Refusal>, ServiceError>;

impl Context {
    /// Commits a command.
    pub(crate) async fn commit<C: Paired>(
        &self,
        group: GroupId,
        proposal: Proposal<C>,
    ) -> GroupResult<C::Outcome> {
        let proposal = Proposal {
            command: proposal.command.into(),
            payloads: proposal.payloads,
        };
        self.commit_any(group, proposal, C::told).await
    }

    /// Commits any command; `read` takes what belongs to it from the outcome.
    pub(crate) async fn commit_any<T>(
        &self,
        group: GroupId,
        proposal: Proposal,
        read: fn(Outcome) -> Option<T>,
    ) -> GroupResult<T> {
        let relay = self.fifo_relay(group, &proposal.command);
        let committing = self.log().commit(group, readable(proposal)?);
        let result = match committing.await? {
            Outcome::Refused(refusal) => return Ok(Err(refusal)),
            outcome => read(outcome),
        };
        if let Some(relay) = relay {
            self.log().relayed(group, relay).await?;
        }
        let result = result
            .ok_or_else(|| ServiceError::bug("a command returned an outcome of the wrong type"));
        result.map(Ok)
    }

    /// Asks a group; `read` takes what belongs to the question from the answer.
    pub(crate) async fn query<T>(
        &self,
        group: GroupId,
        query: Query,
        read: fn(Answer) -> Option<T>,
    ) -> GroupResult<T> {
        match self.log().query(group, query).await? {
            Answer::Refused(refusal) => Ok(Err(refusal)),
            answer => match read(answer) {
                Some(told) => Ok(Ok(told)),
                None => Err(ServiceError::bug(
                    "a query returned a result of the wrong type",
                )),
            },
        }
    }
}

/// Refuses a change of the catalog that replicas could not read from the log. Takes the proposal by
/// value: a future that borrows it keeps room for a copy, and so does every long poll.
fn readable(proposal: Proposal) -> Result<Proposal, ServiceError> {
    if let Command::Catalog(command) = &proposal.command {
        command.check_readable().map_err(|error| {
            let detail = format!("the configuration cannot be stored: {error}");
            ServiceError::problem("", "invalid_value", detail)
        })?;
    }
    Ok(proposal)
}

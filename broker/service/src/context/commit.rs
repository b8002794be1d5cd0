//! Commands and questions, each with the answer that belongs to it.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{
    Account, Alarm, Collaborator, Notifier, Policy, Queue, ResourcePolicy, Schedule, Silence,
    Subscription, Team, Topic, User,
};
use millrace_model::command::{CatalogCommand, Paired};
use millrace_model::user::Key;
use millrace_model::{Answer, Command, GroupId, Outcome, PluginVersion, Proposal, Query, Refusal};

use crate::base::lookup::Put;
use crate::{Principal, Service, ServiceError};

/// What a group says: what was asked for, or that the whole is refused.
pub(crate) type Answered<T> = Result<Result<T, Refusal>, ServiceError>;

impl Service {
    /// Commits a command.
    pub(crate) async fn commit<C: Paired>(
        &self,
        group: GroupId,
        proposal: Proposal<C>,
    ) -> Answered<C::Outcome> {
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
    ) -> Answered<T> {
        let relay = self.fifo_relay(group, &proposal.command);
        let committing = self.ledger().commit(group, readable(proposal)?);
        let result = match committing.await? {
            Outcome::Refused(refusal) => return Ok(Err(refusal)),
            outcome => read(outcome),
        };
        if let Some(relay) = relay {
            self.ledger().relayed(group, relay).await?;
        }
        let result =
            result.ok_or_else(|| ServiceError::bug("a command has the outcome of another one"));
        result.map(Ok)
    }

    /// Asks a group; `read` takes what belongs to the question from the answer.
    pub(crate) async fn ask<T>(
        &self,
        group: GroupId,
        query: Query,
        read: fn(Answer) -> Option<T>,
    ) -> Answered<T> {
        match self.ledger().query(group, query).await? {
            Answer::Refused(refusal) => Ok(Err(refusal)),
            answer => match read(answer) {
                Some(told) => Ok(Ok(told)),
                None => Err(ServiceError::bug(
                    "a question has the answer of another one",
                )),
            },
        }
    }

    /// Creates or changes something of the catalog.
    pub(crate) async fn put<T: Kept>(
        &self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<Put<T>, ServiceError> {
        self.put_with(principal, command, Vec::new()).await
    }

    /// The same with the bytes that belong to the command.
    pub(crate) async fn put_with<T: Kept>(
        &self,
        principal: Principal,
        command: CatalogCommand,
        payloads: Vec<Bytes>,
    ) -> Result<Put<T>, ServiceError> {
        self.check_spelling(&command)?;
        let command = self.by(principal, command);
        let proposal = Proposal { command, payloads };
        let (thing, is_new) = self
            .commit_any(GroupId::CATALOG, proposal, T::read)
            .await??;
        Ok(Put { thing, is_new })
    }

    /// Deletes something of the catalog.
    pub(crate) async fn delete(
        &self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<(), ServiceError> {
        self.check_spelling(&command)?;
        let target = command.deed().map(|deed| deed.thing_text());
        let proposal = Proposal::bare(self.by(principal, command));
        let read = |outcome| matches!(outcome, Outcome::Deleted).then_some(());
        match self.commit_any(GroupId::CATALOG, proposal, read).await? {
            Err(Refusal::InUse(reason)) => {
                let reason = self.redact_names(principal, &reason, target.as_deref());
                Err(Refusal::InUse(reason).into())
            }
            deleted => Ok(deleted?),
        }
    }

    /// Refuses a command whose target has the number of the own account in front. The account's
    /// view has only the short name, so every check that looked the target up has missed it.
    fn check_spelling(&self, command: &CatalogCommand) -> Result<(), ServiceError> {
        let Some(deed) = command.deed() else {
            return Ok(());
        };
        let (account, _) = millrace_model::Account::split(&deed.name);
        if account != Some(self.account()) {
            return Ok(());
        }
        let detail = "write the name without the number of its account";
        Err(ServiceError::problem(
            deed.kind.word(),
            "invalid_name",
            detail,
        ))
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

/// Something that the catalog keeps.
pub(crate) trait Kept: Sized {
    /// The thing as it is now, and whether it is new.
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)>;
}

impl Kept for Topic {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Topic { topic, created } => Some((topic, created)),
            _ => None,
        }
    }
}

impl Kept for Subscription {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Subscription {
                subscription,
                created,
            } => Some((subscription, created)),
            _ => None,
        }
    }
}

impl Kept for Queue {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Queue { queue, created } => Some((queue, created)),
            _ => None,
        }
    }
}

impl Kept for Alarm {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Alarm { alarm, created } => Some((alarm, created)),
            _ => None,
        }
    }
}

impl Kept for Notifier {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Notifier { notifier, created } => Some((notifier, created)),
            _ => None,
        }
    }
}

impl Kept for Silence {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Silence { silence, created } => Some((silence, created)),
            _ => None,
        }
    }
}

impl Kept for Schedule {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Schedule { schedule, created } => Some((schedule, created)),
            _ => None,
        }
    }
}

impl Kept for User {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::User { user, created } => Some((user, created)),
            _ => None,
        }
    }
}

impl Kept for Team {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Team { team, created } => Some((team, created)),
            _ => None,
        }
    }
}

impl Kept for Policy {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Policy { policy, created } => Some((policy, created)),
            _ => None,
        }
    }
}

impl Kept for ResourcePolicy {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::ResourcePolicy { policy, created } => Some((policy, created)),
            _ => None,
        }
    }
}

impl Kept for Account {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Account { account, created } => Some((account, created)),
            _ => None,
        }
    }
}

impl Kept for Collaborator {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Collaborator {
                collaborator,
                created,
            } => Some((collaborator, created)),
            _ => None,
        }
    }
}

impl Kept for Key {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Key { key } => Some((key, true)),
            _ => None,
        }
    }
}

impl Kept for PluginVersion {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Plugin { version, created } => Some((version, created)),
            _ => None,
        }
    }
}

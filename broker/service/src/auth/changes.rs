//! Changes of the catalog on behalf of a principal, which the audit log records.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Queue, ResourcePolicy, Subscription, Topic};
use millrace_model::command::CatalogCommand;
use millrace_model::user::Key;
use millrace_model::{GroupId, Outcome, PluginVersion, Proposal, Refusal};

use crate::base::lookup::Put;
use crate::{Auth, Principal, ServiceError};

impl Auth<'_> {
    /// Creates or changes something of the catalog.
    pub(crate) async fn put<T: CatalogEntry>(
        self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<Put<T>, ServiceError> {
        self.put_with(principal, command, Vec::new()).await
    }

    /// The same with the bytes that belong to the command.
    pub(crate) async fn put_with<T: CatalogEntry>(
        self,
        principal: Principal,
        command: CatalogCommand,
        payloads: Vec<Bytes>,
    ) -> Result<Put<T>, ServiceError> {
        self.check_spelling(&command)?;
        let command = self.by(principal, command);
        let proposal = Proposal { command, payloads };
        let (thing, is_new) = self
            .context
            .commit_any(GroupId::CATALOG, proposal, T::read)
            .await??;
        Ok(Put { thing, is_new })
    }

    /// Deletes something of the catalog.
    pub(crate) async fn delete(
        self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<(), ServiceError> {
        self.check_spelling(&command)?;
        let target = command.deed().map(|deed| deed.thing_text());
        let proposal = Proposal::bare(self.by(principal, command));
        let read = |outcome| matches!(outcome, Outcome::Deleted).then_some(());
        match self
            .context
            .commit_any(GroupId::CATALOG, proposal, read)
            .await?
        {
            Err(Refusal::InUse(reason)) => {
                let reason = self.redact_names(principal, &reason, target.as_deref());
                Err(Refusal::InUse(reason).into())
            }
            deleted => Ok(deleted?),
        }
    }

    /// Refuses a command whose target has the number of the own account in front. The account's
    /// view has only the short name, so every check that looked the target up has missed it.
    fn check_spelling(self, command: &CatalogCommand) -> Result<(), ServiceError> {
        let Some(deed) = command.deed() else {
            return Ok(());
        };
        let (account, _) = millrace_model::Account::split(&deed.name);
        if account != Some(self.context.account()) {
            return Ok(());
        }
        let detail = "write the name without its account number";
        Err(ServiceError::problem(
            deed.kind.word(),
            "invalid_name",
            detail,
        ))
    }
}

/// An entry of the catalog that a command returns.
pub trait CatalogEntry: Sized {
    /// The entry in the outcome of its command, and whether it is new.
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)>;
}

impl CatalogEntry for Key {
    fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
        match outcome {
            Outcome::Key { key } => Some((key, true)),
            _ => None,
        }
    }
}

/// Implements [`CatalogEntry`] for types whose outcome has the entry in one field, and `created`.
macro_rules! catalog_entries {
    ($($entry:ty => $variant:ident.$field:ident,)*) => {$(
        impl $crate::auth::changes::CatalogEntry for $entry {
            fn read(outcome: millrace_model::Outcome) -> Option<(Arc<Self>, bool)> {
                use millrace_model::Outcome;
                match outcome {
                    Outcome::$variant { $field, created } => Some(($field, created)),
                    _ => None,
                }
            }
        }
    )*};
}

pub(crate) use catalog_entries;

catalog_entries! {
    Topic => Topic.topic,
    Subscription => Subscription.subscription,
    Queue => Queue.queue,
    ResourcePolicy => ResourcePolicy.policy,
    PluginVersion => Plugin.version,
}

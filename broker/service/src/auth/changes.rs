//! Changes of the catalog on behalf of a principal, which the audit log records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::auth::user::Key;
use millrace_model::catalog::{Queue, ResourcePolicy, RoutingChange, Subscription, Topic};
use millrace_model::config::lookup::LookupVersion;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::jobs::cursor::Run;
use millrace_model::log::command::CatalogCommand;
use millrace_model::ports::ByNode;
use millrace_model::{
    Catalog, Feature, GroupId, Outcome, PluginVersion, Proposal, Refusal, Revision,
};

use crate::base::lookup::Put;
use crate::{Auth, Principal, ServiceError, ShippedPlugin};

/// Explains in the audit log why a user stored a plugin without an upload.
const FIRST_USE: &str = "first use of a shipped plugin";

/// How long a change waits for all nodes to compile its plugins. It then goes ahead.
const COMPILE_WAIT_MAX: Duration = Duration::from_secs(20);
const COMPILE_POLL: Duration = Duration::from_millis(100);

impl Auth<'_> {
    /// Creates or changes a resource in the catalog. If the catalog refuses that for lack of a
    /// shipped plugin, it stores the plugin and tries again. So a change that is refused for an
    /// earlier reason stores no plugin.
    pub(crate) async fn put<T: CatalogEntry>(
        self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<Put<T>, ServiceError> {
        let mut stored = Vec::new();
        loop {
            Box::pin(self.await_compiled(&command)).await;
            let recorded = self.with_project(command.clone());
            let put = self.put_with(principal, recorded, Vec::new()).await;
            let Err(ServiceError::Refused(Refusal::PluginNotFound(missing))) = &put else {
                return put;
            };

            let missing = self.context.account().short(missing).into_owned();
            let mut shipped = self.context.shipped().iter();
            match shipped.find(|plugin| plugin.label() == missing) {
                Some(plugin) if !stored.contains(&missing) => self.store(principal, plugin).await?,
                _ => return put,
            }
            stored.push(missing);
        }
    }

    fn with_project(self, command: CatalogCommand) -> CatalogCommand {
        match self.context.project().cloned() {
            Some(record) => CatalogCommand::ForProject {
                record,
                command: Box::new(command),
            },
            None => command,
        }
    }

    /// Waits until the reachable nodes can run the stored plugins that a change makes part of a
    /// publish. Otherwise those nodes would refuse events while they compile.
    async fn await_compiled(self, command: &CatalogCommand) {
        let bindings: Vec<_> = match command {
            CatalogCommand::PutTopic { config, .. } => config.all_plugins().collect(),
            CatalogCommand::PutSubscription { config, .. } if config.run == Run::AtPublish => {
                config.all_plugins().collect()
            }
            _ => return,
        };
        self.await_plugins(bindings).await;
    }

    /// Waits until the reachable nodes have compiled those of these plugins that are stored.
    pub(crate) async fn await_plugins(self, bindings: Vec<&PluginBinding>) {
        let catalog = self.context.log().catalog();
        let stored = bindings.iter();
        let stored = stored.filter_map(|binding| catalog.plugin(&binding.name, &binding.version));
        let digests = BTreeSet::from_iter(stored.map(|plugin| plugin.digest.clone()));
        let digests = Vec::from_iter(digests);
        let can_query = !digests.is_empty() && catalog.has(Feature::CompileQueries);
        let (Some(nodes), true) = (&self.state.nodes, can_query) else {
            return;
        };

        let compiled = async {
            let is_lacking =
                |by_node: ByNode<bool>| by_node.values().any(|lacks| *lacks == Some(true));
            while is_lacking(nodes.lacks_plugins(digests.clone()).await) {
                tokio::time::sleep(COMPILE_POLL).await;
            }
        };
        if tokio::time::timeout(COMPILE_WAIT_MAX, compiled)
            .await
            .is_err()
        {
            tracing::warn!(
                "a change takes effect before every node has compiled its plugins: such a node \
                 refuses their events until it has"
            );
        }
    }

    /// Stores the shipped versions among `bindings` that the catalog lacks, and returns a catalog
    /// that has them. The caller must be authorized to use them.
    pub(crate) async fn store_shipped(
        self,
        principal: Principal,
        bindings: &[PluginBinding],
    ) -> Result<Arc<Catalog>, ServiceError> {
        let mut catalog = self.context.fresh().await?;
        for PluginBinding { name, version, .. } in bindings {
            if catalog.plugin(name, version).is_none()
                && let Some(plugin) = self
                    .context
                    .shipped()
                    .iter()
                    .find(|plugin| plugin.is(name, version))
            {
                self.store(principal, plugin).await?;
                catalog = self.context.fresh().await?;
            }
        }
        Ok(catalog)
    }

    /// Needs no permission to upload: the code comes from the broker, not from the caller.
    async fn store(self, principal: Principal, plugin: &ShippedPlugin) -> Result<(), ServiceError> {
        let principal = principal.via(principal.via.unwrap_or(FIRST_USE));
        let version = PluginVersion::clone(&plugin.version);
        let command = CatalogCommand::PutPlugin { version };
        let component = vec![plugin.component.clone()];
        match self
            .put_with::<PluginVersion>(principal, command, component)
            .await
        {
            // An upload came first, and the request was not checked against it.
            Err(ServiceError::Refused(Refusal::AlreadyExists(_))) => {
                Err(Refusal::StalePlan(self.context.revision()).into())
            }
            put => put.map(drop),
        }
    }

    /// Commits a change with the bytes that belong to its command.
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

    /// Commits a command of a routing change, and returns its revision.
    pub(crate) async fn commit_change(
        self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<Revision, ServiceError> {
        let proposal = Proposal::bare(self.by(principal, command));
        let read = |outcome| match outcome {
            Outcome::Adopted(revision) => Some(revision),
            _ => None,
        };

        let mut result = self
            .context
            .commit_any(GroupId::CATALOG, proposal, read)
            .await?;
        match &mut result {
            Err(Refusal::InUse(reason)) => *reason = self.redact_names(principal, reason, None),
            Err(Refusal::EarlyRejection(declined)) => {
                declined.detail = self.redact_names(principal, &declined.detail, None);
            }
            _ => {}
        }
        Ok(result?)
    }

    /// Returns whether the caller may `get` all members of a change.
    pub(crate) fn may_read_change(self, principal: Principal, change: &RoutingChange) -> bool {
        change
            .short_names()
            .all(|name| self.may_get(principal, name.resource()))
    }

    /// Deletes a resource from the catalog.
    pub(crate) async fn delete(
        self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<(), ServiceError> {
        self.check_spelling(&command)?;
        let target = command
            .access_request()
            .map(|access| access.resource_text());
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
        let Some(access) = command.access_request() else {
            return Ok(());
        };
        let (account, _) = millrace_model::Account::split(&access.name);
        if account != Some(self.context.account()) {
            return Ok(());
        }
        let detail = "write the name without its account number";
        Err(ServiceError::problem(
            access.kind.word(),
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
        impl CatalogEntry for $entry {
            fn read(outcome: Outcome) -> Option<(Arc<Self>, bool)> {
                match outcome {
                    Outcome::$variant { $field, created } => Some(($field, created)),
                    _ => None,
                }
            }
        }
    )*};
}

macro_rules! named_entries {
    ([] $($(#[$doc:meta])* $name:ident $config:tt: $field:ident, $($rest:expr),+;)*) => {
        catalog_entries! { $(millrace_model::catalog::$name => $name.$field,)* }
    };
}

millrace_model::named_resources!([] named_entries);

catalog_entries! {
    Topic => Topic.topic,
    Subscription => Subscription.subscription,
    Queue => Queue.queue,
    ResourcePolicy => ResourcePolicy.policy,
    PluginVersion => Plugin.version,
    LookupVersion => Lookup.version,
}

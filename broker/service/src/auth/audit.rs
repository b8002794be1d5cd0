//! The audit log, which records each change and the principal who made it.

use millrace_model::auth::access::AccessRequest;
use millrace_model::auth::audit::{Actor, ChainedRecord, ErasureCounts};
use millrace_model::log::command::{CatalogCommand, ErasureNote};
use millrace_model::{Account, Command, GroupId, Proposal, Query};

use crate::auth::access::{Action, PrincipalId, Resource};
use crate::base::lookup;
use crate::{Auth, Principal, ServiceError};

impl Principal {
    /// Whether the audit log records the caller's operations in data groups.
    pub(crate) fn is_audited(self) -> bool {
        self.who.is_operator() || self.who.is_user()
    }
}

impl Auth<'_> {
    /// The records of changes with a smaller number than `before`, the newest first.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn audit_log(
        self,
        principal: Principal,
        before: Option<u64>,
        limit: u32,
    ) -> Result<Vec<ChainedRecord>, ServiceError> {
        self.authorize(principal, Action::Get, Resource::Audit)
            .await?;
        let query = Query::Trail { before, limit };
        Ok(self.context.read(GroupId::CATALOG, query).await??)
    }

    /// Attributes a command to its caller, for the audit log. The broker's own commands are not
    /// recorded, since their reasons are stored elsewhere.
    pub(crate) fn by(self, principal: Principal, command: CatalogCommand) -> Command {
        if principal.who == PrincipalId::Broker {
            return Command::from(command);
        }
        Command::from(CatalogCommand::By {
            actor: self.actor(principal),
            command: Box::new(command),
        })
    }

    /// Records that a caller is about to run an operation in a data group. Callers who need no
    /// token are not recorded.
    ///
    /// # Errors
    /// The resource's `*_not_found`, or an availability error. The operation must then not run.
    pub(crate) async fn audit(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        if principal.is_audited() {
            self.check_exists(resource).await?;
        }
        self.audit_former(principal, action, resource).await
    }

    /// As [`Self::audit`], for a resource that may have been deleted.
    pub(crate) async fn audit_former(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        if !principal.is_audited() {
            return Ok(());
        }
        // All accounts share one audit log.
        let access = AccessRequest::new(action, resource).within(self.context.account());
        let access = access.read_by(Account::DEFAULT);
        let note = CatalogCommand::Note {
            actor: self.actor(principal),
            action: access.action_text(),
            resource: access.resource_text(),
        };
        let proposal = Proposal::bare(Command::from(note));
        self.context
            .log()
            .commit(GroupId::CATALOG, proposal)
            .await?;
        Ok(())
    }

    /// Records what an erasure is about to delete. It cannot be undone, so callers who need no
    /// token are recorded too.
    pub(crate) async fn audit_erasure(
        self,
        principal: Principal,
        resource: Resource<'_>,
        counts: ErasureCounts,
    ) -> Result<(), ServiceError> {
        let access = AccessRequest::new(Action::Erase, resource).within(self.context.account());
        let access = access.read_by(Account::DEFAULT);
        let note = CatalogCommand::NoteErasure(Box::new(ErasureNote {
            actor: self.actor(principal),
            action: access.action_text(),
            resource: access.resource_text(),
            counts,
        }));

        let proposal = Proposal::bare(Command::from(note));
        self.context
            .log()
            .commit(GroupId::CATALOG, proposal)
            .await?;
        Ok(())
    }

    /// Authorizes an operation of a data group, and records it as [`Self::audit`] does.
    pub(crate) async fn authorize_audited(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        self.authorize(principal, action, resource).await?;
        self.audit(principal, action, resource).await
    }

    /// Refuses a resource that does not exist, so that nobody can fill the trail with made-up
    /// names.
    async fn check_exists(self, resource: Resource<'_>) -> Result<(), ServiceError> {
        match resource {
            Resource::Queue(name) => self.context.queue(name).await.map(drop),
            Resource::Subscription(topic, name) => {
                let catalog = self.context.fresh().await?;
                lookup::subscription(&catalog, topic, name).map(drop)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn actor(self, principal: Principal) -> Actor {
        let me = self.me(principal);
        Actor {
            user: me.user.map(|user| user.name.full(me.account)),
            key: me.key.map(|key| key.id),
            subject: me.subject.map(|subject| subject.name.clone()),
            is_operator: principal.who.is_operator(),
            from: principal.from,
            via: principal.via.map(str::to_owned),
        }
    }
}

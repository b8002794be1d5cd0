//! The trail of changes: who did what.

use millrace_model::access::Deed;
use millrace_model::command::CatalogCommand;
use millrace_model::trail::{Actor, Linked};
use millrace_model::{Account, Answer, Command, GroupId, Proposal, Query};

use crate::auth::access::{Action, Resource, Who};
use crate::base::lookup;
use crate::{Auth, Principal, ServiceError};

impl Auth<'_> {
    /// The records of changes with a smaller number than `before`, the newest first.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the catalog's group from answering.
    pub async fn audit_log(
        self,
        principal: Principal,
        before: Option<u64>,
        limit: u32,
    ) -> Result<Vec<Linked>, ServiceError> {
        self.authorize(principal, Action::Get, Resource::Audit)
            .await?;
        let question = Query::Trail { before, limit };
        let found = self
            .context
            .query(GroupId::CATALOG, question, |answer| match answer {
                Answer::Trail(records) => Some(records),
                _ => None,
            });
        Ok(found.await??)
    }

    /// The command, recorded as that of whoever asks. What the broker does by itself has a reason
    /// elsewhere, and is not recorded.
    pub(crate) fn by(self, principal: Principal, command: CatalogCommand) -> Command {
        if principal.who == Who::Broker {
            return Command::Catalog(command);
        }
        Command::Catalog(CatalogCommand::By {
            actor: self.actor(principal),
            command: Box::new(command),
        })
    }

    /// Records that somebody is about to do something that a data group does. Nobody is recorded
    /// who needs no token.
    ///
    /// # Errors
    /// What is not there, or what keeps the catalog from being changed: then nothing should be
    /// done.
    pub(crate) async fn audit(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        if !principal.who.is_operator() && !principal.who.is_user() {
            return Ok(());
        }
        self.check_there(resource).await?;
        // The trail is that of all accounts.
        let deed = Deed::new(action, resource).within(self.context.account());
        let deed = deed.read_by(Account::DEFAULT);
        let note = CatalogCommand::Note {
            actor: self.actor(principal),
            action: deed.action_text(),
            resource: deed.thing_text(),
        };
        let proposal = Proposal::bare(Command::Catalog(note));
        self.context
            .log()
            .commit(GroupId::CATALOG, proposal)
            .await?;
        Ok(())
    }

    /// Refuses a resource that does not exist, so that nobody can fill the trail with made-up
    /// names.
    async fn check_there(self, resource: Resource<'_>) -> Result<(), ServiceError> {
        match resource {
            Resource::Queue(name) => {
                let known = self.context.catalog_with(|it| it.queues.contains_key(name));
                lookup::queue(&*known.await?, name).map(|_| ())
            }
            Resource::Subscription(topic, name) => {
                let catalog = self.context.fresh().await?;
                let route = lookup::topic(&catalog, topic)?;
                lookup::subscription(route, name).map(|_| ())
            }
            _ => Ok(()),
        }
    }

    fn actor(self, principal: Principal) -> Actor {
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

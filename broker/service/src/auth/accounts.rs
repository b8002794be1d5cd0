//! Accounts, their collaborators (users of other accounts), and the account that a request is
//! about.

use std::sync::Arc;

use millrace_model::catalog::{Account, Collaborator, Named, SharedMap};
use millrace_model::command::CatalogCommand;
use millrace_model::user::{AccountConfig, CollaboratorConfig};
use millrace_model::{Name, Refusal, Revision, account};

use crate::auth::access::{Action, Resource};
use crate::{Auth, Precondition, Principal, Put, ServiceError, Span};

impl Auth<'_> {
    /// Lists accounts by number, one more than [`Span::limit`] if there is one. The default account
    /// is not among them.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn accounts(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<Account>>, ServiceError> {
        self.authorize(principal, Action::List, Resource::Account(span.prefix))
            .await?;
        Ok(span.of(&self.context.unscoped().fresh().await?.accounts))
    }

    /// Shows an account.
    ///
    /// # Errors
    /// `forbidden`, `account_not_found`, or what keeps the node from telling.
    pub async fn account_called(
        self,
        principal: Principal,
        number: &str,
    ) -> Result<Arc<Account>, ServiceError> {
        self.authorize(principal, Action::Get, Resource::Account(number))
            .await?;
        let found = self
            .context
            .unscoped()
            .fresh()
            .await?
            .accounts
            .get(number)
            .cloned();
        found.ok_or_else(|| Refusal::AccountNotFound(number.to_owned()).into())
    }

    /// Creates, changes or confirms an account. If it is disabled, none of its users is let in any
    /// more when this is ready, which takes a few seconds in a cluster.
    ///
    /// # Errors
    /// `forbidden`, `invalid_account`, `precondition_failed`, `limit_reached`, `out_of_range`, or
    /// what keeps the catalog from being changed.
    pub async fn put_account(
        self,
        principal: Principal,
        name: Name,
        config: AccountConfig,
        precondition: &Precondition,
    ) -> Result<Put<Account>, ServiceError> {
        let resource = Resource::Account(name.as_str());
        self.authorize_rights(principal, Action::Put, resource)
            .await?;
        self.check_number(&name)?;
        ServiceError::check(config.problems())?;
        let broker = self.context.unscoped();
        let expect = precondition.expect(version(&broker.fresh().await?.accounts, &name))?;
        let command = CatalogCommand::PutAccount {
            name,
            config,
            expect,
        };
        self.with(&broker).put_rights(principal, command).await
    }

    /// Deletes an account that has no topics, queues, schedules and plugins, with its users, teams
    /// and policies.
    ///
    /// # Errors
    /// `forbidden`, `account_not_found`, `in_use`, `precondition_failed`, or what keeps the catalog
    /// from being changed.
    pub async fn delete_account(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        let resource = Resource::Account(name.as_str());
        self.authorize_rights(principal, Action::Delete, resource)
            .await?;
        let broker = self.context.unscoped();
        let expect = precondition.expect(version(&broker.fresh().await?.accounts, &name))?;
        let command = CatalogCommand::DeleteAccount { name, expect };
        self.with(&broker).delete_rights(principal, command).await
    }

    /// Lists the account's collaborators (users of other accounts) by name.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn collaborators(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<Collaborator>>, ServiceError> {
        let (prefix, after) = [span.prefix, span.after].map(stored).into();
        let span = Span {
            prefix: &prefix,
            after: &after,
            ..span
        };
        self.authorize(principal, Action::List, Resource::Collaborator(&prefix))
            .await?;
        let found = span.of(&self.context.fresh().await?.collaborators);
        Ok(found.iter().map(|it| shown(it)).collect())
    }

    /// Shows what a user of another account, `123456789012:ann`, may do in this one.
    ///
    /// # Errors
    /// `forbidden`, `collaborator_not_found`, or what keeps the node from telling.
    pub async fn collaborator(
        self,
        principal: Principal,
        user: &str,
    ) -> Result<Arc<Collaborator>, ServiceError> {
        let name = stored(user);
        self.authorize(principal, Action::Get, Resource::Collaborator(&name))
            .await?;
        let found = self
            .context
            .fresh()
            .await?
            .collaborators
            .get(&*name)
            .cloned();
        let found = found.ok_or_else(|| Refusal::CollaboratorNotFound(user.to_owned()))?;
        Ok(shown(&found))
    }

    /// Says what a user of another account may do in this one, as [`Self::put_user`] does of a
    /// user.
    ///
    /// # Errors
    /// `forbidden`, `invalid_name` for a user of this account, `policy_not_found`,
    /// `team_not_found`, `precondition_failed`, `limit_reached`, `out_of_range`, or what keeps the
    /// catalog from being changed.
    pub async fn put_collaborator(
        self,
        principal: Principal,
        user: Name,
        config: CollaboratorConfig,
        precondition: &Precondition,
    ) -> Result<Put<Collaborator>, ServiceError> {
        let name = self.collaborating(&user)?;
        let resource = Resource::Collaborator(name.as_str());
        self.authorize_rights(principal, Action::Put, resource)
            .await?;
        ServiceError::check(config.0.problems())?;
        let expect =
            precondition.expect(version(&self.context.fresh().await?.collaborators, &name))?;
        let command = CatalogCommand::PutCollaborator {
            name,
            config,
            expect,
        };
        let put = self.put::<Collaborator>(principal, command).await?;
        // A new entry can withdraw rights too: those that the policy of a queue or topic gives.
        self.outlast_old_rights().await;
        Ok(Put {
            thing: shown(&put.thing),
            is_new: put.is_new,
        })
    }

    /// Ends what a user of another account may do in this one.
    ///
    /// # Errors
    /// `forbidden`, `collaborator_not_found`, `precondition_failed`, or what keeps the catalog from
    /// being changed.
    pub async fn delete_collaborator(
        self,
        principal: Principal,
        user: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        let name = self.collaborating(&user)?;
        let resource = Resource::Collaborator(name.as_str());
        self.authorize_rights(principal, Action::Delete, resource)
            .await?;
        let expect =
            precondition.expect(version(&self.context.fresh().await?.collaborators, &name))?;
        let command = CatalogCommand::DeleteCollaborator { name, expect };
        self.delete_rights(principal, command).await
    }

    /// Notes what clients of other APIs call the default account. No account may have this number,
    /// or nobody could tell which of the two they mean.
    ///
    /// # Errors
    /// `invalid_account` when an account has it already.
    pub fn call_default_account(self, alias: account::Account) -> Result<(), ServiceError> {
        if self.context.full_catalog().account(alias).is_some() {
            let detail = format!(
                "account {alias} already exists: choose another number for the default account"
            );
            return Err(wrong_number(detail));
        }
        self.state.default_alias.get_or_init(|| alias);
        Ok(())
    }

    /// The account that clients of other APIs know by this number, if it exists and is not the
    /// account of the request.
    #[must_use]
    pub fn other_account(self, number: account::Account) -> Option<account::Account> {
        let is_alias = self.state.default_alias.get() == Some(&number);
        let account = if is_alias {
            account::Account::DEFAULT
        } else {
            number
        };
        let exists = account.is_default() || self.context.full_catalog().account(account).is_some();
        (exists && account != self.context.account()).then_some(account)
    }

    fn check_number(self, name: &Name) -> Result<(), ServiceError> {
        let number = name.as_str().parse::<account::Account>();
        let number = number.map_err(|why| wrong_number(why.to_string()))?;
        if number.is_default() {
            let detail =
                "the default account is built in and cannot be changed: choose another number";
            return Err(wrong_number(detail));
        }
        if self.state.default_alias.get() == Some(&number) {
            let detail = "this number identifies the default account to AWS SDKs (`serve \
                          --aws-account`): choose another number";
            return Err(wrong_number(detail));
        }
        Ok(())
    }

    /// The name under which the catalog has a user of another account.
    fn collaborating(self, user: &Name) -> Result<Name, ServiceError> {
        if user.account().is_none_or(|it| it == self.context.account()) {
            let detail = "name a user of another account, such as 123456789012:ann; users of this \
                          account get their permissions from their own policies";
            return Err(ServiceError::problem(
                "collaborator",
                "invalid_name",
                detail,
            ));
        }
        let name = Name::new(&stored(user.as_str()));
        name.map_err(|error| {
            ServiceError::problem("collaborator", "invalid_name", error.to_string())
        })
    }
}

/// A user of another account, or the beginning of one, as the catalog names collaborators.
fn stored(user: &str) -> String {
    match account::Account::split(user) {
        (Some(home), user) => CollaboratorConfig::name_of(home, user),
        (None, text) => text.to_owned(),
    }
}

/// The collaborator under the user's full name, as people have it.
fn shown(collaborator: &Named<CollaboratorConfig>) -> Arc<Collaborator> {
    let name = CollaboratorConfig::user_of(collaborator.name.as_str());
    Arc::new(Named {
        name: Name::new(&name).unwrap_or_else(|_| collaborator.name.clone()),
        settings: collaborator.settings.clone(),
    })
}

fn wrong_number(detail: impl Into<String>) -> ServiceError {
    ServiceError::problem("account", "invalid_account", detail)
}

fn version<C>(all: &SharedMap<Name, Arc<Named<C>>>, name: &Name) -> Option<Revision> {
    Some(all.get(name)?.settings.version)
}

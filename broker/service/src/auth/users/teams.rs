//! Teams of users.

use std::sync::Arc;

use millrace_model::catalog::Team;
use millrace_model::command::CatalogCommand;
use millrace_model::user::TeamConfig;
use millrace_model::{Name, Refusal};

use super::version;
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::{Auth, Precondition, Principal, Put, ServiceError, Span};

impl Auth<'_> {
    /// Lists teams by name, one more than [`Span::limit`] if there is one.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn teams(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<Team>>, ServiceError> {
        self.authorize(principal, Action::List, Resource::Team(span.prefix))
            .await?;
        Ok(span.of(&self.context.fresh().await?.teams))
    }

    /// Shows a team.
    ///
    /// # Errors
    /// `forbidden`, `team_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn team(self, principal: Principal, name: &str) -> Result<Arc<Team>, ServiceError> {
        self.authorize(principal, Action::Get, Resource::Team(name))
            .await?;
        let found = self.context.fresh().await?.teams.get(name).cloned();
        found.ok_or_else(|| lookup::missing("team", name, Refusal::TeamNotFound))
    }

    /// Creates, changes or confirms a team, as [`Self::put_user`] does a user.
    ///
    /// # Errors
    /// `forbidden`, `policy_not_found`, `precondition_failed`, `limit_reached`, `out_of_range`, or
    /// what keeps the catalog from being changed.
    pub async fn put_team(
        self,
        principal: Principal,
        name: Name,
        config: TeamConfig,
        precondition: &Precondition,
    ) -> Result<Put<Team>, ServiceError> {
        self.authorize_rights(principal, Action::Put, Resource::Team(name.as_str()))
            .await?;
        ServiceError::check(config.problems())?;
        let present = version(&self.context.fresh().await?.teams, &name);
        let expect = precondition.expect(present)?;
        let command = CatalogCommand::PutTeam {
            name,
            config,
            expect,
        };
        self.put_rights(principal, command).await
    }

    /// Deletes a team that no user belongs to.
    ///
    /// # Errors
    /// `forbidden`, `team_not_found`, `in_use`, `precondition_failed`, or what keeps the catalog
    /// from being changed.
    pub async fn delete_team(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.authorize_rights(principal, Action::Delete, Resource::Team(name.as_str()))
            .await?;
        let present = version(&self.context.fresh().await?.teams, &name);
        let expect = precondition.expect(present)?;
        // Nobody belongs to the team, so nobody loses a right.
        self.delete(principal, CatalogCommand::DeleteTeam { name, expect })
            .await
    }
}

//! Silences: list, show, put, delete.

use std::sync::Arc;

use millrace_model::alarm::SilenceConfig;
use millrace_model::catalog::Silence;
use millrace_model::command::CatalogCommand;
use millrace_model::{Name, Refusal};

use super::version;
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::{Observe, Precondition, Principal, Put, ServiceError, Span};

impl Observe<'_> {
    /// Lists silences by name, one more than [`Span::limit`] if there is one.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn silences(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<Silence>>, ServiceError> {
        self.auth()
            .authorize(principal, Action::List, Resource::Silence(span.prefix))
            .await?;
        Ok(span.of(&self.context.fresh().await?.silences))
    }

    /// Shows a silence.
    ///
    /// # Errors
    /// `forbidden`, `silence_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn silence(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Arc<Silence>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Silence(name))
            .await?;
        let found = self.context.fresh().await?.silences.get(name).cloned();
        found.ok_or_else(|| lookup::missing("silence", name, Refusal::SilenceNotFound))
    }

    /// Creates, changes or confirms a silence.
    ///
    /// # Errors
    /// `forbidden`, what is wrong with the configuration, `other_account`, `precondition_failed`,
    /// `limit_reached`, or what keeps the catalog from being changed.
    pub async fn put_silence(
        self,
        principal: Principal,
        name: Name,
        mut config: SilenceConfig,
        precondition: &Precondition,
    ) -> Result<Put<Silence>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, Resource::Silence(name.as_str()))
            .await?;
        ServiceError::check(config.problems())?;
        self.own_names(&mut config.alarm)?;
        self.own_names(&mut config.object)?;
        let command = CatalogCommand::PutSilence {
            expect: precondition.expect(version(&self.context.fresh().await?.silences, &name))?,
            name,
            config,
        };
        self.auth().put(principal, command).await
    }

    /// Deletes a silence: who was not told of an alarm that still fires is told now.
    ///
    /// # Errors
    /// `forbidden`, `silence_not_found`, `precondition_failed`, or what keeps the catalog from
    /// being changed.
    pub async fn delete_silence(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Delete, Resource::Silence(name.as_str()))
            .await?;
        let expect = precondition.expect(version(&self.context.fresh().await?.silences, &name))?;
        self.auth()
            .delete(principal, CatalogCommand::DeleteSilence { name, expect })
            .await
    }
}

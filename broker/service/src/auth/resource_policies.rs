//! Resource policies: access policies attached to a queue or topic.

use std::sync::Arc;

use millrace_model::auth::access::{PolicyOwner, ResourcePolicyConfig};
use millrace_model::catalog::ResourcePolicy;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Catalog, Feature, Refusal};

use crate::auth::access::Action;
use crate::base::feature::check_erase_format;
use crate::base::lookup;
use crate::{Auth, Precondition, Principal, Put, ServiceError};

impl Auth<'_> {
    /// Returns the policy of a queue or topic.
    ///
    /// # Errors
    /// `forbidden`, `queue_not_found`, `topic_not_found`, `policy_not_found`, or an availability
    /// error.
    pub async fn resource_policy(
        self,
        principal: Principal,
        owner: &PolicyOwner,
    ) -> Result<Arc<ResourcePolicy>, ServiceError> {
        self.authorize(principal, Action::Get, owner.resource())
            .await?;
        let stored = policy(&*self.context.fresh().await?, owner)?;
        stored.ok_or_else(|| Refusal::PolicyNotFound(owner.name().to_string()).into())
    }

    /// Refuses a caller who may not change the policy of a queue or topic.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn authorize_put_policy(
        self,
        principal: Principal,
        owner: &PolicyOwner,
    ) -> Result<(), ServiceError> {
        self.authorize_rights(principal, Action::PutPolicy, owner.resource())
            .await
    }

    /// Refuses a policy that nodes of an older format could not read or enforce.
    ///
    /// # Errors
    /// `upgrade_first`.
    pub fn check_policy_format(self, config: &ResourcePolicyConfig) -> Result<(), ServiceError> {
        if config.names_erase() {
            check_erase_format(&self.context.full_catalog())?;
        }

        let format = self.context.format();
        if format.has(Feature::PolicyConditions) || !config.has_conditions() {
            return Ok(());
        }
        let detail = format!(
            "a policy with a TLS condition, an exception or a denied topic requires format {}, \
             but the cluster is at format {format}: finish its upgrade",
            Feature::PolicyConditions.since()
        );
        Err(ServiceError::problem("", "upgrade_first", detail))
    }

    /// Sets the policy of a queue or topic. No node honours the withdrawn rights once this returns,
    /// which takes a few seconds in a cluster.
    ///
    /// # Errors
    /// `forbidden`, `queue_not_found`, `topic_not_found`, what is wrong with the policy,
    /// `upgrade_first`, `precondition_failed`, or an availability error.
    pub async fn put_resource_policy(
        self,
        principal: Principal,
        owner: PolicyOwner,
        config: ResourcePolicyConfig,
        precondition: &Precondition,
    ) -> Result<Put<ResourcePolicy>, ServiceError> {
        self.authorize_put_policy(principal, &owner).await?;
        ServiceError::check(config.problems(&owner))?;

        let current = policy(&*self.context.fresh().await?, &owner)?;
        self.check_policy_format(&config)?;
        // A document of AWS may deny users whose names cannot exist here.
        let is_new = current
            .as_ref()
            .is_none_or(|policy| policy.settings.config != config);
        if is_new && config.document.is_none() {
            ServiceError::check(config.denies_that_match_nothing(&owner, self.context.account()))?;
        }

        let expect = precondition.expect(current.map(|policy| policy.settings.version))?;
        let revokes = config.denies();
        let command = CatalogCommand::PutResourcePolicy {
            of: owner,
            config,
            expect,
        };
        let put = self.put::<ResourcePolicy>(principal, command).await?;

        // This may be the retry of a request that made the change, but whose response was lost.
        if revokes || !put.is_new {
            self.await_lease_expiry().await;
        }
        Ok(put)
    }

    /// Deletes the policy of a queue or topic, and waits as [`Self::put_resource_policy`] does.
    ///
    /// # Errors
    /// `forbidden`, `queue_not_found`, `topic_not_found`, `policy_not_found`,
    /// `precondition_failed`, or an availability error.
    pub async fn delete_resource_policy(
        self,
        principal: Principal,
        owner: PolicyOwner,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.authorize_put_policy(principal, &owner).await?;
        let current = policy(&*self.context.fresh().await?, &owner)?;
        let expect = precondition.expect(current.map(|policy| policy.settings.version))?;
        let command = CatalogCommand::DeleteResourcePolicy { of: owner, expect };
        self.delete(principal, command).await?;
        self.await_lease_expiry().await;
        Ok(())
    }
}

fn policy(
    catalog: &Catalog,
    owner: &PolicyOwner,
) -> Result<Option<Arc<ResourcePolicy>>, ServiceError> {
    Ok(match owner {
        PolicyOwner::Queue(name) => lookup::queue(catalog, name.as_str())?.policy.clone(),
        PolicyOwner::Topic(name) => {
            let route = lookup::topic(catalog, name.as_str())?;
            route.topic.policy.clone()
        }
    })
}

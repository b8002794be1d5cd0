//! The access policies of queues and topics. Each is stored in the row of its resource.

use std::sync::Arc;

use millrace_model::auth::access::{PolicyOwner, ResourcePolicyConfig};
use millrace_model::catalog::{Queue, ResourcePolicy, TopicRoute};
use millrace_model::log::command::Expect;
use millrace_model::{Outcome, Refusal};

use super::{CatalogEdit, ChangeResult, check_precondition};

impl CatalogEdit<'_> {
    pub(super) fn put_resource_policy(
        &mut self,
        owner: &PolicyOwner,
        config: ResourcePolicyConfig,
        expect: Expect,
    ) -> ChangeResult {
        let before = self.resource_policy(owner)?;
        let settings = before.as_ref().map(|before| &before.settings);
        check_precondition(expect, settings.map(|settings| settings.version))?;
        if let Some(policy) = &before
            && self.is_unchanged(&policy.settings, &config)
        {
            return Ok(Outcome::ResourcePolicy {
                policy: Arc::clone(policy),
                created: false,
            });
        }
        let policy = Arc::new(ResourcePolicy {
            name: owner.name().clone(),
            settings: self.next_version(settings, config),
        });
        self.set_resource_policy(owner, Some(Arc::clone(&policy)));
        Ok(Outcome::ResourcePolicy {
            policy,
            created: before.is_none(),
        })
    }

    pub(super) fn delete_resource_policy(
        &mut self,
        owner: &PolicyOwner,
        expect: Expect,
    ) -> ChangeResult {
        let policy = self.resource_policy(owner)?;
        let missing = || Refusal::PolicyNotFound(owner.name().to_string());
        let version = policy.ok_or_else(missing)?.settings.version;
        check_precondition(expect, Some(version))?;
        self.start_revision();
        self.set_resource_policy(owner, None);
        Ok(Outcome::Deleted)
    }

    fn resource_policy(&self, owner: &PolicyOwner) -> Result<Option<Arc<ResourcePolicy>>, Refusal> {
        Ok(match owner {
            PolicyOwner::Queue(name) => self.queue(name)?.policy.clone(),
            PolicyOwner::Topic(name) => self.route(name)?.topic.policy.clone(),
        })
    }

    /// Invalidates the plans of the topics that deliver to a resource.
    fn invalidate_sources(&mut self, owner: &PolicyOwner) {
        let uses = &self.catalog.uses;
        let topics: Vec<_> = match owner {
            PolicyOwner::Queue(name) => uses.topics_blocking_deletion(name).cloned().collect(),
            PolicyOwner::Topic(name) => uses.leading_to(name).cloned().collect(),
        };
        topics.iter().for_each(|topic| self.invalidate_plans(topic));
    }

    fn set_resource_policy(&mut self, owner: &PolicyOwner, policy: Option<Arc<ResourcePolicy>>) {
        let before = self.resource_policy(owner).ok().flatten();
        // Only a policy that denies topics affects plans. Format 1 has no such policies.
        let mut old_and_new = before.iter().chain(&policy);
        if old_and_new.any(|policy| policy.settings.config.denies_topics()) {
            self.invalidate_sources(owner);
        }

        match owner {
            PolicyOwner::Queue(name) => {
                let queue = Queue::clone(&self.catalog.queues[name]);
                self.store_queue(Queue { policy, ..queue });
                self.invalidate_plans_for_queue(name);
            }
            PolicyOwner::Topic(name) => {
                let mut route = TopicRoute::clone(&self.catalog.topics[name]);
                Arc::make_mut(&mut route.topic).policy = policy;
                self.write_topic(&route.topic);
                let topics = &mut Arc::make_mut(self.catalog).topics;
                topics.insert(name.clone(), Arc::new(route));
            }
        }
    }
}

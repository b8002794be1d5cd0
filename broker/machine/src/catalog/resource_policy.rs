//! The access policies of queues and topics. Each is stored in the row of its resource.

use std::sync::Arc;

use millrace_model::auth::access::{PolicyOwner, ResourcePolicyConfig};
use millrace_model::base::row;
use millrace_model::catalog::{Queue, ResourcePolicy, Topic, TopicRoute};
use millrace_model::log::command::Expect;
use millrace_model::{Outcome, Refusal};

use super::{CatalogEdit, ChangeResult, check_precondition};
use crate::storage::keys;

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
        if let Some(policy) = before
            .as_ref()
            .filter(|it| self.is_unchanged(&it.settings, &config))
        {
            return Ok(Outcome::ResourcePolicy {
                policy: Arc::clone(policy),
                created: false,
            });
        }
        let policy = Arc::new(ResourcePolicy {
            name: owner.name().clone(),
            settings: self.versioned(settings, config),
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
        let present = self.resource_policy(owner)?;
        let missing = || Refusal::PolicyNotFound(owner.name().to_string());
        let version = present.ok_or_else(missing)?.settings.version;
        check_precondition(expect, Some(version))?;
        self.revise();
        self.set_resource_policy(owner, None);
        Ok(Outcome::Deleted)
    }

    fn resource_policy(&self, owner: &PolicyOwner) -> Result<Option<Arc<ResourcePolicy>>, Refusal> {
        match owner {
            PolicyOwner::Queue(name) => {
                let queue = self.catalog.queues.get(name);
                let queue = queue.ok_or_else(|| Refusal::QueueNotFound(name.into()))?;
                Ok(queue.policy.clone())
            }
            PolicyOwner::Topic(name) => {
                let route = self.catalog.topics.get(name);
                let route = route.ok_or_else(|| Refusal::TopicNotFound(name.to_string()))?;
                Ok(route.topic.policy.clone())
            }
        }
    }

    /// Invalidates the plans of the topics that deliver to a resource. Only policies that deny
    /// topics affect plans, and format 1 has none.
    fn invalidate_sources(&mut self, owner: &PolicyOwner) {
        let uses = &self.catalog.uses;
        let topics: Vec<_> = match owner {
            PolicyOwner::Queue(name) => uses.keepers_of(name).cloned().collect(),
            PolicyOwner::Topic(name) => uses.leading_to(name).cloned().collect(),
        };
        for topic in topics {
            self.change_route(&topic, |_| {});
        }
    }

    fn set_resource_policy(&mut self, owner: &PolicyOwner, policy: Option<Arc<ResourcePolicy>>) {
        let before = self.resource_policy(owner).ok().flatten();
        if before
            .iter()
            .chain(&policy)
            .any(|it| it.settings.config.denies_topics())
        {
            self.invalidate_sources(owner);
        }
        match owner {
            PolicyOwner::Queue(name) => {
                let queue = Queue::clone(&self.catalog.queues[name]);
                self.replace(Queue { policy, ..queue });
                self.invalidate_loose_sources(name);
            }
            PolicyOwner::Topic(name) => {
                let route = TopicRoute::clone(&self.catalog.topics[name]);
                let topic = Topic {
                    policy,
                    ..(*route.topic).clone()
                };
                let key = keys::numbered(keys::TOPIC, topic.id.0);
                self.tables.put(&key, row::encode_json(&topic));
                let route = Arc::new(TopicRoute {
                    topic: Arc::new(topic),
                    ..route
                });
                let topics = &mut Arc::make_mut(self.catalog).topics;
                topics.insert(name.clone(), route);
            }
        }
    }
}

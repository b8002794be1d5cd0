//! Topics as named resources.

use std::sync::Arc;

use millrace_model::catalog::Topic;
use millrace_model::command::{CatalogCommand, Expect};
use millrace_model::subscription::PluginBinding;
use millrace_model::{Catalog, Name, Refusal, TopicConfig, Versioned, problem};

use crate::auth::access::{Action, Resource};
use crate::catalog::resource::{self, Change, NamedResource, Stored};
use crate::{CatalogApi, Precondition, Principal, ServiceError, Span, schema};

impl Stored for Topic {
    type Config = TopicConfig;
    const KIND: &'static str = "topic";
    const NOT_FOUND: fn(String) -> Refusal = Refusal::TopicNotFound;

    fn resource(name: &str) -> Resource<'_> {
        Resource::Topic(name)
    }

    fn name(&self) -> &Name {
        &self.name
    }

    fn settings(&self) -> &Versioned<TopicConfig> {
        &self.settings
    }

    fn find(catalog: &Catalog, name: &str) -> Option<Arc<Self>> {
        catalog.topics.get(name).map(|it| Arc::clone(&it.topic))
    }

    fn page(catalog: &Catalog, span: Span<'_>) -> Vec<Arc<Self>> {
        let routes = span.of(&catalog.topics);
        routes.iter().map(|it| Arc::clone(&it.topic)).collect()
    }

    fn put_command(
        change: Change<'_>,
        _: &Catalog,
        config: TopicConfig,
        expect: Expect,
    ) -> Result<CatalogCommand, ServiceError> {
        Ok(CatalogCommand::PutTopic {
            name: change.name.clone(),
            config,
            among: change.api.context.placement_groups(),
            expect,
        })
    }

    fn delete_command(name: Name, expect: Expect) -> CatalogCommand {
        CatalogCommand::DeleteTopic {
            name,
            cascade: false,
            expect,
        }
    }
}

impl NamedResource for Topic {
    async fn validate(change: Change<'_>, config: &mut TopicConfig) -> Result<(), ServiceError> {
        if let Some(admission) = &config.admission {
            let plugin = Resource::Plugin(admission.plugin.name.as_str());
            change.authorize(Action::Use, plugin).await?;
        }
        ServiceError::check(config.problems())?;
        change.api.check_new_schema(change.name, config).await
    }

    async fn check(
        change: Change<'_>,
        catalog: &Catalog,
        config: &TopicConfig,
    ) -> Result<(), ServiceError> {
        let Some(admission) = &config.admission else {
            return Ok(());
        };
        let (api, plugin) = (change.api, &admission.plugin);
        let checked = api.check_admission(change.principal, catalog, change.name, plugin);
        checked.await.map_err(|error| error.below("/admission"))
    }
}

impl CatalogApi<'_> {
    /// Deletes a topic together with its subscriptions.
    ///
    /// # Errors
    /// Those of `CatalogApi::delete`.
    pub async fn delete_topic_cascading(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        let name = self
            .may_change::<Topic>(principal, Action::Delete, name)
            .await?;
        let (auth, catalog) = (self.auth(), self.context.fresh().await?);
        let route = catalog.topics.get(&name);
        for subscription in route.iter().flat_map(|route| route.subscriptions.keys()) {
            let resource = Resource::Subscription(name.as_str(), subscription.as_str());
            auth.authorize(principal, Action::Delete, resource).await?;
        }
        let command = CatalogCommand::DeleteTopic {
            expect: resource::expect::<Topic>(&catalog, &name, precondition)?,
            name,
            cascade: true,
        };
        auth.delete(principal, command).await
    }

    /// A topic in this node's copy of the catalog. The caller must already be authorized.
    #[must_use]
    pub fn known_topic(self, name: &str) -> Option<Arc<Topic>> {
        let catalog = self.context.log().catalog();
        catalog.topics.get(name).map(|it| Arc::clone(&it.topic))
    }

    /// Whether a topic has subscriptions as far as this node knows, for whoever has published to
    /// it.
    #[must_use]
    pub fn has_subscriptions(self, topic: &Topic) -> bool {
        let catalog = self.context.log().catalog();
        let route = catalog.topics.get(&topic.name);
        route.is_some_and(|route| !route.subscriptions.is_empty())
    }

    /// Checks the schema of a configuration. A topic may keep a stored schema that exceeds the
    /// limits for new ones.
    async fn check_new_schema(self, name: &Name, config: &TopicConfig) -> Result<(), ServiceError> {
        let Some(document) = &config.schema else {
            return Ok(());
        };
        let route = self.context.fresh().await?.topics.get(name).cloned();
        if route.is_some_and(|route| route.topic.settings.config.schema == config.schema) {
            return Ok(());
        }
        let found = schema::problem(
            self.context.account(),
            document.0.clone(),
            self.context.full_catalog().version,
        )
        .await?;
        ServiceError::check(problem::below("/schema", found.into_iter().collect()))
    }

    /// Checks the plugin that is to admit events to a topic, and its purity if it is another one
    /// than the present one.
    async fn check_admission(
        self,
        principal: Principal,
        catalog: &Catalog,
        topic: &Name,
        plugin: &PluginBinding,
    ) -> Result<(), ServiceError> {
        self.check_plugin(catalog, plugin, None).await?;
        let Some(route) = catalog.topics.get(topic) else {
            return Ok(());
        };
        let present = route.topic.settings.config.admission.as_ref();
        if present.is_some_and(|present| present.plugin == *plugin) {
            return Ok(());
        }
        self.check_purity(principal, topic.as_str(), None, plugin)
            .await
    }
}

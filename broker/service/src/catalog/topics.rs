//! Topics: list, show, put, delete.

use std::sync::Arc;

use millrace_model::catalog::{Topic, TopicRoute};
use millrace_model::command::CatalogCommand;
use millrace_model::subscription::PluginBinding;
use millrace_model::{Catalog, Name, Revision, TopicConfig, problem};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::{CatalogApi, Precondition, Principal, Put, ServiceError, Span, schema};

impl CatalogApi<'_> {
    /// Lists topics by name, one more than [`Span::limit`] if there is one.
    ///
    /// # Errors
    /// What keeps the node from telling.
    pub async fn topics(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<TopicRoute>>, ServiceError> {
        self.auth()
            .authorize(principal, Action::List, Resource::Topic(span.prefix))
            .await?;
        Ok(span.of(&self.context.fresh().await?.topics))
    }

    /// Shows a topic.
    ///
    /// # Errors
    /// `topic_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn topic(self, principal: Principal, name: &str) -> Result<Arc<Topic>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Topic(name))
            .await?;
        let catalog = self.context.fresh().await?;
        Ok(Arc::clone(&lookup::topic(&catalog, name)?.topic))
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

    /// Creates, changes or confirms a topic; its admission plugin has taken its configuration then.
    ///
    /// # Errors
    /// What is wrong with the configuration, `plugin_not_found`, `plugin_refused_config`,
    /// `impure_plugin`, `precondition_failed`, `limit_reached`, or what keeps the catalog from
    /// being changed.
    pub async fn put_topic(
        self,
        principal: Principal,
        name: Name,
        config: TopicConfig,
        precondition: &Precondition,
    ) -> Result<Put<Topic>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, Resource::Topic(name.as_str()))
            .await?;
        let admission = config.admission.as_ref().map(|admission| &admission.plugin);
        if let Some(plugin) = admission {
            let plugin = Resource::Plugin(plugin.name.as_str());
            self.auth()
                .authorize(principal, Action::Use, plugin)
                .await?;
        }
        ServiceError::check(config.problems())?;
        self.check_new_schema(&name, &config).await?;
        let catalog = self.context.fresh().await?;
        if let Some(plugin) = admission {
            let checked = self.check_admission(principal, &catalog, &name, plugin);
            checked.await.map_err(|denied| denied.below("/admission"))?;
        }
        let expect = precondition.expect(version(&catalog, &name))?;
        let command = CatalogCommand::PutTopic {
            name,
            config,
            among: self.context.placement_groups(),
            expect,
        };
        self.auth().put(principal, command).await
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

    /// Deletes a topic, with `cascade` its subscriptions too.
    ///
    /// # Errors
    /// `topic_not_found`, `in_use`, `precondition_failed`, or what keeps the catalog from being
    /// changed.
    pub async fn delete_topic(
        self,
        principal: Principal,
        name: Name,
        cascade: bool,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Delete, Resource::Topic(name.as_str()))
            .await?;
        let catalog = self.context.fresh().await?;
        let route = catalog.topics.get(&name).filter(|_| cascade);
        for subscription in route.iter().flat_map(|route| route.subscriptions.keys()) {
            let resource = Resource::Subscription(name.as_str(), subscription.as_str());
            self.auth()
                .authorize(principal, Action::Delete, resource)
                .await?;
        }
        let expect = precondition.expect(version(&catalog, &name))?;
        self.auth()
            .delete(
                principal,
                CatalogCommand::DeleteTopic {
                    name,
                    cascade,
                    expect,
                },
            )
            .await
    }
}

fn version(catalog: &Catalog, name: &Name) -> Option<Revision> {
    let route = catalog.topics.get(name)?;
    Some(route.topic.settings.version)
}

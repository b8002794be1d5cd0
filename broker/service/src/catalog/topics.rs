//! Topics as named resources.

use std::sync::Arc;

use millrace_model::catalog::Topic;
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::plugin::World;
use millrace_model::config::webhook::{IncomingWebhook, SECRETS};
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{Catalog, Feature, Name, Pipeline, Refusal, TopicConfig, Versioned, problem};

use crate::auth::access::{Action, Resource, Visibility};
use crate::base::feature::check_feature;
use crate::catalog::deployable::{DeploymentTarget, check_guard};
use crate::catalog::phase;
use crate::catalog::pipeline::{Proposed, check_admission_format, check_canary_format};
use crate::catalog::resource::{self, AuthorizedPut, NamedResource, Stored};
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
        catalog
            .topics
            .get(name)
            .map(|route| Arc::clone(&route.topic))
    }

    fn page(catalog: &Catalog, span: Span<'_>, visible: Visibility<'_>) -> Vec<Arc<Self>> {
        let routes = visible.page(&catalog.topics, span, |route| !span.hides_topic(route));
        routes
            .iter()
            .map(|route| Arc::clone(&route.topic))
            .collect()
    }

    fn put_command(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: TopicConfig,
        expect: Expect,
    ) -> Result<CatalogCommand, ServiceError> {
        if config.ignore_unknown_parameters {
            check_feature(
                catalog,
                Feature::LenientQueries,
                "`ignore_unknown_parameters`",
            )?;
        }
        Ok(CatalogCommand::PutTopic {
            cause: DeploymentDetails::default(),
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
    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut TopicConfig,
    ) -> Result<(), ServiceError> {
        change.api.validate_topic(change.principal, config).await?;
        if let Some(canary) = &mut config.admission_canary {
            (canary.plugin, canary.plugins) = Pipeline::from(canary.stages()).into_fields();
        }
        change.api.check_new_schema(change.name, config).await
    }

    async fn check(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: &TopicConfig,
    ) -> Result<(), ServiceError> {
        change
            .api
            .authorize_topic_effects(change.principal, catalog, change.name, config)
            .await?;
        change.api.check_admission(catalog, config).await?;

        let current = Self::find(catalog, change.name.as_str());
        if let Some(after) = &config.webhook {
            let before = current
                .as_ref()
                .and_then(|topic| topic.settings.config.webhook.as_deref());
            check_webhook(change, catalog, before, after).await?;
        }

        let Some(current) = current else {
            return Ok(());
        };
        let stored = &current.settings.config;
        let [before, after] = [stored, config].map(|config| phase::Plugins {
            stages: config.stages(),
            canary: config.admission_canary.as_ref(),
        });
        phase::check_change(before, after)?;

        let new_plugins: Vec<_> = config
            .located_plugins()
            .filter(|(_, plugin)| stored.all_plugins().all(|old| old != *plugin))
            .collect();
        for (pointer, plugin) in new_plugins {
            change
                .api
                .check_purity(change.principal, change.name.as_str(), None, plugin)
                .await
                .map_err(|error| error.at_plugin(&pointer))?;
        }
        Ok(())
    }

    /// Records the score of a canary that the change ends.
    async fn annotate(change: AuthorizedPut<'_>, catalog: &Catalog, command: &mut CatalogCommand) {
        if let CatalogCommand::PutTopic { config, cause, .. } = command
            && let Some(current) = Self::find(catalog, change.name.as_str())
            && current.settings.config.admission_canary != config.admission_canary
        {
            let on_trial = DeploymentTarget::new(&current, None).on_trial();
            let score = change.api.score(on_trial).await;
            cause.score = score.map(|score| score.figures());
        }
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

        let auth = self.auth();
        let catalog = self.context.fresh().await?;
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

    /// Looks up a topic in this node's copy of the catalog. The caller must already be authorized.
    #[must_use]
    pub fn known_topic(self, name: &str) -> Option<Arc<Topic>> {
        let catalog = self.context.log().catalog();
        catalog
            .topics
            .get(name)
            .map(|route| Arc::clone(&route.topic))
    }

    /// Returns whether a topic has subscriptions in this node's copy of the catalog. The caller
    /// must already be authorized to publish to it.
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

        let schema_problem = schema::problem(
            self.context.account(),
            document.0.clone(),
            self.context.full_catalog().version,
        )
        .await?;
        ServiceError::check(problem::below(
            "/schema",
            schema_problem.into_iter().collect(),
        ))
    }

    /// Authorizes the use of a topic's plugins and lookups, and checks its configuration.
    pub(super) async fn validate_topic(
        self,
        principal: Principal,
        config: &TopicConfig,
    ) -> Result<(), ServiceError> {
        for used in Vec::from_iter(config.all_plugins().flat_map(PluginBinding::resources)) {
            self.auth().authorize(principal, Action::Use, used).await?;
        }
        ServiceError::check(config.problems())
    }

    /// Checks the admission plugins of a valid configuration, and those on trial.
    pub(super) async fn check_admission(
        self,
        catalog: &Catalog,
        config: &TopicConfig,
    ) -> Result<(), ServiceError> {
        if let Some(canary) = &config.admission_canary {
            check_admission_format(catalog)?;
            check_canary_format(catalog, canary)?;
            check_guard(config.stages(), canary, "/admission_canary")?;
        }

        for version in config.admission_versions().map(Proposed::from_located) {
            let stages = self.check_stages(catalog, &version, None).await?;
            if stages.len() > 1 || stages.iter().any(|stage| stage.world != World::Admission) {
                let what = "a filter, transform or pipeline at admission";
                check_feature(catalog, Feature::AdmissionPipelines, what)?;
            }

            if config.content_deduplication
                && stages.iter().any(|stage| stage.world == World::Transform)
            {
                let detail = "events that differ only in what a transform at admission removes \
                              would count as duplicates: give them a `deduplicationid` instead";
                return Err(ServiceError::problem(
                    "/content_deduplication",
                    "conflicting_settings",
                    detail,
                ));
            }
        }
        Ok(())
    }
}

/// Checks a new or changed webhook. Choosing its secret or signature scheme amounts to publishing,
/// and needs that permission.
async fn check_webhook(
    change: AuthorizedPut<'_>,
    catalog: &Catalog,
    before: Option<&IncomingWebhook>,
    after: &IncomingWebhook,
) -> Result<(), ServiceError> {
    let mut after = after.clone();
    after.inherit_secrets(before);
    if before == Some(&after) {
        return Ok(());
    }
    check_feature(catalog, Feature::IncomingWebhooks, "an incoming webhook")?;

    if after.needs_more_senders() {
        check_feature(
            catalog,
            Feature::MoreSenders,
            "this scheme or setting of a webhook",
        )?;
    }

    let topic = Resource::Topic(change.name.as_str());
    change.authorize(Action::Publish, topic).await?;
    if after.secrets.is_none() && before.is_some_and(|webhook| webhook.secrets.is_some()) {
        let detail = "another scheme needs its own secret";
        return Err(ServiceError::problem(SECRETS, "missing_field", detail));
    }
    Ok(())
}

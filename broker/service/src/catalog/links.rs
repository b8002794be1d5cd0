//! Links as named resources. The `link` crate runs them.

use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::Link;
use millrace_model::config::link::{Direction, LinkConfig, Parts};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Catalog, Feature, Name};

use super::resource::{AuthorizedPut, NamedResource};
use crate::auth::access::Principal;
use crate::base::error::ServiceError;
use crate::base::feature::check_feature;
use crate::base::precondition::Precondition;
use crate::context::Context;
use crate::messaging::plugin_state::has_timers;

impl NamedResource for Link {
    fn stored_name(_: &Context, name: Name) -> Result<Name, ServiceError> {
        let max = Parts::LINK_NAME_BYTES_MAX;
        if name.as_str().len() > max {
            return Err(ServiceError::problem(
                "link",
                "invalid_name",
                format!("the name of a link may have at most {max} characters"),
            ));
        }
        Ok(name)
    }

    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut LinkConfig,
    ) -> Result<(), ServiceError> {
        ServiceError::check(config.problems())?;
        for resource in Vec::from_iter(config.uses()) {
            match (config.direction, resource) {
                // A caller who chooses the target can read the events there.
                (Direction::Outbound, DestinationRef::Topic(topic)) => {
                    change
                        .authorize(Action::Peek, Resource::Topic(topic.as_str()))
                        .await?;
                }
                _ => {
                    change
                        .api
                        .auth()
                        .authorize_for(change.principal, resource)
                        .await?;
                }
            }
        }

        for used in Vec::from_iter(config.plugins.iter().flat_map(PluginBinding::resources)) {
            change.authorize(Action::Use, used).await?;
        }
        Ok(())
    }

    async fn check(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: &LinkConfig,
    ) -> Result<(), ServiceError> {
        let before = catalog
            .links
            .get(change.name)
            .map(|link| &link.settings.config);
        change
            .api
            .authorize_link_effects(change.principal, change.name, before, config)
            .await?;

        let remote = &config.remote;
        if remote.endpoint.is_some() || remote.credentials_expire_at.is_some() {
            let what = "`endpoint` or `credentials_expire_at`";
            check_feature(catalog, Feature::AccountableLinks, what)?;
        }
        if config.drop_oldest.is_some() {
            check_feature(catalog, Feature::DroppingLinks, "`drop_oldest`")?;
        }
        let before = before.map(|config| &config.remote);
        ServiceError::check(Vec::from_iter(config.remote.missing_credentials(before)))?;

        // A link that runs as a subscription must pass the checks of one.
        let Some(parts) = config.parts(change.name) else {
            return Ok(());
        };
        let subscription = config.subscription(&parts);
        let with_shipped = change.api.context.fresh_with_shipped().await?;
        if has_timers(&with_shipped, subscription.stages()) {
            let detail = "a link cannot run a plugin with timers: run it in a subscription that \
                          delivers to another topic, and link that topic";
            return Err(ServiceError::problem(
                "/plugins",
                "conflicting_settings",
                detail,
            ));
        }

        let checked = change
            .api
            .check_subscription(
                Principal::BROKER,
                &parts.topic,
                &parts.subscription,
                &subscription,
                &Precondition::default(),
            )
            .await?;
        change
            .api
            .check_new_plugins(
                change.principal,
                parts.topic.as_str(),
                checked.present.as_deref(),
                &subscription,
            )
            .await
    }
}

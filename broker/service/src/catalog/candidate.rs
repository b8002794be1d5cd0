//! Checks a plugin version before a subscription or topic uses it: its permissions, and that it
//! keeps no state between events.

use std::time::Duration;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::pipeline::Fields;
use millrace_model::config::plugin::World;
use millrace_model::config::subscription::{Destinations, PluginBinding};
use millrace_model::rollout::deployment::{Candidates, Permissions, VersionRequest};
use millrace_model::rollout::trial::{PluginAnswer, TrialRequest};
use millrace_model::{Catalog, Event, Name, PluginVersion, SubscriptionConfig, config};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::catalog::pipeline::Proposed;
use crate::{CatalogApi, PluginTarget, Principal, ServiceError};

/// Number of events in the purity check: the maximum for one plugin call.
const PROBE_EVENTS: u32 = 64;

/// Time limit of the purity check. A slower version is accepted unchecked.
const PROBE_MAX: Duration = Duration::from_secs(5);

/// Maximum characters of a plugin's result to quote in an error.
const QUOTE_CHARS_MAX: usize = 200;

/// The permissions of a version that was just stored.
#[derive(Debug)]
pub struct PermissionReport {
    /// The permissions of the version.
    pub permissions: Permissions,
    /// The version in use with which the permissions are compared.
    pub present: Option<VersionInUse>,
}

/// A version of a plugin that is in use.
#[derive(Debug)]
pub struct VersionInUse {
    /// The topic.
    pub topic: Name,
    /// The subscription; `None` if the plugin admits events to the topic.
    pub subscription: Option<Name>,
    /// The version.
    pub version: String,
}

impl CatalogApi<'_> {
    /// Compares the permissions of a newly stored version with those of the version in use (see
    /// `in_use`), under the same configuration. If the plugin is unused, the report is based on the
    /// version's description alone.
    pub async fn permission_report(
        self,
        principal: Principal,
        version: &PluginVersion,
    ) -> PermissionReport {
        let report = self.compare_with_version_in_use(principal, version).await;
        report.unwrap_or_else(|| PermissionReport {
            permissions: Permissions::new(&version.description, None),
            present: None,
        })
    }

    /// Returns `None` on any error: the version is already stored, so the request must succeed.
    async fn compare_with_version_in_use(
        self,
        principal: Principal,
        version: &PluginVersion,
    ) -> Option<PermissionReport> {
        let catalog = self.context.fresh().await.ok()?;
        let InUse {
            topic,
            subscription,
            binding: present,
        } = in_use(&catalog, &version.name)?;

        let name = topic.name.as_str();
        let resource = match subscription {
            Some(subscription) => Resource::Subscription(name, subscription.name.as_str()),
            None => Resource::Topic(name),
        };
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await
            .ok()?;
        self.authorize_pins(principal, std::slice::from_ref(present))
            .await
            .ok()?;

        let plugin = PluginBinding {
            version: version.version.clone(),
            ..present.clone()
        };
        let wanted = Proposed::of(Fields {
            parent: "",
            plugin: Some(&plugin),
            plugins: None,
        });
        let to = subscription.map(|subscription| &subscription.settings.config.to);
        let stages = subscription.map(|subscription| subscription.settings.config.stages());
        let stages = stages.unwrap_or(topic.settings.config.stages());
        let permissions = self.compare_permissions(stages, to, &wanted);

        Some(PermissionReport {
            permissions: permissions.await.ok()??,
            present: Some(VersionInUse {
                topic: topic.name.clone(),
                subscription: subscription.map(|subscription| subscription.name.clone()),
                version: present.version.clone(),
            }),
        })
    }

    /// Returns a plugin version's permissions in a subscription or admission, including those that
    /// the current version lacks.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `plugin_not_found`, `plugin_refused_config`, or
    /// an error from running the plugin.
    pub async fn permissions(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        wanted: Candidates<'_>,
        to: Option<&Destinations>,
    ) -> Result<Permissions, ServiceError> {
        let wanted = VersionRequest {
            to,
            ..VersionRequest::of(wanted)
        };
        self.authorize_version(principal, &wanted).await?;

        let current = self.deployable(principal, target).await?;
        let wanted = current.propose(&self.context.log().catalog(), &wanted)?;
        self.authorize_pins(principal, &wanted.pipeline).await?;
        let permissions =
            self.compare_permissions(current.stages(), current.destinations(), &wanted);
        permissions.await?.ok_or_else(|| {
            let detail = "name at least one plugin: only plugins have permissions";
            ServiceError::problem("/plugins", "out_of_range", detail)
        })
    }

    /// Returns the permissions of all stages of `wanted` together, or `None` if it has no stages.
    /// Permissions that new plugin versions add to those of `current` need consent. `to` is
    /// `None` for an admission plugin.
    pub(crate) async fn compare_permissions(
        self,
        current: &[PluginBinding],
        to: Option<&Destinations>,
        wanted: &Proposed,
    ) -> Result<Option<Permissions>, ServiceError> {
        let catalog = self.context.fresh().await?;
        let by_stage = self.check_stages(&catalog, wanted, to).await?;

        let is_new = |stage: &PluginBinding| {
            current
                .iter()
                .all(|old| (&old.name, &old.version) != (&stage.name, &stage.version))
        };
        let of_new_stages = wanted
            .pipeline
            .iter()
            .zip(&by_stage)
            .filter(|(stage, _)| is_new(stage))
            .map(|(stage, permissions)| self.needing_consent(&catalog, stage, permissions.clone()))
            .reduce(Permissions::union);
        let combined = by_stage.into_iter().reduce(Permissions::union);
        let Some(of_new_stages) = of_new_stages else {
            return Ok(combined);
        };

        let mut granted = Vec::new();
        for stage in current {
            // If the current version fails its own check, skip the comparison.
            match self.check_plugin(&catalog, stage, to).await {
                Ok(permissions) => granted.push(permissions),
                Err(_) => return Ok(combined),
            }
        }

        let added = match granted.into_iter().reduce(Permissions::union) {
            Some(granted) => of_new_stages.compared_with(&granted).added,
            None => Vec::new(),
        };
        Ok(combined.map(|combined| Permissions { added, ..combined }))
    }

    /// Leaves out a shipped plugin's import of `lookups`. It reads only what its stage pins, so
    /// writing those pins is the consent.
    fn needing_consent(
        self,
        catalog: &Catalog,
        stage: &PluginBinding,
        mut permissions: Permissions,
    ) -> Permissions {
        let plugin = self.context.plugin(catalog, &stage.name, &stage.version);
        if plugin.is_ok_and(|plugin| self.context.is_shipped(&plugin)) {
            let imports = &mut permissions.imports;
            imports.retain(|import| !import.starts_with(config::lookup::IMPORT));
        }
        permissions
    }

    /// Returns the permissions of a version, `None` if it has no plugin. Fails if it adds any that
    /// are not in `accepted`.
    pub(crate) async fn check_consent(
        self,
        current: &[PluginBinding],
        to: Option<&Destinations>,
        wanted: &Proposed,
        accepted: &[String],
    ) -> Result<Option<Permissions>, ServiceError> {
        check_accepted(accepted)?;
        let permissions = self.compare_permissions(current, to, wanted).await?;
        let is_accepted = |permission: &str| accepted.iter().any(|word| word == permission);
        let added = permissions
            .as_ref()
            .map(|permissions| permissions.unaccepted(is_accepted))
            .unwrap_or_default();

        if added.is_empty() {
            return Ok(permissions);
        }
        let version = &wanted.pipeline;
        let added = added.join(", ");
        let detail = format!("{version} has permissions that the current version lacks: {added}");
        Err(ServiceError::problem("/accept", "consent_needed", detail))
    }

    /// Checks the purity of the plugins in `config` that the subscription does not already use.
    pub(crate) async fn check_new_plugins(
        self,
        principal: Principal,
        topic: &str,
        current: Option<&Subscription>,
        config: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let used_plugins: Vec<_> = current
            .into_iter()
            .flat_map(|stored| stored.settings.config.all_plugins())
            .collect();
        let new_plugins: Vec<_> = config
            .located_plugins()
            .filter(|(_, plugin)| !used_plugins.contains(plugin))
            .collect();

        for (pointer, binding) in new_plugins {
            let is_canary = pointer.starts_with("/canary");
            let to = if is_canary {
                config.canary_to()
            } else {
                &config.to
            };
            let checked = self.check_purity(principal, topic, Some(to), binding);
            checked.await.map_err(|error| error.at_plugin(&pointer))?;
        }
        Ok(())
    }

    /// Checks the purity of each stage of a version.
    pub(crate) async fn check_purity_of_stages(
        self,
        principal: Principal,
        topic: &str,
        to: Option<&Destinations>,
        version: &Proposed,
    ) -> Result<(), ServiceError> {
        let to = version.to.as_ref().or(to);
        for (pointer, stage) in version.located() {
            let checked = self.check_purity(principal, topic, to, stage);
            checked.await.map_err(|error| error.at_plugin(pointer))?;
        }
        Ok(())
    }

    /// Runs a version on the topic's newest retained events, as one batch and then singly, and
    /// rejects it if the results differ. This cannot be checked at upload, when there is neither a
    /// configuration nor events. `to` is `None` for an admission plugin.
    pub(crate) async fn check_purity(
        self,
        principal: Principal,
        topic: &str,
        to: Option<&Destinations>,
        plugin: &PluginBinding,
    ) -> Result<(), ServiceError> {
        // The result depends on events, which the author of a plan may not be allowed to read.
        if self.auth().is_plan() {
            return Ok(());
        }

        let catalog = self.context.fresh().await?;
        let topic_resource = Resource::Topic(topic);
        let topic = &lookup::topic(&catalog, topic)?.topic;
        let newest = self.messaging().newest_events(topic, PROBE_EVENTS).await?;
        let Some((first, _)) = newest.items.first() else {
            return Ok(());
        };

        let PluginBinding { name, version, .. } = plugin;
        let stored_plugin = self.context.plugin(&catalog, name, version)?;
        if stored_plugin.description.world == World::Stateful {
            return Ok(());
        }

        let accepted_at = first.accepted_at;
        let events = newest.items.into_iter();
        let events: Vec<_> = events
            .filter_map(|(_, text)| Event::from_json(text).ok())
            .collect();
        let ids: Vec<_> = events.iter().map(|event| event.id.clone()).collect();
        let request = TrialRequest {
            version: stored_plugin,
            config: plugin.config.clone(),
            lookups: plugin.lookups.clone(),
            destinations: to.map(Destinations::names).unwrap_or_default(),
            events,
            accepted_at,
            memory: None,
            old_state: Vec::new(),
            printout: None,
        };

        let trial = self.context.router().trial(request);
        let Ok(results) = tokio::time::timeout(PROBE_MAX, trial).await else {
            return Ok(());
        };

        for (tried, id) in results?.outcomes.iter().zip(ids) {
            // Skip failures: they have already been confirmed on a fresh instance.
            let fails = |result: &PluginAnswer| matches!(result, PluginAnswer::Reject(_));
            if let Some(alone) = tried.alone.as_ref().filter(|alone| !fails(alone))
                && !fails(&tried.answer)
            {
                let result = quote(&tried.answer);
                let alone = quote(alone);
                // Results can contain event data, so quoting them requires permission to peek.
                let first = match self
                    .auth()
                    .authorize(principal, Action::Peek, topic_resource)
                    .await
                {
                    Ok(()) => format!("{result} for event {id} in a batch, but {alone}"),
                    Err(_) => "one result for an event in a batch, but another".to_owned(),
                };
                let detail = format!(
                    "{name}@{version} returns {first} when the event is processed alone: a plugin \
                     must not keep state between events"
                );
                return Err(ServiceError::problem("/plugin", "impure_plugin", detail));
            }
        }
        Ok(())
    }
}

/// Refuses an entry of `accept` that is not a permission. Unneeded permissions are allowed, because
/// a repeated request has them.
fn check_accepted(accepted: &[String]) -> Result<(), ServiceError> {
    let is_permission = |entry: &String| match entry.split_once(':') {
        Some((kind, _)) => ["world", "import", "destination", "attribute"].contains(&kind),
        None => entry == "data",
    };

    let Some(index) = accepted.iter().position(|entry| !is_permission(entry)) else {
        return Ok(());
    };
    let detail = "must be `world:W`, `import:I`, `destination:D`, `attribute:A` or `data`";
    Err(ServiceError::problem(
        &format!("/accept/{index}"),
        "invalid_value",
        detail,
    ))
}

/// A use of a plugin: in a subscription, or in the admission of the topic.
struct InUse<'t> {
    topic: &'t Topic,
    subscription: Option<&'t Subscription>,
    binding: &'t PluginBinding,
}

/// Finds where a plugin is used: the subscription with the latest deployment among those that use
/// it, or else the first topic that uses it for admission.
fn in_use<'t>(catalog: &'t Catalog, plugin: &Name) -> Option<InUse<'t>> {
    let routes = catalog.topics.values();
    let uses = routes.flat_map(|route| {
        route.subscriptions.values().flat_map(move |subscription| {
            let stages = subscription.settings.config.stages().iter();
            stages.map(move |binding| InUse {
                topic: &route.topic,
                subscription: Some(subscription),
                binding,
            })
        })
    });
    let last = uses
        .filter(|usage| usage.binding.name == *plugin)
        .max_by_key(|usage| Some(usage.subscription?.deployments.last()?.revision));

    last.or_else(|| {
        let mut topics = catalog.topics.values().map(|route| &*route.topic);
        topics.find_map(|topic| {
            let mut stages = topic.settings.config.stages().iter();
            Some(InUse {
                topic,
                subscription: None,
                binding: stages.find(|stage| stage.name == *plugin)?,
            })
        })
    })
}

fn quote(result: &PluginAnswer) -> String {
    let text = serde_json::to_string(result).unwrap_or_default();
    text.chars().take(QUOTE_CHARS_MAX).collect()
}

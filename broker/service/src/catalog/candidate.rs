//! Checks a plugin version before a subscription or topic uses it: its permissions, and that it
//! keeps no state between events.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::deployment::{Candidate, Permissions};
use millrace_model::plugin::World;
use millrace_model::subscription::{Destinations, PluginBinding};
use millrace_model::trial::{PluginAnswer, TrialRequest};
use millrace_model::{Catalog, Event, Name, PluginVersion, Refusal, SubscriptionConfig};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::{CatalogApi, Principal, ServiceError};

/// Number of events in the purity check: the maximum for one plugin call.
const PROBE_EVENTS: u32 = 64;

/// Time limit of the purity check. A slower version is accepted unchecked.
const PROBE_MAX: Duration = Duration::from_secs(5);

/// Maximum characters of a plugin's result to quote in an error.
const ANSWER_CHARS_MAX: usize = 200;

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
    pub async fn sheet(self, principal: Principal, version: &PluginVersion) -> PermissionReport {
        let sheet = self.sheet_in_place(principal, version).await;
        sheet.unwrap_or_else(|| PermissionReport {
            permissions: Permissions::new(&version.description, None),
            present: None,
        })
    }

    /// Returns `None` on any error: the version is already stored, so the request must succeed.
    async fn sheet_in_place(
        self,
        principal: Principal,
        version: &PluginVersion,
    ) -> Option<PermissionReport> {
        let catalog = self.context.fresh().await.ok()?;
        let (topic, subscription, present) = in_use(&catalog, &version.name)?;
        let name = topic.name.as_str();
        let resource = match subscription {
            Some(own) => Resource::Subscription(name, own.name.as_str()),
            None => Resource::Topic(name),
        };
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await
            .ok()?;
        let wanted = Candidate {
            name: version.name.clone(),
            version: version.version.clone(),
            config: None,
        };
        let plugin = wanted.binding(Some(present));
        let to = subscription.map(|own| &own.settings.config.to);
        let permissions = self.compare_permissions((Some(present), to), &plugin);
        Some(PermissionReport {
            permissions: permissions.await.ok()?,
            present: Some(VersionInUse {
                topic: topic.name.clone(),
                subscription: subscription.map(|own| own.name.clone()),
                version: present.version.clone(),
            }),
        })
    }

    /// Returns a plugin version's permissions in a subscription, including those that the current
    /// version lacks.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `plugin_not_found`, `plugin_refused_config`, or
    /// an error from running the plugin.
    pub async fn permissions(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        wanted: Candidate,
    ) -> Result<Permissions, ServiceError> {
        let plugin = Resource::Plugin(wanted.name.as_str());
        self.auth()
            .authorize(principal, Action::Use, plugin)
            .await?;
        let subscription = self.subscription(principal, topic, name).await?;
        let config = &subscription.settings.config;
        let present = config.plugin.as_ref();
        let plugin = wanted.binding(present);
        self.compare_permissions((present, Some(&config.to)), &plugin)
            .await
    }

    /// Returns the permissions of `plugin`, compared with those of `present`. `to` is `None` for an
    /// admission plugin.
    async fn compare_permissions(
        self,
        (present, to): (Option<&PluginBinding>, Option<&Destinations>),
        plugin: &PluginBinding,
    ) -> Result<Permissions, ServiceError> {
        let catalog = self.context.fresh().await?;
        let wanted = self.check_plugin(&catalog, plugin, to).await?;
        let is_other =
            |own: &&PluginBinding| (&own.name, &own.version) != (&plugin.name, &plugin.version);
        let Some(present) = present.filter(is_other) else {
            return Ok(wanted);
        };
        // If the current version fails its own check, skip the comparison.
        let present = self.check_plugin(&catalog, present, to).await;
        Ok(match present {
            Ok(present) => wanted.compared_with(&present),
            Err(_) => wanted,
        })
    }

    /// Returns the plugin's permissions, or fails if it adds any that are not in `accepted`.
    pub(crate) async fn check_consent(
        self,
        config: &SubscriptionConfig,
        plugin: &PluginBinding,
        accepted: &[String],
    ) -> Result<Permissions, ServiceError> {
        let present = (config.plugin.as_ref(), Some(&config.to));
        let permissions = self.compare_permissions(present, plugin).await?;
        let mut added = permissions.added.clone();
        added.retain(|one| !accepted.contains(one));
        if added.is_empty() {
            return Ok(permissions);
        }
        let (name, version, added) = (&plugin.name, &plugin.version, added.join(", "));
        let detail =
            format!("{name}@{version} has permissions that the current version lacks: {added}");
        Err(ServiceError::problem("/accept", "consent_needed", detail))
    }

    /// Checks the purity of the plugins in `config` that the subscription does not already use.
    pub(crate) async fn check_new_plugins(
        self,
        principal: Principal,
        topic: &str,
        present: Option<&Subscription>,
        config: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let own = present.map(|it| it.settings.config.plugins());
        let own: Vec<_> = own.into_iter().flatten().map(|(_, own)| own).collect();
        let wanted = config.plugins().map(|(_, binding)| binding);
        let new: Vec<_> = wanted.filter(|binding| !own.contains(binding)).collect();
        for binding in new {
            self.check_purity(principal, topic, Some(&config.to), binding)
                .await?;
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
        let catalog = self.context.fresh().await?;
        let kept = Resource::Topic(topic);
        let topic = &lookup::topic(&catalog, topic)?.topic;
        let found = self.messaging().newest_events(topic, PROBE_EVENTS).await?;
        let Some((first, _)) = found.items.first() else {
            return Ok(());
        };
        let (name, version) = (&plugin.name, &plugin.version);
        let missing = || Refusal::PluginNotFound(format!("{name}@{version}"));
        let own = catalog.plugin(name, version).ok_or_else(missing)?;
        if own.description.world == World::Stateful {
            return Ok(());
        }
        let accepted_at = first.accepted_at;
        let events = found.items.into_iter();
        let events: Vec<_> = events
            .filter_map(|(_, text)| Event::from_json(text).ok())
            .collect();
        let ids: Vec<_> = events.iter().map(|event| event.id.clone()).collect();
        let request = TrialRequest {
            version: Arc::clone(own),
            config: plugin.config.clone(),
            destinations: to.map(Destinations::names).unwrap_or_default(),
            events,
            accepted_at,
            memory: None,
            old_state: Vec::new(),
        };
        let tried = tokio::time::timeout(PROBE_MAX, self.context.router().trial(request)).await;
        let Ok(tried) = tried else { return Ok(()) };
        for (tried, id) in tried?.iter().zip(ids) {
            // Skip failures: they have already been confirmed on a fresh instance.
            let fails = |answer: &PluginAnswer| matches!(answer, PluginAnswer::Reject(_));
            if let Some(alone) = tried.alone.as_ref().filter(|alone| !fails(alone))
                && !fails(&tried.answer)
            {
                let (answer, alone) = (text(&tried.answer), text(alone));
                // Results can contain event data, so quoting them requires permission to peek.
                let first = match self.auth().authorize(principal, Action::Peek, kept).await {
                    Ok(()) => format!("{answer} for event {id} in a batch, but {alone}"),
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

/// Where versions of a plugin run: for a subscription, or for the topic itself.
type InUse<'t> = (&'t Topic, Option<&'t Subscription>, &'t PluginBinding);

/// Finds where a plugin is used: the subscription with the latest deployment among those that use
/// it, or else the first topic that uses it for admission.
fn in_use<'t>(catalog: &'t Catalog, plugin: &Name) -> Option<InUse<'t>> {
    let routes = catalog.topics.values();
    let all = routes.flat_map(|route| {
        let own = route.subscriptions.values();
        own.filter_map(move |one| {
            let present = one.settings.config.plugin.as_ref()?;
            Some((&*route.topic, Some(&**one), present))
        })
    });
    let own = all.filter(|(.., present)| present.name == *plugin);
    let last = own.max_by_key(|(_, one, _)| Some(one.as_ref()?.deployments.last()?.revision));
    last.or_else(|| {
        let mut topics = catalog.topics.values().map(|route| &*route.topic);
        topics.find_map(|topic| {
            let admission = topic.settings.config.admission.as_ref()?;
            (admission.plugin.name == *plugin).then_some((topic, None, &admission.plugin))
        })
    })
}

fn text(answer: &PluginAnswer) -> String {
    let text = serde_json::to_string(answer).unwrap_or_default();
    text.chars().take(ANSWER_CHARS_MAX).collect()
}

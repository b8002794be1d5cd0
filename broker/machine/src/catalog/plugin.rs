//! Adds and deletes plugin versions.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::{Fault, Name, Outcome, PluginVersion, Refusal, limit};

use super::{CatalogEdit, ChangeResult};
use crate::storage::keys;

impl CatalogEdit<'_> {
    /// Adds a plugin version. Versions are immutable, so a repeated put must have the same digest.
    /// `last_part` is the part of the component that was not uploaded before.
    pub(super) fn put_plugin(
        &mut self,
        mut version: PluginVersion,
        last_part: &[u8],
    ) -> Result<ChangeResult, Fault> {
        let key = (version.name.clone(), version.version.clone());
        let label = format!("{}@{}", version.name, version.version);
        if let Some(existing) = self.catalog.plugins.get(&key) {
            if existing.digest != version.digest {
                let reason = format!(
                    "plugin {label:?} already exists with different content: use a new version"
                );
                return Ok(Err(Refusal::AlreadyExists(reason)));
            }
            let version = existing.clone();
            return Ok(Ok(Outcome::Plugin {
                version,
                created: false,
            }));
        }

        let count = self.catalog.plugins.len();
        if let Err(refusal) = super::check_limit("plugin versions", count, limit::CATALOG_ITEMS_MAX)
        {
            return Ok(Err(refusal));
        }

        // Newer uploads may have evicted the earlier parts. The caller must then start again.
        if !self.complete_upload(&version.digest, version.bytes, last_part)? {
            return Ok(Err(Refusal::StalePlan(self.state.revision)));
        }

        self.start_revision();
        version.uploaded_at = self.at();
        let version = Arc::new(version);
        let row_key = keys::plugin(version.name.as_str(), &version.version);
        self.tables.insert(&row_key, row::encode_json(&*version));

        let catalog = Arc::make_mut(self.catalog);
        catalog.plugins.insert(key, version.clone());
        catalog
            .sizes
            .change(&version.name, |size| size.plugins += 1);
        Ok(Ok(Outcome::Plugin {
            version,
            created: true,
        }))
    }

    pub(super) fn delete_plugin(
        &mut self,
        name: &Name,
        version: String,
    ) -> Result<ChangeResult, Fault> {
        let label = format!("{name}@{version}");
        let key = (name.clone(), version);
        let Some(plugin) = self.catalog.plugins.get(&key).cloned() else {
            return Ok(Err(Refusal::PluginNotFound(label)));
        };
        let is_this_plugin =
            |stage: &PluginBinding| stage.name == plugin.name && stage.version == plugin.version;
        if self.catalog.uses.has_plugin(&key)
            && let Some(user) = self.describe_stage_user(is_this_plugin)
        {
            let reason = format!("plugin {label:?} is used by {user}");
            return Ok(Err(Refusal::InUse(reason)));
        }
        self.start_revision();
        self.tables
            .remove(&keys::plugin(name.as_str(), &plugin.version));
        let catalog = Arc::make_mut(self.catalog);
        catalog.plugins.remove(&key);
        catalog.sizes.change(name, |size| size.plugins -= 1);
        self.remove_unused_component(&plugin.digest)?;
        Ok(Ok(Outcome::Deleted))
    }

    /// Names a topic or subscription that has a matching stage, for an error message.
    pub(super) fn describe_stage_user(
        &self,
        is_match: impl Fn(&PluginBinding) -> bool + Copy,
    ) -> Option<String> {
        let mut topics = self.catalog.topics.values().map(|route| &route.topic);
        if let Some(topic) = topics.find(|topic| topic.plugins_in_use().any(is_match)) {
            return Some(format!("topic {:?}", topic.name));
        }

        for (topic, route) in &self.catalog.topics {
            let mut subscriptions = route.subscriptions.values();
            if let Some(user) = subscriptions.find(|user| user.plugins_in_use().any(is_match)) {
                let is_current = user.settings.config.all_plugins().any(is_match);
                return Some(super::topic::describe_user(topic, user, is_current));
            }
        }
        None
    }
}

//! Compares source and target, and decides which resources to create.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::item::{self, Gap, Inventory, List, Place, PluginId};
use crate::catalog::queue::feed;
use crate::client::lookups::LookupVersion;
use crate::config::{self, PlannedRequest, Resources};
use crate::input::trial::{self, Trial};
use crate::resource::has;

/// The changes to one account of the target.
pub(super) struct Plan {
    /// The plugin versions to upload.
    pub(super) plugins: Vec<PluginId>,
    /// The versions of lookups that the target lacks.
    pub(super) lookups: Vec<LookupVersion>,
    /// The resources to create. Nothing is changed or deleted.
    pub(super) changes: Vec<PlannedRequest>,
    pub(super) conflicts: Vec<Conflict>,
    /// Settings that are not copied.
    pub(super) gaps: Vec<Gap>,
    /// The queues that push in both brokers.
    pushing: BTreeSet<String>,
    /// The target's links that the source lacks, or has for another topic or queue. Each is named
    /// `link.NAME`, like the buffer queue or subscription that it owns.
    foreign_links: BTreeSet<String>,
}

/// A resource that both brokers have, with different settings.
pub(super) struct Conflict {
    kind: String,
    name: String,
    /// The settings that differ.
    pub(super) difference: String,
}

impl Conflict {
    pub(super) fn resource(&self, prefix: &str) -> String {
        item::resource(&self.kind, prefix, &self.name)
    }
}

impl Plan {
    pub(super) fn new(source: &Inventory, target: &Inventory) -> Self {
        let mut plan = Self {
            plugins: Vec::new(),
            lookups: Vec::new(),
            changes: Vec::new(),
            conflicts: Vec::new(),
            gaps: Vec::new(),
            pushing: &pushing_queues(source) & &pushing_queues(target),
            foreign_links: foreign_links(source, target),
        };

        for (key, digest) in &source.plugins {
            match target.plugins.get(key) {
                None => plan.plugins.push(key.clone()),
                Some(current) if current == digest => {}
                Some(_) => plan.conflicts.push(Conflict {
                    kind: "plugins".to_owned(),
                    name: format!("{}@{}", key.name, key.version),
                    difference: "component".to_owned(),
                }),
            }
        }
        plan.compare_lookups(source, target);

        let mut missing = Resources::new();
        for (kind, configs) in &source.configs {
            for (name, config) in configs {
                let mut config = config.clone();
                let gaps = adapt(kind, name, &mut config);
                if let Some(current) = target
                    .configs
                    .get(kind)
                    .and_then(|of_kind| of_kind.get(name))
                {
                    plan.compare(kind, name, &config, current);
                } else {
                    plan.gaps.extend(gaps);
                    let missing_configs = missing.entry(kind.clone()).or_default();
                    missing_configs.insert(name.clone(), config);
                }
            }
        }
        plan.changes = config::changes(&Resources::new(), &missing, false);
        plan
    }

    /// Finds the versions of lookups that the target lacks, or has with other rows.
    fn compare_lookups(&mut self, source: &Inventory, target: &Inventory) {
        for (name, lookup) in &source.lookups {
            let in_target = target.lookups.get(name);
            // The oldest is copied first, so that both brokers agree on the newest.
            for stored in lookup.versions.iter().rev() {
                match in_target.and_then(|lookup| lookup.version(&stored.version)) {
                    None => self.lookups.push(stored.clone()),
                    Some(current) if current.digest == stored.digest => {}
                    Some(_) => self.conflicts.push(Conflict {
                        kind: "lookups".to_owned(),
                        name: format!("{name}@{}", stored.version),
                        difference: "rows".to_owned(),
                    }),
                }
            }
        }
    }

    /// Notes a conflict unless the target has the source's settings. It may have more, such as a
    /// limit, but not another kind of queue.
    fn compare(&mut self, kind: &str, name: &str, wanted: &Value, current: &Value) {
        let mut current = current.clone();
        adapt(kind, name, &mut current);
        let differs =
            |(field, value): &(&String, &Value)| !has(&current, &json!({ *field: value }));
        let fields = wanted.as_object().into_iter().flatten().filter(differs);
        let mut fields: BTreeSet<_> = fields.map(|(field, _)| field.as_str()).collect();
        if wanted["kind"] != current["kind"] {
            fields.insert("kind");
        }
        if kind == "alarms" {
            // Releases word the notes of built-in alarms differently.
            fields.remove("note");
        }
        if !fields.is_empty() {
            self.conflicts.push(Conflict {
                kind: kind.to_owned(),
                name: name.to_owned(),
                difference: Vec::from_iter(fields).join(", "),
            });
        }
    }

    /// Returns whether `name` is the buffer or subscription of a different link in the target.
    pub(super) fn is_of_foreign_link(&self, name: &str) -> bool {
        self.foreign_links.contains(name)
    }

    /// Returns whether both brokers would push a copied message of this list.
    pub(super) fn pushes_twice(&self, list: &List) -> bool {
        matches!(&list.place, Place::Queue(name) if self.pushing.contains(name))
    }
}

fn foreign_links(source: &Inventory, target: &Inventory) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (name, link) in target.configs.get("links").into_iter().flatten() {
        let has_same_ends = |other: &Value| {
            other["direction"] == link["direction"] && other["local"] == link["local"]
        };
        let source_link = source
            .configs
            .get("links")
            .and_then(|links| links.get(name));
        if !source_link.is_some_and(has_same_ends) {
            names.insert(format!("link.{name}"));
        }
    }
    names
}

fn pushing_queues(inventory: &Inventory) -> BTreeSet<String> {
    let queues = inventory.configs.get("queues").into_iter().flatten();
    let pushing = queues.filter(|(_, queue)| queue["push"]["paused"] == false);
    pushing.map(|(name, _)| name.clone()).collect()
}

/// Disables whatever would act in both brokers, and removes references to the source's history.
/// Returns the resulting gaps for the report.
fn adapt(kind: &str, name: &str, config: &mut Value) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let mut gap = |kind, detail: &str| gaps.push(Gap::new(kind, name, detail));

    match kind {
        "queues" if config["push"].is_object() => {
            config["push"]["paused"] = json!(true);
            gap("queues", paused_push(&config["push"]));
        }
        "links" => {
            config["paused"] = json!(true);
            config
                .as_object_mut()
                .and_then(|fields| fields.remove("start"));
            gap(
                "links",
                "it is paused in the target and has no credentials: let it drain in the source, \
                 pause fields there, set them, then resume fields",
            );
        }
        "schedules" if config["enabled"] == true => {
            config["enabled"] = json!(false);
            gap(
                "schedules",
                "it is disabled in the target: enable it when the source has stopped",
            );
        }
        "notifiers" if config["webhook"].is_object() => {
            gap("notifiers", "the secrets of its webhook, if it has any");
        }
        "notifiers" if config["slack"].is_object() => {
            gap(
                "notifiers",
                "its Slack URL: create the notifier in the target",
            );
        }
        "topics" => {
            if config["webhook"].is_object() {
                gap("topics", "the secret of its webhook: set it in the target");
            }
            if end_trial(config) {
                gap("topics", "its admission canary or shadow: deploy it again");
            }
        }
        "subscriptions" => {
            config
                .as_object_mut()
                .and_then(|fields| fields.remove("start"));
            if end_trial(config) {
                gap("subscriptions", "its canary or shadow: deploy it again");
            }
            if config["notification"]["unsubscribe_url"].is_string() {
                gap(
                    "subscriptions",
                    "the URLs in its SNS notifications point to the source: subscribe again",
                );
            }
        }
        _ => {}
    }
    gaps
}

fn paused_push(push: &Value) -> &'static str {
    if feed::is_relay(push) {
        return "push is paused in the target: stop the push in the source, then resume it with \
                `millrace queue resume`";
    }
    "push is paused in the target and has no secrets or headers: stop the push in the source, set \
     them, then resume it with `millrace queue resume`"
}

/// Leaves only the version in force. Returns whether another version was on trial beside it.
fn end_trial(config: &mut Value) -> bool {
    let open_trial = Trial::from_config(config);
    let is_switched = open_trial == Some(Trial::GuardedSwitch);
    trial::end(config, is_switched);
    open_trial.is_some() && !is_switched
}

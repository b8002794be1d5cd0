//! Chooses the version of each `jq:` that names none, before the file is compared.
//!
//! An expression gets the version with which its resource runs it or has run it, and otherwise the
//! cluster's newest. The rest of the plan sees real versions only.
//!
//! Those versions must not look like an edit or drift. So the record of the last apply is matched
//! with both sides, whatever versions they have: with the broker by [`rebase`], and with the file
//! by [`BrokerState::as_last_applied`].

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::{Value, json};

use super::state::BrokerState;
use crate::client::response::{Page, decode};
use crate::client::{Client, Endpoint, jq_version, shipped};
use crate::config::difference::JQ_DEFAULT;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::{Key, in_account};
use crate::config::project::changes::history;
use crate::config::project::file::Project;
use crate::config::project::item::StoredResource;
use crate::config::project::pins;
use crate::config::project::record::{LastApplied, digest};
use crate::input::stages::{self, JQ, shorthand};

/// The number of a project's newest changes that are searched for a subscription that it removed.
const CHANGES_SEARCHED_MAX: u32 = 20;

impl BrokerState {
    /// Returns the project with a version in each stage.
    pub(super) async fn choose_jq_versions(
        &self,
        client: &mut Client,
        project: &Project,
    ) -> Result<Project> {
        let mut project = project.clone();
        let mut absent = BTreeMap::<Option<String>, BTreeSet<Key>>::new();
        for (key, resource) in &mut project.resources {
            if let Some(stored) = self.resources.get(key) {
                choose_from_stored(client, key, stored, &mut resource.body).await?;
            } else if has_default(&resource.body) && self.newest_change(key.account.as_ref()) > 0 {
                let keys = absent.entry(key.account.clone()).or_default();
                keys.insert(key.clone());
            }
        }

        for (account, keys) in absent {
            choose_from_changes(client, &mut project, account.as_ref(), keys).await?;
        }
        choose_newest(client, &mut project).await;
        Ok(project)
    }

    /// Keeps an upgrade of jq that was made by hand from counting as drift.
    pub(super) fn accept_other_jq_versions(&mut self, project: &Project) {
        for (key, resource) in &project.resources {
            if let Some(stored) = self.resources.get_mut(key)
                && let Some(record) = &mut stored.record
                && has_default(&resource.body)
            {
                rebase(record, &stored.fields, &resource.body);
                self.unversioned.insert(key.clone(), resource.body.clone());
            }
        }
    }

    /// Gives the file's rule the versions of the last apply, if nothing else in it has changed.
    pub(super) fn as_last_applied(&self, key: &Key, mut wanted: Fields) -> Fields {
        let record = self
            .resources
            .get(key)
            .and_then(|stored| stored.record.as_ref());
        let (Some(record), Some(body)) = (record, self.unversioned.get(key)) else {
            return wanted;
        };

        let field = stage_field(&wanted);
        let applied = record.fields.get(field);
        let mut variants = variants(wanted.get(field), body).into_iter();
        if let Some(same) = variants.find(|variant| Some(&digest(variant)) == applied) {
            wanted.set(field, Some(&same));
        }
        wanted
    }
}

fn has_default(body: &Value) -> bool {
    let mut stages = pins::stages(body).into_iter();
    stages.any(|stage| stage["version"] == JQ_DEFAULT)
}

/// Returns the field that has the stages. A link has a plain list instead of a version.
fn stage_field(fields: &Fields) -> &'static str {
    match fields.version() {
        Some(_) => VERSION,
        None => "plugins",
    }
}

/// Returns that field's value in force, and then its value on trial.
fn stored_versions(fields: &Fields) -> Vec<Value> {
    let mut versions = vec![fields.get(stage_field(fields)).clone()];
    versions.extend(fields.trial_version());
    versions
}

/// Returns the stages of a version, or of a link's list.
fn stages_of(version: &Value) -> &[Value] {
    match version {
        Value::Array(stages) => stages,
        version => stages::listed_in(version),
    }
}

/// Gives each default stage the version of the same expression in `version`, if that has it.
fn choose_from(body: &mut Value, version: &Value) {
    let known_stages = stages_of(version);
    for (index, stage) in pins::stages_mut(body).into_iter().enumerate() {
        if stage["version"] != JQ_DEFAULT {
            continue;
        }

        let has_lookups = stages::pins::has_any(stage);
        let mut candidates = known_stages.get(index).into_iter().chain(known_stages);
        let same = candidates.find(|known| {
            known["config"] == stage["config"]
                && jq_version::is_interchangeable(known)
                && !(has_lookups && jq_version::lacks_lookups(known))
        });
        if let Some(same) = same {
            stage["version"] = same["version"].clone();
        }
    }
}

/// Chooses from the resource's present versions, and then from its earlier ones.
async fn choose_from_stored(
    client: &mut Client,
    key: &Key,
    stored: &StoredResource,
    body: &mut Value,
) -> Result<()> {
    if !has_default(body) {
        return Ok(());
    }
    for version in stored_versions(&stored.fields) {
        choose_from(body, &version);
    }
    let Some(owner) = key.deployable().filter(|_| has_default(body)) else {
        return Ok(());
    };

    let fetch = async |client: &mut Client| shorthand::history(client, owner.path()).await;
    for version in in_account(client, key.account.as_ref(), fetch).await? {
        choose_from(body, &version);
    }
    Ok(())
}

/// Chooses for absent resources from the recent changes that have removed or tried them.
async fn choose_from_changes(
    client: &mut Client,
    project: &mut Project,
    account: Option<&String>,
    keys: BTreeSet<Key>,
) -> Result<()> {
    let endpoint = Endpoint::of(["v1", "changes"])
        .query("project", project.recorded_name())
        .query("limit", Some(CHANGES_SEARCHED_MAX));
    let list = async |client: &mut Client| client.get(endpoint).await;
    let page: Page<Value> = decode(&in_account(client, account, list).await?)?;

    for (key, entries) in history::read(client, account, &page.items, keys).await? {
        let Some(resource) = project.resources.get_mut(&key) else {
            continue;
        };
        for entry in entries {
            choose_from(&mut resource.body, &entry.old);
            choose_from(&mut resource.body, &entry.new);
        }
    }
    Ok(())
}

/// Gives the remaining stages the newest version. An account can have replaced a shipped one.
async fn choose_newest(client: &mut Client, project: &mut Project) {
    let mut newest_by_account = BTreeMap::new();
    for (key, resource) in &mut project.resources {
        let mut stages = pins::stages_mut(&mut resource.body);
        stages.retain(|stage| stage["version"] == JQ_DEFAULT);
        for stage in stages {
            if !newest_by_account.contains_key(&key.account) {
                let ask = async |client: &mut Client| shipped::default_version(client, JQ).await;
                let newest = in_account(client, key.account.as_ref(), ask).await;
                newest_by_account.insert(key.account.clone(), newest);
            }

            let newest = &newest_by_account[&key.account];
            let has_lookups = stages::pins::has_any(stage);
            let version = jq_version::for_expression(newest, &stage["config"], has_lookups);
            stage["version"] = version.into();
        }
    }
}

/// Updates the digests of a record that describe the stored stages with other versions of jq.
fn rebase(record: &mut LastApplied, fields: &Fields, body: &Value) {
    let field = stage_field(fields);
    let stored = stored_versions(fields);
    let stored_digests = Vec::from_iter(stored.iter().map(digest));
    let applied = record.fields.get(field);
    if applied.is_none_or(|applied| stored_digests.contains(applied)) {
        return;
    }

    let equivalent = BTreeSet::from_iter(variants(&stored[0], body).iter().map(digest));
    let applied = record.fields.get_mut(field);
    for recorded in applied.into_iter().chain(&mut record.previous) {
        if equivalent.contains(recorded) && *recorded != stored_digests[0] {
            recorded.clone_from(&stored_digests[0]);
            record.is_rebased = true;
        }
    }
}

/// Returns `version` with each combination of interchangeable versions of jq. A stage whose
/// expression has a named version in the file stays as it is.
fn variants(version: &Value, body: &Value) -> Vec<Value> {
    let mut named = pins::stages(body);
    named.retain(|stage| stage["version"] != JQ_DEFAULT);
    let list = if version.is_array() { "" } else { "/plugins" };

    let mut variants = vec![version.clone()];
    for (index, stage) in stages_of(version).iter().enumerate() {
        let is_named = named.iter().any(|named| named["config"] == stage["config"]);
        if is_named || !jq_version::is_interchangeable(stage) {
            continue;
        }

        let pointer = format!("{list}/{index}/version");
        for mut variant in std::mem::take(&mut variants) {
            for other in jq_version::interchangeable() {
                if let Some(number) = variant.pointer_mut(&pointer) {
                    *number = json!(other);
                }
                variants.push(variant.clone());
            }
        }
    }
    variants
}

//! Finds the changes that make a broker match an exported document.
//!
//! The planner of project files cannot do this. It builds each request from the result of a dry
//! run, whereas a document is sent as it is written, with its secrets and open trials, also to a
//! broker that cannot check it. A document also has no owner: it overwrites and prunes the
//! resources of any project.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::Document;
use crate::catalog::subscription::{BECOMES_STRICT, becomes_strict};
use crate::client::Client;
use crate::config::change::{ChangeDetails, PlannedRequest, SECRETS_CHANGE, Verb};
use crate::config::difference;
use crate::config::dry_run::{self, Checked, DryRun, Rights, Rollbacks};
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::config::listing::{self, PAUSABLE, Resources, SUBSCRIPTIONS, TOPICS, kinds};
use crate::config::pause::{self, KeptPause};
use crate::config::prepared::Prepared;
use crate::config::rounds::Refusals;
use crate::input::stages;
use crate::resource::{KEPT_IF_OMITTED, ReadOnly, has};
use crate::{failure, output};

/// The settings of each resource in the broker.
type CurrentSettings = BTreeMap<Key, Value>;

/// Lists the changes that may be needed, and drops those that a dry run shows to have no effect.
pub(in crate::config) async fn prepare(
    client: &mut Client,
    document: &Document,
    prunes: bool,
) -> Result<Prepared> {
    let read_only = ReadOnly::fetch(client).await;
    let (candidates, current) = find_candidates(client, document, &read_only, prunes).await?;
    let kept_pauses = kept_pauses(client, document, &current);

    let dry_run = dry_run::run(client, &Rollbacks::new(), &candidates, Rights::Write).await?;
    let (changes, refused) = match dry_run {
        DryRun::Checked(checked) => {
            let (changes, refused) = keep_effective(candidates, checked, &current, &read_only);
            (changes, Ok(refused))
        }
        DryRun::Unchecked(why) => (candidates, Err(why)),
    };
    Ok(Prepared {
        changes,
        refused,
        kept_pauses,
    })
}

/// Compares each section of a document with its account. Other accounts are left alone.
async fn find_candidates(
    client: &mut Client,
    document: &Document,
    read_only: &ReadOnly,
    prunes: bool,
) -> Result<(Vec<PlannedRequest>, CurrentSettings)> {
    let mut sections = vec![(
        None,
        listing::read_own_account(client).await?,
        &document.own,
    )];
    for (account, wanted) in &document.accounts {
        let current = match listing::read_account(client, account).await {
            Err(error) if failure::has_code(&error, "account_not_found") => Resources::new(),
            result => result.with_context(|| format!("account {account}"))?,
        };
        sections.push((Some(account.as_str()), current, wanted));
    }

    let mut candidates = Vec::new();
    let mut current_settings = CurrentSettings::new();
    for (account, current, wanted) in sections {
        let current = listing::settings(current, read_only);
        for mut change in changes(&current, wanted, prunes) {
            change.account = account.map(str::to_owned);
            candidates.push(change);
        }
        for (kind, configs) in current {
            for (name, config) in configs {
                current_settings.insert(Key::new(account, &kind, &name), config);
            }
        }
    }

    // A subscription may depend on a queue and its policy in another account.
    candidates.sort_by_cached_key(rank);
    Ok((candidates, current_settings))
}

/// Returns the sort key of a change: writes in the order of [`kinds`], and after all of them the
/// deletions in reverse order.
fn rank(change: &PlannedRequest) -> usize {
    let kind_rank = change.key().rank();
    match change.verb {
        Verb::Delete => 2 * kinds().len() - kind_rank,
        _ => kind_rank,
    }
}

/// Returns the changes from `current` to `wanted` in the order of [`kinds`], followed by the
/// deletions in reverse order.
pub(crate) fn changes(current: &Resources, wanted: &Resources, prune: bool) -> Vec<PlannedRequest> {
    let mut changes = Vec::new();
    let mut deletions = Vec::new();
    let empty = BTreeMap::new();

    for kind in kinds() {
        let existing = current.get(kind).unwrap_or(&empty);
        let declared = wanted.get(kind).unwrap_or(&empty);
        for (name, config) in declared {
            let key = Key::new(None, kind, name);
            if let Some(verb) = needed_write(&key, config, existing.get(name)) {
                changes.push(PlannedRequest::new(&key, verb));
            }
        }

        if prune {
            for name in existing.keys().filter(|name| !declared.contains_key(*name)) {
                deletions.push(PlannedRequest::new(
                    &Key::new(None, kind, name),
                    Verb::Delete,
                ));
            }
        }
    }

    changes.extend(deletions.into_iter().rev());
    changes
}

/// Returns the write that a declared resource may need, or `None` if the broker matches it.
fn needed_write(key: &Key, declared: &Value, current: Option<&Value>) -> Option<Verb> {
    let Some(current) = current else {
        return Some(Verb::Create(declared.clone()));
    };

    let kind = key.kind.as_str();
    let config = with_pause(kind, declared, current);
    let normalized = match kind {
        SUBSCRIPTIONS | TOPICS => &stages::normalized(&config),
        _ => &config,
    };

    if !has(current, normalized) {
        if becomes_strict(&current["filter"], &config["filter"]) {
            let name = output::one_line(&key.name);
            failure::note(&format!(
                "{kind} {name}: {BECOMES_STRICT}; set its absence to keep that"
            ));
        }
        Some(Verb::Change(config))
    } else if names_all(normalized, current) {
        None
    } else {
        Some(Verb::Confirm(config))
    }
}

/// Keeps the pause of a resource, unless the file names `paused`. A restart with `--apply` must not
/// resume what an operator has paused during an incident.
fn with_pause(kind: &str, wanted: &Value, current: &Value) -> Value {
    let mut wanted = wanted.clone();
    let is_paused = current["paused"] == true || current["push"]["paused"] == true;

    // A queue keeps its pause when the file adds or removes `push`.
    let pointer = if wanted["push"].is_object() {
        "/push"
    } else {
        ""
    };
    if is_paused
        && PAUSABLE.contains(&kind)
        && wanted.get("paused").is_none()
        && let Some(fields) = wanted.pointer_mut(pointer).and_then(Value::as_object_mut)
    {
        fields.entry("paused").or_insert(true.into());
    }
    wanted
}

/// Returns whether the file names every setting that writing it would reset, at any depth.
fn names_all(wanted: &Value, current: &Value) -> bool {
    if let (Value::Array(wanted), Value::Array(current)) = (wanted, current) {
        let mut pairs = wanted.iter().zip(current);
        return pairs.all(|(wanted, current)| names_all(wanted, current));
    }

    let mut fields = current.as_object().into_iter().flatten();
    fields.all(|(name, current_value)| match wanted.get(name) {
        Some(wanted_value) => names_all(wanted_value, current_value),
        // A `PUT` keeps these settings, and `with_pause` has already copied an active pause.
        None => name == "paused" || KEPT_IF_OMITTED.contains(&name.as_str()),
    })
}

/// Drops the candidates that had no effect in the dry run, and describes what the others change.
/// Returns these, and the refusals among them.
fn keep_effective(
    candidates: Vec<PlannedRequest>,
    Checked { accepted, refused }: Checked,
    current: &CurrentSettings,
    read_only: &ReadOnly,
) -> (Vec<PlannedRequest>, Refusals) {
    let mut results =
        BTreeMap::from_iter(accepted.into_iter().map(|result| (result.index, result)));
    let mut changes = Vec::new();
    let mut new_indexes = BTreeMap::new();

    for (index, mut change) in candidates.into_iter().enumerate() {
        let result = results.remove(&index);
        if result.as_ref().is_some_and(|result| !result.changed) {
            continue;
        }

        if let Verb::Confirm(config) = &change.verb {
            change.verb = Verb::Change(config.clone());
        }
        let key = change.key();
        if let Some(result) = result
            && result.after.is_object()
            && let Some(before) = current.get(&key)
        {
            let after = listing::settings_of(&key.kind, &result.after, read_only);
            change.details = Some(describe(&key, before, &after));
        }
        new_indexes.insert(index, changes.len());
        changes.push(change);
    }

    // Dropping a candidate shifts the later ones, so the refusals need new indexes.
    let refused = refused
        .into_iter()
        .map(|(index, error)| (new_indexes[&index], error));
    (changes, refused.collect())
}

/// Lists the fields that a change writes, and the trial or pause that it starts or ends.
fn describe(key: &Key, before: &Value, after: &Value) -> ChangeDetails {
    let before = Fields::from_config(&key.kind, before);
    let after = Fields::from_config(&key.kind, after);
    let differences = difference::between(&key.kind, &before, &after);

    let mut notes = after.ending_notes(&before);
    if after.trial != before.trial
        && let Some(name) = after.trial_name()
    {
        notes.push(format!("the file's trial runs: {name}"));
    }
    if differences.is_empty() && notes.is_empty() {
        notes.push(SECRETS_CHANGE.to_owned());
    }

    ChangeDetails {
        differences,
        notes,
        has_new_version: before.get(VERSION) != after.get(VERSION),
    }
}

/// Lists the paused resources that a document has without `paused`.
fn kept_pauses(client: &Client, document: &Document, current: &CurrentSettings) -> Vec<KeptPause> {
    let mut pauses = Vec::new();
    for (key, config) in current {
        let section = match &key.account {
            Some(account) => document.accounts.get(account),
            None => Some(&document.own),
        };
        let wanted = section.and_then(|resources| resources.get(key.kind.as_str())?.get(&key.name));
        if wanted.is_some_and(|wanted| !pause::is_named_in(wanted))
            && Fields::from_config(&key.kind, config).is_paused()
        {
            pauses.push(KeptPause::new(client, key.clone()));
        }
    }
    pauses
}

//! Computes the changes of `config apply` and `serve --apply`. The file overrides the broker, and
//! versions switch at once.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use millrace_trust::text;
use serde_json::Value;

use super::change::{self, ChangeDetails, Verb};
use super::document::Document;
use super::dry_run::{self, Checked, DryRun, Rights};
use super::fields::{Fields, VERSION};
use super::key::{Key, in_account};
use super::pause::{self, KeptPause};
use super::prepared::Prepared;
use super::project::{self, Project};
use super::{Mode, difference, listing};
use crate::client::Client;
use crate::failure::Usage;
use crate::input::stages::timers;
use crate::resource::ReadOnly;

/// An exported document or a project file.
#[derive(Debug)]
pub(super) enum Source {
    Document(Document),
    Project(Project),
}

impl Source {
    /// Reads a file with its secrets, or standard input for `-`.
    pub(super) fn read(file: &Path, environment: Option<&str>) -> Result<Self> {
        let is_yaml = file
            .extension()
            .is_some_and(|ending| ending == "yaml" || ending == "yml");
        let text = if is_yaml {
            text::read_at_most(file, project::FILE_BYTES_MAX)?
        } else if file == "-" {
            text::read_stdin()?
        } else {
            text::read(file)?
        };
        let is_project = match serde_json::from_str::<Value>(&text) {
            Ok(json) => json.get("project").is_some(),
            Err(_) => is_yaml || text.lines().any(|it| it.starts_with("project:")),
        };
        if is_project {
            let mut project = Project::parse(file, &text, environment)?;
            Project::warn([&project]);
            project.read_secrets()?;
            return Ok(Self::Project(project));
        }
        let to_usage_error = |why| Usage::new(format!("{}: {why}", file.display()));
        if environment.is_some() {
            return Err(to_usage_error("only a project file has environments".to_owned()).into());
        }
        Ok(Self::Document(
            Document::parse(&text).map_err(to_usage_error)?,
        ))
    }
}

pub(super) async fn prepare(client: &mut Client, source: &Source, mode: Mode) -> Result<Prepared> {
    let mut prepared = match source {
        Source::Document(document) => prepare_document(client, document, mode.prunes).await?,
        Source::Project(project) => project::overwrite(client, project, mode).await?,
    };
    if !mode.is_dry_run {
        return Ok(prepared);
    }
    // Only a dry run needs this note on timers, because a real run warns after each change.
    for change in &mut prepared.changes {
        if let Some(subscription) = change.subscription_with_cursor()
            && let Some(details) = change.details.as_mut().filter(|it| it.has_new_version)
        {
            let describe =
                async |client: &mut Client| timers::before_change(client, &subscription).await;
            let note = in_account(client, change.account.as_ref(), describe).await;
            details.notes.extend(note);
        }
    }
    Ok(prepared)
}

/// Lists the changes that may be needed, and drops those that a dry run shows to have no effect.
async fn prepare_document(
    client: &mut Client,
    document: &Document,
    prunes: bool,
) -> Result<Prepared> {
    let read_only = ReadOnly::fetch(client).await;
    let (candidates, current) = change::plan(client, document, &read_only, prunes).await?;
    let kept_pauses = kept_pauses(client, document, &current);
    let Checked { accepted, refused } =
        match dry_run::run(client, &candidates, Rights::Write).await? {
            DryRun::Checked(checked) => checked,
            DryRun::Unchecked(why) => {
                return Ok(Prepared {
                    changes: candidates,
                    refused: Err(why),
                    kept_pauses,
                });
            }
        };
    let mut accepted = BTreeMap::from_iter(accepted.into_iter().map(|it| (it.index, it)));
    // Dropping a candidate shifts the later ones, so the refusals need new indexes.
    let (mut changes, mut new_indexes) = (Vec::new(), BTreeMap::new());
    for (index, mut change) in candidates.into_iter().enumerate() {
        let result = accepted.remove(&index);
        if result.as_ref().is_some_and(|it| !it.changed) {
            continue;
        }
        if let Verb::Confirm(config) = &change.verb {
            change.verb = Verb::Change(config.clone());
        }
        let key = change.key();
        if let Some(result) = result.filter(|it| it.after.is_object())
            && let Some(before) = current.get(&key)
        {
            let after = listing::settings_of(&key.kind, &result.after, &read_only);
            change.details = Some(describe(&key, before, &after));
        }
        new_indexes.insert(index, changes.len());
        changes.push(change);
    }
    let refused = refused
        .into_iter()
        .map(|(index, error)| (new_indexes[&index], error));
    Ok(Prepared {
        refused: Ok(refused.collect()),
        changes,
        kept_pauses,
    })
}

/// Lists the paused resources that a document has without `paused`.
fn kept_pauses(
    client: &Client,
    document: &Document,
    current: &BTreeMap<Key, Value>,
) -> Vec<KeptPause> {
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

fn describe(key: &Key, before: &Value, after: &Value) -> ChangeDetails {
    let [before, after] = [before, after].map(|it| Fields::from_config(&key.kind, it));
    let mut notes = after.ending_notes(&before);
    if after.trial != before.trial
        && let Some(name) = after.trial_name()
    {
        notes.push(format!("the file's trial runs: {name}"));
    }
    let differences = difference::between(&key.kind, &before, &after);
    if differences.is_empty() && notes.is_empty() {
        notes.push(change::SECRETS_CHANGE.to_owned());
    }
    ChangeDetails {
        differences,
        notes,
        has_new_version: before.get(VERSION) != after.get(VERSION),
    }
}

//! The changes of `config apply` and `serve --apply`: the file wins, and versions switch at once.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use millrace_trust::text;
use serde_json::Value;

use super::change::{self, Change, Listed, Verb};
use super::document::Document;
use super::dry_run::{self, Checked, DryRun, Rights};
use super::fields::{Fields, VERSION};
use super::key::{Key, in_account};
use super::project::{self, Project};
use super::rounds::Refusals;
use super::{difference, listing};
use crate::client::Client;
use crate::failure::Usage;
use crate::input::stages::timers;
use crate::resource::ReadOnly;

/// A file of either format.
#[derive(Debug)]
pub(super) enum Source {
    Document(Document),
    Project(Project),
}

impl Source {
    /// Reads a file with its secrets, or standard input for `-`.
    pub(super) fn read(file: &Path, environment: Option<&str>) -> Result<Self> {
        let text = if file == "-" {
            text::read_stdin()?
        } else {
            text::read(file)?
        };
        let is_yaml = file
            .extension()
            .is_some_and(|it| it == "yaml" || it == "yml");
        let is_project = match serde_json::from_str::<Value>(&text) {
            Ok(json) => json.get("project").is_some(),
            Err(_) => is_yaml || text.lines().any(|it| it.starts_with("project:")),
        };
        if is_project {
            let mut project = Project::parse(file, &text, environment)?;
            project.read_secrets()?;
            return Ok(Self::Project(project));
        }
        let wrong = |why| Usage::new(format!("{}: {why}", file.display()));
        if environment.is_some() {
            return Err(wrong("only a project file has environments".to_owned()).into());
        }
        Ok(Self::Document(Document::parse(&text).map_err(wrong)?))
    }
}

/// How a file is applied.
#[derive(Clone, Copy, Default)]
pub(super) struct Mode {
    pub(super) prunes: bool,
    pub(super) is_dry_run: bool,
}

/// The changes that a file makes.
pub(super) struct Prepared {
    pub(super) changes: Vec<Change>,
    /// Those that the broker would refuse, or why it cannot tell.
    pub(super) refused: Result<Refusals>,
}

pub(super) async fn prepare(client: &mut Client, source: &Source, mode: Mode) -> Result<Prepared> {
    let mut prepared = match source {
        Source::Document(document) => of_document(client, document, mode.prunes).await?,
        Source::Project(project) => {
            let (changes, refused) =
                project::overwrite(client, project, mode.prunes, mode.is_dry_run).await?;
            Prepared {
                changes,
                refused: Ok(refused),
            }
        }
    };
    // The real run warns of the timers that it has left behind.
    for change in prepared.changes.iter_mut().filter(|_| mode.is_dry_run) {
        let on = change.subscription_with_cursor();
        if let Some((on, listed)) = on
            .zip(change.listed.as_mut())
            .filter(|it| it.1.has_new_version)
        {
            let count = async |client: &mut Client| timers::before_change(client, &on).await;
            listed
                .notes
                .extend(in_account(client, change.account.as_ref(), count).await);
        }
    }
    Ok(prepared)
}

/// Lists what may differ, and lets a dry run sort out what does.
async fn of_document(client: &mut Client, document: &Document, prunes: bool) -> Result<Prepared> {
    let read_only = ReadOnly::fetch(client).await;
    let (candidates, present) = change::plan(client, document, &read_only, prunes).await?;
    let Checked { accepted, refused } =
        match dry_run::run(client, &candidates, Rights::Write).await? {
            DryRun::Checked(checked) => checked,
            DryRun::Unchecked(why) => {
                return Ok(Prepared {
                    changes: candidates,
                    refused: Err(why),
                });
            }
        };
    let mut accepted = BTreeMap::from_iter(accepted.into_iter().map(|it| (it.at, it)));
    let (mut changes, mut places) = (Vec::new(), BTreeMap::new());
    for (at, mut change) in candidates.into_iter().enumerate() {
        let result = accepted.remove(&at);
        if result.as_ref().is_some_and(|it| !it.changed) {
            continue;
        }
        if let Verb::Confirm(config) = &change.verb {
            change.verb = Verb::Change(config.clone());
        }
        let key = change.key();
        if let Some((result, before)) = result
            .filter(|it| it.after.is_object())
            .zip(present.get(&key))
        {
            let after = listing::settings_of(&key.kind, &result.after, &read_only);
            change.listed = Some(describe(&key, before, &after));
        }
        places.insert(at, changes.len());
        changes.push(change);
    }
    let refused = refused.into_iter().map(|(at, error)| (places[&at], error));
    Ok(Prepared {
        refused: Ok(refused.collect()),
        changes,
    })
}

fn describe(key: &Key, before: &Value, after: &Value) -> Listed {
    let [before, after] = [before, after].map(|it| Fields::of(&key.kind, it));
    let mut notes = after.ended(&before);
    if after.trial != before.trial {
        notes.extend(
            after
                .trial_name()
                .map(|it| format!("the file's trial runs: {it}")),
        );
    }
    let differences = difference::between(&key.kind, &before, &after);
    if differences.is_empty() && notes.is_empty() {
        notes.push(change::SECRETS_CHANGE.to_owned());
    }
    Listed {
        differences,
        notes,
        has_new_version: before.get(VERSION) != after.get(VERSION),
    }
}

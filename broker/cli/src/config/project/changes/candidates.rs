//! Lists the changes that a `promote`, `rollback` or `redo` without a number can take.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail};
use millrace_trust::text;
use serde_json::Value;

use super::list;
use super::status::ChangeStatus;
use crate::client::Client;
use crate::client::response::decode;
use crate::config::key::in_account;
use crate::config::project::file::{DEFAULT_FILE, Project};
use crate::config::project::unit::ChangeState;
use crate::failure::{self, Usage};

/// A change, and its account if the project file has named that.
pub(super) type Candidate = (Option<String>, ChangeStatus);

/// The changes among which a command chooses.
pub(super) struct Candidates {
    /// The project, unless only edits outside any project have made changes.
    pub(super) project: Option<String>,
    /// The topics and subscriptions in the project file, if that was read.
    pub(super) declared_names: BTreeSet<String>,
    /// The project's changes, oldest first. Unless it was given by name, they include the pushes of
    /// lookups: all of them, or those that concern the project file.
    pub(super) changes: Vec<Candidate>,
    /// All readable changes of each account, as the broker lists them.
    pub(super) listed: Vec<(Option<String>, Vec<Value>)>,
}

impl Candidates {
    pub(super) async fn read(client: &mut Client, given: Option<String>) -> Result<Self> {
        let (project, sections, declared_names) = match (given, text::read(Path::new(DEFAULT_FILE)))
        {
            (None, Ok(file)) => {
                let (project, sections) = Project::name_and_accounts(&file);
                (project, sections, Project::routing_names(&file))
            }
            (given, _) => (given, Vec::new(), BTreeSet::new()),
        };

        let mut changes = Vec::new();
        let mut listed = Vec::new();
        for account in sections.into_iter().map(Some).chain([None]) {
            let read = async |client: &mut Client| list(client, None).await;
            let items = in_account(client, account.as_ref(), read).await?;
            for item in &items {
                let change: ChangeStatus = decode(item)?;
                let is_own_push =
                    change.pushed().is_some() && change.has_member_among(&declared_names);
                if project.is_none() || change.project == project || is_own_push {
                    changes.push((account.clone(), change));
                }
            }
            listed.push((account, items));
        }
        changes.sort_by_cached_key(|(_, change)| (change.opened.at.clone(), change.number));

        Ok(Self {
            project: project.or(only_project(&changes)?),
            declared_names,
            changes,
            listed,
        })
    }

    pub(super) fn latest(&self) -> Result<&Candidate> {
        let Some(latest) = self.changes.last() else {
            bail!(
                "the project has no change: `millrace changes` lists those of all projects. A \
                 canary outside a change ends with `millrace plugin promote` or `millrace plugin \
                 rollback`"
            );
        };
        Ok(latest)
    }

    /// Names the other changes on trial. One apply can make several changes, so a rollback also
    /// names the one before.
    pub(super) fn note_others(&self, taken: &Candidate, is_rollback: bool) {
        let others = self.changes.iter().rev();
        let others = others.filter(|other| !std::ptr::eq(*other, taken));

        for (age, candidate @ (_, other)) in others.enumerate() {
            let is_previous = age == 0 && is_rollback && !other.is_creation();
            let state = match other.state {
                ChangeState::Running => "on trial",
                ChangeState::Promoted if is_previous => "in force",
                _ => continue,
            };
            failure::note(&format!(
                "{} stays {state}: {}, opened {}",
                title(candidate),
                other.member_names(),
                other.opened.at
            ));
        }
    }
}

/// Returns the project that has made all of the changes apart from pushes, or fails.
fn only_project(changes: &[Candidate]) -> Result<Option<String>> {
    let applied = changes.iter().map(|(_, change)| change);
    let applied = applied.filter(|change| change.pushed().is_none());
    let projects = Vec::from_iter(BTreeSet::from_iter(applied.map(|change| &change.project)));

    let makers = match projects[..] {
        [] => return Ok(None),
        [only] => return Ok(only.clone()),
        [None, Some(name)] => format!("project {name} and edits outside it"),
        _ => "several projects".to_owned(),
    };
    let why = format!("{makers} have changes: give the change's number, or --project");
    Err(Usage::new(why).into())
}

/// Names a change, as in "change 3 of account 111111111111".
pub(super) fn title((account, change): &Candidate) -> String {
    match account {
        Some(account) => format!("change {} of account {account}", change.number),
        None => format!("change {}", change.number),
    }
}

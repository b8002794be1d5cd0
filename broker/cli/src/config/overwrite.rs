//! Computes the changes of `config apply` and `serve --apply`. The file overrides the broker, and
//! versions switch at once.

use std::path::Path;

use anyhow::Result;
use millrace_trust::text;
use serde_json::Value;

use super::Mode;
use super::document::{self, Document};
use super::key::in_account;
use super::prepared::Prepared;
use super::project::{self, Project};
use crate::client::Client;
use crate::failure::Usage;
use crate::input::stages::timers;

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
            Err(_) => is_yaml || text.lines().any(|line| line.starts_with("project:")),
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
        Source::Document(file) => document::plan::prepare(client, file, mode.prunes).await?,
        Source::Project(project) => project::overwrite(client, project, mode).await?,
    };
    if !mode.is_dry_run {
        return Ok(prepared);
    }

    // Only a dry run needs this note on timers, because a real run warns after each change.
    for change in &mut prepared.changes {
        if let Some(subscription) = change.subscription_with_cursor()
            && let Some(details) = &mut change.details
            && details.has_new_version
        {
            let describe =
                async |client: &mut Client| timers::before_change(client, &subscription).await;
            let note = in_account(client, change.account.as_ref(), describe).await;
            details.notes.extend(note);
        }
    }
    Ok(prepared)
}

//! `serve --apply`: a configuration file that a node applies when it starts.

use std::collections::BTreeSet;
use std::path::Path;
use std::pin::Pin;

use anyhow::{Result, anyhow};

use super::apply::{self, DryRun, Refusals};
use super::change::{self, Change};
use super::document::Document;
use crate::client::Client;
use crate::failure::{self, Problem};

/// A configuration file that has been read.
#[derive(Debug)]
pub struct StartupConfig(Document);

/// Why a [`StartupConfig`] was not applied.
#[derive(Debug)]
pub enum ApplyError {
    /// The broker is unavailable or overloaded. Another attempt is safe.
    Transient(anyhow::Error),
    /// The broker refuses the file.
    Refused(anyhow::Error),
}

impl From<anyhow::Error> for ApplyError {
    fn from(error: anyhow::Error) -> Self {
        if is_transient(&error) {
            Self::Transient(error)
        } else {
            Self::Refused(error)
        }
    }
}

impl StartupConfig {
    /// Reads a file in the format of `config export`.
    ///
    /// # Errors
    /// When it cannot be read, or is malformed.
    pub fn read(file: &Path) -> Result<Self> {
        Document::read(file).map(Self)
    }

    /// Applies the file without deleting anything, and describes each change that it made. A dry
    /// run comes first, so a file that is refused changes nothing.
    ///
    /// # Errors
    /// [`ApplyError`].
    pub fn apply<'a>(
        &'a self,
        client: &'a mut Client,
    ) -> Pin<Box<dyn Future<Output = Result<Vec<String>, ApplyError>> + 'a>> {
        Box::pin(async move {
            let mut changes = change::plan(client, &self.0, false).await?;
            if let DryRun::Checked { effective, refused } = apply::dry_run(client, &changes).await?
            {
                check(&changes, refused)?;
                // In a cluster, even confirming a user or policy takes seconds.
                let effective = BTreeSet::from_iter(effective);
                let numbered = changes.into_iter().enumerate();
                let kept = numbered.filter(|(at, _)| effective.contains(at));
                changes = kept.map(|(_, change)| change).collect();
            }
            let refused = apply::attempt(client, &changes, &|| ()).await?;
            check(&changes, refused)?;
            Ok(changes.iter().map(Change::to_string).collect())
        })
    }
}

/// Joins all refusals into one error. A transient one goes first: it may have caused the others.
fn check(changes: &[Change], refused: Refusals) -> Result<(), ApplyError> {
    let mut lines = Vec::new();
    for (at, error) in refused {
        let error = changes[at].failed(error);
        if is_transient(&error) {
            return Err(ApplyError::Transient(error));
        }
        lines.push(format!("{error:#}"));
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(ApplyError::Refused(anyhow!(lines.join("\n"))))
}

fn is_transient(error: &anyhow::Error) -> bool {
    // Missing shared secrets have status 503, but only a restart with another setting helps.
    error.is::<Problem>() && failure::may_pass(error) && !failure::is(error, "secrets_missing")
}

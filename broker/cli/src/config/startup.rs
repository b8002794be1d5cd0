//! `serve --apply`: a configuration file that a node applies when it starts.

use std::path::Path;
use std::pin::Pin;

use anyhow::{Result, anyhow};

use super::change::PlannedRequest;
use super::overwrite::{self, Source};
use super::prepared::Prepared;
use super::rounds::Refusals;
use super::{Mode, apply};
use crate::client::Client;
use crate::failure::{self, Problem};

/// A configuration file that has been read.
#[derive(Debug)]
pub struct StartupConfig(Source);

/// What a [`StartupConfig`] has done, as lines for the log.
#[derive(Debug)]
pub struct AppliedConfig {
    /// The changes that it made.
    pub changes: Vec<String>,
    /// The pauses that it kept, each with the command that ends it.
    pub kept_pauses: Vec<String>,
}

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
    /// Reads a project file in an environment, or a file in the format of `config export`.
    ///
    /// # Errors
    /// When it cannot be read, or is malformed.
    pub fn read(file: &Path, environment: Option<&str>) -> Result<Self> {
        Source::read(file, environment).map(Self)
    }

    /// Applies the file without deleting anything, and describes each change that it made. A dry
    /// run comes first, so a file that is refused changes nothing but its stored components.
    ///
    /// # Errors
    /// [`ApplyError`].
    pub fn apply<'a>(
        &'a self,
        client: &'a mut Client,
    ) -> Pin<Box<dyn Future<Output = Result<AppliedConfig, ApplyError>> + 'a>> {
        Box::pin(async move {
            let Prepared {
                changes,
                refused,
                kept_pauses,
            } = overwrite::prepare(client, &self.0, Mode::default()).await?;
            check(&changes, refused.unwrap_or_default())?;
            let refused = apply::attempt(client, &changes, &|| ()).await?;
            check(&changes, refused)?;
            Ok(AppliedConfig {
                changes: changes.iter().filter_map(describe).collect(),
                kept_pauses: kept_pauses.iter().map(ToString::to_string).collect(),
            })
        })
    }
}

/// Describes a change for the log, with its fields and any trial or pause that it has ended.
fn describe(change: &PlannedRequest) -> Option<String> {
    let details = change.details.as_ref()?;
    let fields = details
        .differences
        .iter()
        .map(|difference| difference.field.as_str());
    let parts = Vec::from_iter(fields.chain(details.notes.iter().map(String::as_str)));
    Some(if parts.is_empty() {
        change.to_string()
    } else {
        format!("{change} ({})", parts.join("; "))
    })
}

/// Joins all refusals into one error. A transient refusal is returned alone, because it may have
/// caused the others.
fn check(changes: &[PlannedRequest], refused: Refusals) -> Result<(), ApplyError> {
    let mut lines = Vec::new();
    for (index, error) in refused {
        let error = changes[index].failed(error);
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
    error.is::<Problem>()
        && failure::is_transient(error)
        && !failure::has_code(error, "secrets_missing")
}

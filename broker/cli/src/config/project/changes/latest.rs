//! Chooses the change of a `promote` or `rollback` that has no number.

use anyhow::Result;

use super::candidates::{Candidates, title};
use super::newer_edits::{self, Purpose};
use crate::client::Client;
use crate::config::project::unit::ChangeState;
use crate::failure::{self, Usage};

/// Finds the account and number of the change to promote or roll back: the project's latest. A
/// promotion prefers one on trial.
pub(super) async fn to_end(
    client: &mut Client,
    project: Option<String>,
    goal: ChangeState,
) -> Result<(Option<String>, u64)> {
    let candidates = Candidates::read(client, project).await?;
    let is_rollback = goal == ChangeState::RolledBack;
    let mut changes = candidates.changes.iter();
    let trial = changes.rfind(|(_, change)| change.state == ChangeState::Running);
    let taken @ (account, change) = match trial {
        Some(trial) if !is_rollback => trial,
        _ => candidates.latest()?,
    };

    if is_rollback {
        newer_edits::check(client, &candidates, taken, Purpose::Rollback).await?;
    }
    if is_rollback && change.state != goal && change.is_creation() {
        let why = format!(
            "the latest change of routing, {}, created {}. Without their topics, publishes get \
             404: give its number to roll it back. To undo other settings, revert the file",
            title(taken),
            change.member_names()
        );
        return Err(Usage::new(why).into());
    }

    let mut sentence = format!("taking {}", title(taken));
    if let Some((lookup, _)) = change.pushed() {
        sentence += &format!(", the push of lookup {lookup} at {}", change.opened.at);
    }
    if change.state == goal {
        sentence += &format!(", which is already {}", change.phase());
    }
    if change.pushed().is_some()
        && is_rollback
        && let Some(project) = &candidates.project
    {
        sentence += &format!("; `--project {project}` takes the latest apply instead");
    }
    failure::note(&sentence);

    candidates.note_others(taken, is_rollback);
    Ok((account.clone(), change.number))
}

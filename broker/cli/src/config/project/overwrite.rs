//! Applies a project under the rules of `config apply`: the file overrides the broker.

use anyhow::Result;

use super::file::Project;
use super::item::{Action, Item};
use super::plan::{self, Options};
use super::upload;
use crate::client::Client;
use crate::config::Mode;
use crate::config::change::{ChangeDetails, PlannedRequest, Verb};
use crate::config::fields::VERSION;
use crate::config::pause::{self, KeptPause};
use crate::config::prepared::Prepared;
use crate::failure::{self, Problem};

/// Returns the changes that make the broker match the file, and their refusals. Except in a dry
/// run, this also uploads the project's components and lookups.
pub(in crate::config) async fn overwrite(
    client: &mut Client,
    project: &Project,
    mode: Mode,
) -> Result<Prepared> {
    let options = Options {
        is_for_apply: true,
        overwrites_all: true,
        keeps_removed: !mode.prunes,
        ..Options::default()
    };
    let mut plan = plan::make(client, project, &options).await?;

    if !mode.is_dry_run {
        upload::store(client, &plan.stored_secrets).await?;
    }
    // The broker can check a version only once it has its components, so plan again.
    if !mode.is_dry_run && !plan.uploads.is_empty() {
        upload::store(client, &plan.uploads).await?;
        plan = plan::make(client, project, &options).await?;
    }

    for upload in &plan.uploads {
        failure::note(&format!("the {} would be uploaded", upload.describe()));
    }
    plan.notes.iter().for_each(|note| failure::note(note));

    let mut changes = Vec::new();
    let mut refused = Vec::new();
    for item in &plan.items {
        if let Some(blocker) = item.blockers.first() {
            let mut problem = Problem::local(&blocker.code, blocker.located_detail());
            problem.status = blocker.status;
            refused.push((changes.len(), problem.into()));
            changes.push(PlannedRequest::new(
                &item.key,
                Verb::Refused(item.action.word()),
            ));
        } else {
            changes.extend(to_change(item));
        }
    }

    let paused = plan.items.iter().filter(|item| keeps_pause(project, item));
    let kept_pauses = paused.map(|item| KeptPause::new(client, item.key.clone()));
    Ok(Prepared {
        changes,
        refused: Ok(refused),
        kept_pauses: kept_pauses.collect(),
    })
}

/// Returns whether a resource stays paused although the file does not say so.
fn keeps_pause(project: &Project, item: &Item) -> bool {
    let resource = project.resources.get(&item.key);
    item.result.is_paused() && resource.is_some_and(|resource| !pause::is_named_in(&resource.body))
}

/// Returns the request of an item, or `None` if it needs no write.
fn to_change(item: &Item) -> Option<PlannedRequest> {
    if item.action == Action::Delete {
        return Some(PlannedRequest::new(&item.key, Verb::Delete));
    }
    let write = item.put.as_ref()?;
    let mut change = item.put_change(write).recording(write.record.header());
    change.details = match item.action {
        Action::Keep => None,
        Action::Change => Some(ChangeDetails {
            differences: item.differences.clone(),
            notes: item.notes.clone(),
            has_new_version: item.merge.writes(VERSION),
        }),
        _ => Some(ChangeDetails::default()),
    };
    Some(change)
}

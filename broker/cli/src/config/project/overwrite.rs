//! A project under the rules of `config apply`.

use anyhow::Result;

use super::apply::upload;
use super::file::Project;
use super::item::{Action, Item};
use super::plan::{self, Options};
use crate::client::Client;
use crate::config::change::{Change, Listed, Verb};
use crate::config::fields::VERSION;
use crate::config::rounds::Refusals;
use crate::failure::{self, Problem};

/// The changes that make the broker match the file, and those of them that are refused. Unless it
/// is a dry run, this uploads the project's components.
pub(in crate::config) async fn overwrite(
    client: &mut Client,
    project: &Project,
    prunes: bool,
    is_dry_run: bool,
) -> Result<(Vec<Change>, Refusals)> {
    let options = Options {
        is_for_apply: true,
        overwrites_all: true,
        keeps_removed: !prunes,
        ..Options::default()
    };
    let mut plan = plan::make(client, project, &options).await?;
    if !is_dry_run && !plan.uploads.is_empty() {
        upload(client, &plan.uploads).await?;
        plan = plan::make(client, project, &options).await?;
    }
    for (_, component) in &plan.uploads {
        failure::note(&format!(
            "the plugin {}@{} would be uploaded",
            component.name, component.version
        ));
    }
    let (mut changes, mut refused) = (Vec::new(), Vec::new());
    for item in &plan.items {
        if let Some(blocker) = item.blockers.first() {
            let at = blocker
                .at
                .as_ref()
                .map(|it| format!("{it}: "))
                .unwrap_or_default();
            let mut problem = Problem::found(&blocker.code, format!("{at}{}", blocker.detail));
            problem.status = blocker.status;
            refused.push((changes.len(), problem.into()));
            changes.push(Change::new(&item.key, Verb::Refused(item.action.word())));
        } else {
            changes.extend(change(item));
        }
    }
    Ok((changes, refused))
}

fn change(item: &Item) -> Option<Change> {
    if item.action == Action::Delete {
        return Some(Change::new(&item.key, Verb::Delete));
    }
    let mut change = item
        .put_change()?
        .recording(item.put.as_ref()?.record.header());
    change.listed = match item.action {
        Action::Keep => None,
        Action::Change => Some(Listed {
            differences: item.differences.clone(),
            notes: item.notes.clone(),
            has_new_version: item.merge.writes(VERSION),
        }),
        _ => Some(Listed::default()),
    };
    Some(change)
}

//! Checks whether the rollback of one deployment would undo only a part of a promoted change.

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::client::{Client, Endpoint};
use crate::failure;
use crate::input::values::Subscription;

/// Refuses to restore plugins that another member on their path relies on, since that can end a
/// redaction. Any other part of a change gets a note.
pub(super) async fn check_rollback(
    client: &mut Client,
    target: &Subscription,
    deployment: Endpoint,
) -> Result<()> {
    // The rollback itself reports a missing resource or right.
    let deployment = client.get(deployment).await.unwrap_or_default();
    let Some(change) = promoting_change(client, &deployment).await else {
        return Ok(());
    };

    let sibling_prefix = format!("{}/", target.topic);
    let own_name = if target.is_admission() {
        target.topic.clone()
    } else {
        format!("{sibling_prefix}{}", target.name)
    };
    let members = change["members"].as_array().into_iter().flatten();
    let (own, others): (Vec<_>, Vec<_>) = members.partition(|member| member["name"] == *own_name);
    if others.is_empty() || own.iter().all(|member| member["effect"] != "changed") {
        return Ok(());
    }

    let mut other_names = others.iter().filter_map(|member| member["name"].as_str());
    let shares_path =
        target.is_admission() || other_names.any(|name| !name.starts_with(&sibling_prefix));
    let changes_plugins = deployment["from"] != deployment["to"]
        || deployment["from_plugins"] != deployment["plugins"];

    let number = change["number"].to_string();
    let advice = format!(
        "this version is one part of change {number}, and its other members may rely on it: `{}` \
         undoes all of them",
        client.hints.command("rollback", &[&number])
    );
    ensure!(
        !(shares_path && changes_plugins),
        "{advice}. To restore only this one, use `--use-version {}` (mixed)",
        deployment["previous_version"]
    );
    failure::note(&advice);
    Ok(())
}

/// Finds the promoted change that made a deployment. One command makes both, so their times are
/// equal. Returns `None` also if the broker has no changes, or the caller may not read this one.
async fn promoting_change(client: &mut Client, deployment: &Value) -> Option<Value> {
    let at = deployment["at"].as_str()?;
    let page = client.get(Endpoint::of(["v1", "changes"])).await.ok()?;
    let listed = page["items"].as_array()?.iter().find(|change| {
        change["state"] == "promoted"
            && (change["opened"]["at"] == at || change["ended"]["at"] == at)
    })?;

    // The list shows only a few members of each change.
    let number = listed["number"].to_string();
    client
        .get(Endpoint::of(["v1", "changes", &number]))
        .await
        .ok()
}

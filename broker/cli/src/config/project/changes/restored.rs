//! Says which versions of lookups a rollback has restored, since the rows go back with the routing.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::client::Client;
use crate::config::key::{Key, in_account};
use crate::config::project::pins::{self, LOOKUPS};
use crate::config::project::{in_force, unit};
use crate::failure;

/// Returns a line for each restored version, and warns of users that keep another one.
pub(super) async fn lines(
    client: &mut Client,
    account: Option<&String>,
    number: u64,
) -> Result<Vec<String>> {
    let endpoint = unit::endpoint(number).query("rules", Some(true));
    let get = async |client: &mut Client| client.get(endpoint).await;
    let change = in_account(client, account, get).await?;

    let mut restored = BTreeSet::new();
    let mut undone = BTreeSet::new();
    for member in change["members"].as_array().into_iter().flatten() {
        let old_pins = BTreeSet::from_iter(pins::of(&member["old"]));
        let new_pins = BTreeSet::from_iter(pins::of(&member["new"]));
        restored.extend(&old_pins - &new_pins);
        undone.extend(&new_pins - &old_pins);
    }

    let mut lines = Vec::new();
    for (name, version) in &restored {
        let replaced = undone
            .iter()
            .find(|pin| pin.0 == *name && pin.1 != *version);
        if let Some((_, replaced)) = replaced {
            lines.push(format!(
                "lookup {name} goes back too: from version {replaced} to {version}"
            ));
        }
    }

    for name in BTreeSet::from_iter(restored.iter().map(|(name, _)| name)) {
        let lookup = Key::new(account.map(String::as_str), LOOKUPS, name);
        match in_force::check(client, &lookup).await {
            Ok(None) => {}
            Ok(Some(sentence)) => failure::warn(&format!(
                "{sentence}. `millrace lookup push --deploy` moves all pins to one"
            )),
            Err(error) => failure::warn(&format!(
                "the other users of {lookup} were not checked: {error}"
            )),
        }
    }
    Ok(lines)
}

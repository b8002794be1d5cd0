//! Reads what the kept changes have done to the versions of topics and subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use super::status::Transition;
use crate::client::Client;
use crate::client::response::decode;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::{Key, in_account};
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::pins;
use crate::config::project::unit::{self, ChangeState};
use crate::failure;

/// The reason with which an apply ends its project's trial.
pub(in crate::config::project) const REPLACED: &str = "replaced by a newer file";

/// A change, with the rules of its members if the request has asked for them.
#[derive(Deserialize)]
pub(super) struct RecordedChange {
    number: u64,
    state: ChangeState,
    #[serde(default)]
    interrupted: bool,
    pub(super) ended: Option<Transition>,
    member_count: usize,
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    kind: String,
    name: String,
    fields: Vec<String>,
    old: Option<Value>,
    new: Option<Value>,
}

/// What one change has done to one resource.
pub(in crate::config::project) struct Entry {
    pub(in crate::config::project) number: u64,
    pub(in crate::config::project) state: ChangeState,
    /// Whether its trial was ended to make way for something else, and not for a fault.
    pub(in crate::config::project) is_interrupted: bool,
    /// Whether only the pins of this resource differ between the sides.
    pub(in crate::config::project) moves_only_pins: bool,
    /// Whether that holds for all members.
    pub(in crate::config::project) is_table_change: bool,
    /// The versions on both sides; `null` where the resource is absent.
    pub(in crate::config::project) old: Value,
    pub(in crate::config::project) new: Value,
}

impl RecordedChange {
    /// Returns the members that the response has: in a list, the first ten.
    pub(super) fn keys(&self, account: Option<&String>) -> impl Iterator<Item = Key> {
        self.members.iter().map(move |member| member.key(account))
    }

    fn may_have_one_of(&self, account: Option<&String>, keys: &BTreeSet<Key>) -> bool {
        self.members.len() < self.member_count || self.keys(account).any(|key| keys.contains(&key))
    }

    fn is_interrupted(&self) -> bool {
        let reason = self
            .ended
            .as_ref()
            .and_then(|ended| ended.reason.as_deref());
        self.interrupted || reason == Some(REPLACED)
    }
}

impl Member {
    fn key(&self, account: Option<&String>) -> Key {
        let kind = if self.kind == "topic" {
            TOPICS
        } else {
            SUBSCRIPTIONS
        };
        Key::new(account.map(String::as_str), kind, &self.name)
    }

    /// Returns the version in the rules of one side, in the form that [`Fields`] gives it.
    fn version(&self, rules: Option<&Value>) -> Value {
        let Some(rules) = rules else {
            return Value::Null;
        };
        let version = Fields::from_config(SUBSCRIPTIONS, rules)
            .get(VERSION)
            .clone();
        if self.kind == "topic" {
            return json!({"plugins": version["plugins"]});
        }
        version
    }

    fn moves_only_pins(&self) -> bool {
        let old = self.version(self.old.as_ref());
        let new = self.version(self.new.as_ref());
        self.fields == [VERSION] && pins::is_same_rule(&old, &new)
    }
}

/// Returns the entries of each resource, newest first, back to the last promoted edit of more than
/// its pins. `listed` are the changes of the account to consider, as the broker lists them.
pub(in crate::config::project) async fn read(
    client: &mut Client,
    account: Option<&String>,
    listed: &[Value],
    mut keys: BTreeSet<Key>,
) -> Result<BTreeMap<Key, Vec<Entry>>> {
    let mut histories = BTreeMap::<Key, Vec<Entry>>::new();
    for item in listed {
        let summary: RecordedChange = decode(item)?;
        if keys.is_empty() || !summary.may_have_one_of(account, &keys) {
            continue;
        }

        let endpoint = unit::endpoint(summary.number).query("rules", Some(true));
        let get = async |client: &mut Client| client.get_as::<RecordedChange>(endpoint).await;
        let change = match in_account(client, account, get).await {
            // The broker has dropped it meanwhile.
            Err(error) if failure::has_code(&error, "change_not_found") => continue,
            change => change?,
        };

        let is_table_change = change.members.iter().all(Member::moves_only_pins);
        for member in &change.members {
            let key = member.key(account);
            if !keys.contains(&key) {
                continue;
            }

            let entry = Entry {
                number: change.number,
                state: change.state,
                is_interrupted: change.is_interrupted(),
                moves_only_pins: member.moves_only_pins(),
                is_table_change,
                old: member.version(member.old.as_ref()),
                new: member.version(member.new.as_ref()),
            };
            if entry.state == ChangeState::Promoted && !entry.moves_only_pins {
                keys.remove(&key);
            }
            histories.entry(key).or_default().push(entry);
        }
    }
    Ok(histories)
}

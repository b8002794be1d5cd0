//! Finds the edits of routing that are newer than the change which a bare `rollback` or `redo`
//! takes. If one concerns the project's own routing, the user probably means that one.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::Value;

use super::candidates::{Candidate, Candidates, title};
use super::history::{self, Entry, RecordedChange};
use super::status::ChangeStatus;
use crate::client::response::decode;
use crate::client::response::{Coverage, Pages};
use crate::client::{Client, Endpoint};
use crate::config::fields::{Fields, VERSION};
use crate::config::key::{Key, in_account};
use crate::config::listing::{self, SUBSCRIPTIONS, TOPICS};
use crate::config::project::pins;
use crate::config::project::record::{LastApplied, digest};
use crate::config::project::unit::{self, ChangeState, Membership, ROUTING_FIELDS};
use crate::failure::{self, Usage};
use crate::output::count;
use crate::resource::ReadOnly;

/// The most edits that are named one by one.
const NAMED_MAX: usize = 5;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Rollback,
    Redo,
    /// A redo with `--from`, `--mistake` or `--fix`, which are meant for edited members.
    DirectedRedo,
}

struct Edit {
    at: String,
    /// What was edited, in words.
    subject: String,
    account: Option<String>,
    /// The number of its change. An edit by hand has none.
    number: Option<u64>,
    /// Its resources; of a change, the first ten.
    keys: Vec<Key>,
    /// Whether it has altered the project's routing from outside the project.
    is_own: bool,
}

/// The search in one account.
struct Search<'s> {
    candidates: &'s Candidates,
    account: Option<&'s String>,
    /// The account's changes.
    listed: &'s [Value],
    /// The time after which an edit is newer.
    since: &'s str,
    purpose: Purpose,
}

/// Fails if the project's own routing has a newer edit, and otherwise names the newer edits.
pub(super) async fn check(
    client: &mut Client,
    candidates: &Candidates,
    taken: &Candidate,
    purpose: Purpose,
) -> Result<()> {
    let (account, change) = taken;
    let get = async |client: &mut Client| client.get_as(unit::endpoint(change.number)).await;
    let recorded: RecordedChange = in_account(client, account.as_ref(), get).await?;
    let members = BTreeSet::from_iter(recorded.keys(account.as_ref()));

    // Whoever has just rolled a change back means that one with a redo.
    let since = match &recorded.ended {
        Some(ended) if change.state == ChangeState::RolledBack => &ended.at,
        _ => &change.opened.at,
    };
    let mut edits = Vec::new();
    for (account, listed) in &candidates.listed {
        let search = Search {
            candidates,
            account: account.as_ref(),
            listed,
            since,
            purpose,
        };
        edits.extend(search.run(client, &members).await?);
    }
    edits.sort_by(|one, other| other.at.cmp(&one.at));

    let stops = |edit: &&Edit| {
        let is_of_members = edit.keys.iter().all(|key| members.contains(key));
        let is_promoted = change.state == ChangeState::Promoted;
        // The broker itself refuses a promoted change whose member was edited by hand.
        let is_left_to_broker = is_of_members && is_promoted && edit.number.is_none();
        let is_harmless = match purpose {
            // The end of a trial undoes nothing that was in force.
            Purpose::Rollback => !is_promoted,
            Purpose::Redo => false,
            Purpose::DirectedRedo => is_of_members,
        };
        edit.is_own && !is_left_to_broker && !is_harmless
    };
    if let Some(edit) = edits.iter().find(stops) {
        return Err(Usage::new(refusal(client, edit, taken, purpose)).into());
    }

    for edit in edits.iter().take(NAMED_MAX) {
        failure::note(&format!(
            "a newer edit stays: {}, {}",
            edit.subject, edit.at
        ));
    }
    if edits.len() > NAMED_MAX {
        let others = count((edits.len() - NAMED_MAX) as u64, "more newer edit");
        failure::note(&format!("and {others}"));
    }
    Ok(())
}

/// Says why the command stops, and what to run for the edit or for the project's change.
fn refusal(client: &Client, edit: &Edit, taken: &Candidate, purpose: Purpose) -> String {
    let command = |words: &str, account: Option<&String>, arguments: &[&str]| {
        let flag = account.map(|account| format!(" --account {account}"));
        let arguments = Vec::from_iter(arguments.iter().map(|word| (*word).to_owned()));
        let words = format!("{words}{}", flag.unwrap_or_default());
        format!("`{}`", client.hints.command_with(&words, &arguments))
    };
    let verb = if purpose == Purpose::Rollback {
        "rollback"
    } else {
        "redo"
    };

    let account = edit.account.as_ref();
    let key = &edit.keys[0];
    let for_edit = match edit.number {
        Some(number) => format!("run {}", command(verb, account, &[&number.to_string()])),
        None if purpose == Purpose::Rollback || key.kind == TOPICS => format!(
            "restore the file's routing with {}",
            command("apply", None, &["--now", "--overwrite", &key.id()])
        ),
        None => format!(
            "fix it if it is wrong, and run {} with the time at which the mistake began",
            command("redo", account, &["--on", &key.name, "--from", "TIME"])
        ),
    };

    let (account, change) = taken;
    format!(
        "nothing was changed, because the project's routing has a newer edit than {}: {}, {}\n  \
         If you mean that edit, {for_edit}.\n  If you mean {0} ({}), run {}.",
        title(taken),
        edit.subject,
        edit.at,
        change.member_names(),
        command(verb, account.as_ref(), &[&change.number.to_string()])
    )
}

impl Search<'_> {
    /// `members` are those of the change that the command takes.
    async fn run(&self, client: &mut Client, members: &BTreeSet<Key>) -> Result<Vec<Edit>> {
        let resources = self.read_routing(client).await.unwrap_or_else(|error| {
            failure::warn(&format!("edits by hand were not checked: {error}"));
            BTreeMap::new()
        });
        let is_own = |key: &Key| {
            let project = resources.get(key).map(|stored| &stored["project"]["name"]);
            let project = project.and_then(Value::as_str);
            self.candidates.declared_names.contains(&key.name)
                || (project.is_some() && project == self.candidates.project.as_deref())
        };

        let mut edits = Vec::new();
        let mut changed = members.clone();
        for item in self.listed {
            let change: ChangeStatus = decode(item)?;
            let recorded: RecordedChange = decode(item)?;
            let keys = Vec::from_iter(recorded.keys(self.account));
            let last_transition = recorded.ended.as_ref().unwrap_or(&change.opened);
            if *last_transition.at > *self.since {
                changed.extend(keys.iter().cloned());
            }
            edits.extend(self.of_change(&change, keys, is_own));
        }

        let mut written = BTreeMap::from_iter(&resources);
        written.retain(|_, stored| updated_at(stored) > self.since);
        let own_keys =
            BTreeSet::from_iter(written.keys().copied().filter(|key| is_own(key)).cloned());
        let read_only = if own_keys.is_empty() {
            None
        } else {
            Some(ReadOnly::fetch(client).await)
        };
        let histories = history::read(client, self.account, self.listed, own_keys).await?;

        for (key, stored) in written {
            let is_edited = match &read_only {
                Some(read_only) if is_own(key) => {
                    let settings = listing::settings_of(&key.kind, stored, read_only);
                    let entries = histories.get(key).map_or(&[][..], Vec::as_slice);
                    is_edited_by_hand(stored, &Fields::from_config(&key.kind, &settings), entries)
                }
                _ => !changed.contains(key),
            };
            edits.extend(is_edited.then(|| Edit {
                at: updated_at(stored).to_owned(),
                subject: format!("{key}, written outside any change"),
                account: self.account.cloned(),
                number: None,
                keys: vec![key.clone()],
                is_own: is_own(key),
            }));
        }
        Ok(edits)
    }

    /// Returns a change as an edit, if it is newer.
    fn of_change(
        &self,
        change: &ChangeStatus,
        keys: Vec<Key>,
        is_own: impl Fn(&Key) -> bool,
    ) -> Option<Edit> {
        // The events of a rolled-back one may still need a redo.
        let is_undone =
            change.state == ChangeState::RolledBack && self.purpose == Purpose::Rollback;
        if *change.opened.at <= *self.since || is_undone {
            return None;
        }

        let account = self.account.map(|account| format!(" of account {account}"));
        Some(Edit {
            at: change.opened.at.clone(),
            subject: format!(
                "change {}{} ({})",
                change.number,
                account.unwrap_or_default(),
                change.member_names()
            ),
            account: self.account.cloned(),
            number: Some(change.number),
            is_own: change.project.is_none()
                && change.pushed().is_none()
                && keys.iter().any(is_own),
            keys,
        })
    }

    /// Reads the account's topics and subscriptions.
    async fn read_routing(&self, client: &mut Client) -> Result<BTreeMap<Key, Value>> {
        let read = async |client: &mut Client| {
            let pages = |kind| Pages::covering(Endpoint::of(["v1", kind]), Coverage::Visible);
            let topics = listing::read_pages(client, &mut pages(TOPICS)).await?;
            let mut all = pages(SUBSCRIPTIONS);
            let subscriptions = listing::subscriptions(client, &mut all, &topics, None).await?;
            anyhow::Ok([(TOPICS, topics), (SUBSCRIPTIONS, subscriptions)])
        };

        let mut resources = BTreeMap::new();
        for (kind, responses) in in_account(client, self.account, read).await? {
            for (name, response) in responses {
                let key = Key::new(self.account.map(String::as_str), kind, &name);
                resources.insert(key, response);
            }
        }
        Ok(resources)
    }
}

fn updated_at(response: &Value) -> &str {
    response["updated_at"].as_str().unwrap_or_default()
}

/// Returns whether a resource has routing that neither its changes nor its project have given it.
/// Its time alone cannot say so, since a pause or a label updates that too.
fn is_edited_by_hand(response: &Value, fields: &Fields, entries: &[Entry]) -> bool {
    let record = LastApplied::from_response(response).unwrap_or_default();
    let is_recorded =
        |field: &str, value: Option<&Value>| value.map(digest).as_ref() == record.fields.get(field);

    let version = fields.get(VERSION);
    let has_left_version = |entry: &Entry| match entry.state {
        ChangeState::Promoted => entry.new == *version,
        ChangeState::Running => entry.old == *version,
        // A rollback can keep newer pins.
        ChangeState::RolledBack => pins::is_same_rule(&entry.old, version),
    };
    let has_known_version = if entries.is_empty() {
        is_recorded(VERSION, Some(version)) || is_recorded(VERSION, Some(&pins::unpinned(version)))
    } else {
        entries.iter().any(has_left_version)
    };

    let is_in_trial = entries
        .first()
        .is_some_and(|entry| entry.state == ChangeState::Running);
    let has_known_trial = fields.trial.is_none() || is_in_trial;

    // The record has the new side of a change that is not in force.
    let unpromoted = Membership::from_response(response).map(|member| member.fields);
    let unpromoted = unpromoted.unwrap_or_default();
    let has_known_settings = ROUTING_FIELDS.iter().all(|field| {
        *field == VERSION
            || unpromoted.iter().any(|name| name == field)
            || is_recorded(field, fields.values.get(*field))
    });

    !(has_known_version && has_known_trial && has_known_settings)
}

//! The differences between a configuration file and a broker.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::document::Document;
use super::listing::{self, PAUSABLE, RESOURCE_POLICIES, SUBSCRIPTIONS, Things, kinds, policy_of};
use crate::client::{Client, Endpoint};
use crate::resource::{KEPT_IF_OMITTED, ReadOnly, has};
use crate::subscription::{BECOMES_STRICT, becomes_strict};
use crate::{failure, output, stages};

/// A difference between the file and the broker.
#[derive(Debug, PartialEq)]
pub(crate) struct Change {
    pub(crate) kind: String,
    pub(crate) name: String,
    /// The account, unless it is the client's own.
    pub(super) account: Option<String>,
    verb: Verb,
}

#[derive(Debug, PartialEq)]
enum Verb {
    Create(Value),
    Change(Value),
    /// The file leaves out settings that the thing has: they may have their defaults already.
    Confirm(Value),
    Delete,
}

impl Change {
    pub(super) fn endpoint(&self) -> Endpoint {
        let mut policies = RESOURCE_POLICIES.iter();
        if let Some((_, of)) = policies.find(|(kind, _)| *kind == self.kind) {
            return policy_of(of, &self.name);
        }
        let parts = self.name.split_once('/');
        match parts.filter(|_| self.kind == SUBSCRIPTIONS) {
            Some((topic, name)) => Endpoint::of(["v1", "topics", topic, SUBSCRIPTIONS, name]),
            None => Endpoint::of(["v1", &self.kind, &self.name]),
        }
    }

    /// Whether the resource would use this plugin version, written `NAME@VERSION`.
    pub(crate) fn uses(&self, plugin: &str) -> bool {
        let mut used = self.config().into_iter().flat_map(stages::used);
        used.any(|it| it == plugin)
    }

    /// The configuration to put; `None` for a deletion.
    pub(super) fn config(&self) -> Option<&Value> {
        match &self.verb {
            Verb::Create(config) | Verb::Change(config) | Verb::Confirm(config) => Some(config),
            Verb::Delete => None,
        }
    }

    pub(super) fn creates(&self) -> bool {
        matches!(self.verb, Verb::Create(_))
    }

    /// The subscription that it changes, if that can have timers.
    pub(super) fn subscription_with_cursor(&self) -> Option<crate::choice::Subscription> {
        let is_it = self.kind == SUBSCRIPTIONS && self.config()?["run"] == "from_events";
        self.name.parse().ok().filter(|_| is_it && !self.creates())
    }

    pub(super) fn failed(&self, error: anyhow::Error) -> anyhow::Error {
        error.context(self.to_string())
    }

    /// The position of the change among those of all accounts, as [`changes`] orders them.
    fn rank(&self) -> usize {
        let kinds = kinds();
        let at = kinds.iter().position(|kind| *kind == self.kind);
        let at = at.unwrap_or_default();
        match self.verb {
            Verb::Delete => 2 * kinds.len() - at,
            _ => at,
        }
    }

    /// What is done, in one word.
    pub(super) fn word(&self) -> &'static str {
        match self.verb {
            Verb::Create(_) => "create",
            Verb::Change(_) => "change",
            Verb::Confirm(_) => "confirm",
            Verb::Delete => "delete",
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        if let Some(account) = &self.account {
            write!(f, " of account {account}")?;
        }
        write!(f, ": {} {}", self.word(), output::one_line(&self.name))
    }
}

/// Compares the broker with a file. Accounts for which the file has no section are left alone.
pub(super) async fn plan(client: &mut Client, file: &Document, prune: bool) -> Result<Vec<Change>> {
    let own = listing::shown_in_own(client).await?;
    let read_only = ReadOnly::fetch(client).await;
    let mut planned = changes(&listing::settings(own, &read_only), &file.own, prune);
    for (account, wanted) in &file.accounts {
        let present = match listing::shown_in(client, account).await {
            Err(error) if failure::is(&error, "account_not_found") => Things::new(),
            shown => shown.with_context(|| format!("account {account}"))?,
        };
        for change in changes(&listing::settings(present, &read_only), wanted, prune) {
            let account = Some(account.clone());
            planned.push(Change { account, ..change });
        }
    }
    // A subscription may depend on a queue and its policy in another account.
    planned.sort_by_cached_key(Change::rank);
    Ok(planned)
}

/// What there is to do, in the order of [`kinds`]; deletions come last, the other way round.
pub(crate) fn changes(present: &Things, wanted: &Things, prune: bool) -> Vec<Change> {
    let (mut changes, mut deletions) = (Vec::new(), Vec::new());
    let none = BTreeMap::new();
    for kind in kinds() {
        let own = present.get(kind).unwrap_or(&none);
        let given = wanted.get(kind).unwrap_or(&none);
        let change = |name: &String, verb| Change {
            kind: kind.to_owned(),
            name: name.clone(),
            account: None,
            verb,
        };
        for (name, config) in given {
            let config = &with_pause(kind, config, own.get(name));
            let stored = [SUBSCRIPTIONS, "topics"]
                .contains(&kind)
                .then(|| stages::normalized(config));
            let stored = stored.as_ref().unwrap_or(config);
            match own.get(name) {
                None => changes.push(change(name, Verb::Create(config.clone()))),
                Some(present) if !has(present, stored) => {
                    if becomes_strict(&present["filter"], &config["filter"]) {
                        let name = output::one_line(name);
                        failure::note(&format!(
                            "{kind} {name}: {BECOMES_STRICT}; set its absence to keep that"
                        ));
                    }
                    changes.push(change(name, Verb::Change(config.clone())));
                }
                Some(present) if names_all(stored, present) => {}
                Some(_) => changes.push(change(name, Verb::Confirm(config.clone()))),
            }
        }
        let gone = own
            .keys()
            .filter(|name| prune && !given.contains_key(*name));
        deletions.extend(gone.map(|name| change(name, Verb::Delete)));
    }
    changes.extend(deletions.into_iter().rev());
    changes
}

/// An operator pauses something in an incident. A restart with `--apply` must not resume it, so
/// only a file that names `paused` changes that.
fn with_pause(kind: &str, wanted: &Value, present: Option<&Value>) -> Value {
    let mut wanted = wanted.clone();
    let is_paused = present.is_some_and(|it| it["paused"] == true || it["push"]["paused"] == true);
    // A queue keeps its pause when the file adds or removes `push`.
    let place = if wanted["push"].is_object() {
        "/push"
    } else {
        ""
    };
    if is_paused
        && PAUSABLE.contains(&kind)
        && wanted.get("paused").is_none()
        && let Some(fields) = wanted.pointer_mut(place).and_then(Value::as_object_mut)
    {
        fields.entry("paused").or_insert(true.into());
    }
    wanted
}

/// Whether the file names every setting that writing it would reset, at any depth.
fn names_all(wanted: &Value, present: &Value) -> bool {
    if let (Value::Array(wanted), Value::Array(present)) = (wanted, present) {
        return wanted
            .iter()
            .zip(present)
            .all(|(it, own)| names_all(it, own));
    }
    let mut fields = present.as_object().into_iter().flatten();
    fields.all(|(name, value)| match wanted.get(name) {
        Some(it) => names_all(it, value),
        // `with_pause` has added a pause that is in force.
        None => name == "paused" || KEPT_IF_OMITTED.contains(&name.as_str()),
    })
}

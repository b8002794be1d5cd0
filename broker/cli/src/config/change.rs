//! Compares a configuration file with a broker, and turns the differences into requests.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use hyper::Method;
use serde_json::{Value, json};

use super::difference::Difference;
use super::document::Document;
use super::key::{Key, in_account};
use super::listing::{self, PAUSABLE, Resources, SUBSCRIPTIONS, kinds};
use crate::catalog::subscription::{BECOMES_STRICT, becomes_strict};
use crate::client::{Client, Endpoint, HttpResponse, Payload};
use crate::input::stages;
use crate::input::values::Subscription;
use crate::resource::{KEPT_IF_OMITTED, ReadOnly, has};
use crate::{failure, output};

/// Describes a change in which no visible field differs.
pub(super) const SECRETS_CHANGE: &str = "its secrets change";

/// How long a request is repeated while its queue or topic moves to another group.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(60);
const MOVE_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A request that removes a difference between the file and the broker.
#[derive(Debug, PartialEq)]
pub(crate) struct Change {
    pub(crate) kind: String,
    pub(crate) name: String,
    /// The account, unless it is the client's own.
    pub(super) account: Option<String>,
    pub(super) verb: Verb,
    /// The header `Millrace-Project`, in which a project records what it has applied.
    record: Option<String>,
    /// `None` for a change that only stores that record, and is not shown to the user.
    pub(super) details: Option<ChangeDetails>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Verb {
    Create(Value),
    Change(Value),
    /// The file omits settings that the resource has. Only a dry run can show whether they already
    /// have their defaults.
    Confirm(Value),
    Deploy(Value),
    Delete,
    DeleteIfEmpty,
    /// A change that the plan has refused, with its verb for messages. It is never sent.
    Refused(&'static str),
}

/// The details that are printed with a change.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ChangeDetails {
    pub(super) differences: Vec<Difference>,
    pub(super) notes: Vec<String>,
    pub(super) has_new_version: bool,
}

/// The precondition of a request.
pub(super) enum Condition {
    Any,
    Absent,
    /// The resource has this entity tag.
    Version(String),
}

struct Request<'a> {
    method: Method,
    endpoint: Endpoint,
    body: Option<&'a Value>,
}

impl Change {
    pub(super) fn new(key: &Key, verb: Verb) -> Self {
        Self {
            kind: key.kind.clone(),
            name: key.name.clone(),
            account: key.account.clone(),
            verb,
            record: None,
            details: Some(ChangeDetails::default()),
        }
    }

    pub(super) fn recording(mut self, record: String) -> Self {
        self.record = Some(record);
        self
    }

    pub(super) fn key(&self) -> Key {
        Key::new(self.account.as_deref(), &self.kind, &self.name)
    }

    fn request(&self) -> Request<'_> {
        let key = self.key();
        let (method, endpoint, body) = match (&self.verb, key.deployable(), self.config()) {
            (Verb::Deploy(body), Some(target), _) => {
                (Method::POST, target.endpoint("deployments"), Some(body))
            }
            (Verb::DeleteIfEmpty, ..) => {
                let endpoint = key.endpoint().query("if_empty", Some(true));
                (Method::DELETE, endpoint, None)
            }
            (_, _, None) => (Method::DELETE, key.endpoint(), None),
            (_, _, config) => (Method::PUT, key.endpoint(), config),
        };
        Request {
            method,
            endpoint,
            body,
        }
    }

    /// Sends the request, and waits out a move of its resource.
    pub(super) async fn send(
        &self,
        client: &mut Client,
        condition: &Condition,
    ) -> Result<HttpResponse> {
        let deadline = Instant::now() + MOVE_WAIT_MAX;
        loop {
            let result = self.send_once(client, condition).await;
            let code = result.as_ref().err().map(failure::code);
            if !matches!(code, Some("queue_moving" | "topic_moving")) || Instant::now() >= deadline
            {
                return result;
            }
            tokio::time::sleep(MOVE_RETRY_INTERVAL).await;
        }
    }

    async fn send_once(&self, client: &mut Client, condition: &Condition) -> Result<HttpResponse> {
        if matches!(self.verb, Verb::Refused(_)) {
            bail!("a refused change cannot be sent");
        }
        let request = self.request();
        let mut headers = Vec::new();
        if request.body.is_some() {
            headers.push(("content-type", "application/json"));
        }
        headers.extend(self.record.as_deref().map(|it| ("millrace-project", it)));
        headers.extend(match condition {
            Condition::Any => None,
            Condition::Absent => Some(("if-none-match", "*")),
            Condition::Version(tag) => Some(("if-match", tag.as_str())),
        });
        let body = request.body.map_or_else(Payload::empty, Payload::json);
        let send = async |client: &mut Client| {
            client
                .send(request.method, request.endpoint, &headers, body)
                .await
        };
        in_account(client, self.account.as_ref(), send).await
    }

    /// Converts the request to an item of a dry run.
    pub(super) fn to_dry_run_item(&self) -> Value {
        let request = self.request();
        let mut item =
            json!({"method": request.method.as_str(), "path": request.endpoint.as_str()});
        if let Some(body) = request.body {
            item["body"] = body.clone();
        }
        if let Some(account) = &self.account {
            item["account"] = json!(account);
        }
        item
    }

    /// Returns whether the resource would use this plugin version, written `NAME@VERSION`.
    pub(crate) fn uses(&self, plugin: &str) -> bool {
        let mut used = self.config().into_iter().flat_map(stages::used);
        used.any(|it| it == plugin)
    }

    /// Returns whether the resource would pin this lookup, written `NAME@VERSION`.
    pub(crate) fn pins(&self, lookup: &str) -> bool {
        let mut pinned = self.config().into_iter().flat_map(stages::pinned);
        pinned.any(|pin| pin == lookup)
    }

    /// Returns the configuration to put; `None` for other requests.
    pub(super) fn config(&self) -> Option<&Value> {
        match &self.verb {
            Verb::Create(config) | Verb::Change(config) | Verb::Confirm(config) => Some(config),
            _ => None,
        }
    }

    pub(super) fn creates(&self) -> bool {
        matches!(self.verb, Verb::Create(_))
    }

    /// Returns the existing subscription that this change updates, if that can have timers.
    pub(super) fn subscription_with_cursor(&self) -> Option<Subscription> {
        let has_cursor = self.kind == SUBSCRIPTIONS && self.config()?["run"] == "from_events";
        if !has_cursor || self.creates() {
            return None;
        }
        self.name.parse().ok()
    }

    /// Adds this change to `error` as its context.
    pub(super) fn failed(&self, error: anyhow::Error) -> anyhow::Error {
        error.context(self.to_string())
    }

    /// Returns the sort key of the change: writes in the order of [`kinds`], and after all of them
    /// the deletions in reverse order.
    fn rank(&self) -> usize {
        let (kinds, rank) = (kinds(), self.key().rank());
        match self.verb {
            Verb::Delete => 2 * kinds.len() - rank,
            _ => rank,
        }
    }

    /// Returns the verb for messages.
    pub(super) fn word(&self) -> &'static str {
        match self.verb {
            Verb::Create(_) => "create",
            Verb::Change(_) => "change",
            Verb::Confirm(_) => "confirm",
            Verb::Deploy(_) => "deploy",
            Verb::Delete | Verb::DeleteIfEmpty => "delete",
            Verb::Refused(word) => word,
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

/// Returns the changes that make the broker match a file, and the broker's current settings.
/// Accounts for which the file has no section are left alone.
pub(super) async fn plan(
    client: &mut Client,
    file: &Document,
    read_only: &ReadOnly,
    prune: bool,
) -> Result<(Vec<Change>, BTreeMap<Key, Value>)> {
    let mut sections = vec![(None, listing::read_own_account(client).await?, &file.own)];
    for (account, wanted) in &file.accounts {
        let current = match listing::read_account(client, account).await {
            Err(error) if failure::has_code(&error, "account_not_found") => Resources::new(),
            result => result.with_context(|| format!("account {account}"))?,
        };
        sections.push((Some(account.as_str()), current, wanted));
    }
    let (mut planned_changes, mut current_settings) = (Vec::new(), BTreeMap::new());
    for (account, current, wanted) in sections {
        let current = listing::settings(current, read_only);
        for mut change in changes(&current, wanted, prune) {
            change.account = account.map(str::to_owned);
            planned_changes.push(change);
        }
        for (kind, configs) in current {
            for (name, config) in configs {
                current_settings.insert(Key::new(account, &kind, &name), config);
            }
        }
    }
    // A subscription may depend on a queue and its policy in another account.
    planned_changes.sort_by_cached_key(Change::rank);
    Ok((planned_changes, current_settings))
}

/// Returns the changes from `current` to `wanted` in the order of [`kinds`], followed by the
/// deletions in reverse order.
pub(crate) fn changes(current: &Resources, wanted: &Resources, prune: bool) -> Vec<Change> {
    let (mut changes, mut deletions) = (Vec::new(), Vec::new());
    let empty = BTreeMap::new();
    for kind in kinds() {
        let existing = current.get(kind).unwrap_or(&empty);
        let declared = wanted.get(kind).unwrap_or(&empty);
        let change = |name: &String, verb| Change::new(&Key::new(None, kind, name), verb);
        for (name, config) in declared {
            let config = &with_pause(kind, config, existing.get(name));
            let normalized = match kind {
                SUBSCRIPTIONS | "topics" => &stages::normalized(config),
                _ => config,
            };
            match existing.get(name) {
                None => changes.push(change(name, Verb::Create(config.clone()))),
                Some(current) if !has(current, normalized) => {
                    if becomes_strict(&current["filter"], &config["filter"]) {
                        let name = output::one_line(name);
                        failure::note(&format!(
                            "{kind} {name}: {BECOMES_STRICT}; set its absence to keep that"
                        ));
                    }
                    changes.push(change(name, Verb::Change(config.clone())));
                }
                Some(current) if names_all(normalized, current) => {}
                Some(_) => changes.push(change(name, Verb::Confirm(config.clone()))),
            }
        }
        if prune {
            let removed = existing.keys().filter(|it| !declared.contains_key(*it));
            deletions.extend(removed.map(|name| change(name, Verb::Delete)));
        }
    }
    changes.extend(deletions.into_iter().rev());
    changes
}

/// Keeps the pause of a resource, unless the file names `paused`. A restart with `--apply` must not
/// resume what an operator has paused during an incident.
fn with_pause(kind: &str, wanted: &Value, current: Option<&Value>) -> Value {
    let mut wanted = wanted.clone();
    let is_paused = current.is_some_and(|it| it["paused"] == true || it["push"]["paused"] == true);
    // A queue keeps its pause when the file adds or removes `push`.
    let pointer = if wanted["push"].is_object() {
        "/push"
    } else {
        ""
    };
    if is_paused
        && PAUSABLE.contains(&kind)
        && wanted.get("paused").is_none()
        && let Some(fields) = wanted.pointer_mut(pointer).and_then(Value::as_object_mut)
    {
        fields.entry("paused").or_insert(true.into());
    }
    wanted
}

/// Returns whether the file names every setting that writing it would reset, at any depth.
fn names_all(wanted: &Value, current: &Value) -> bool {
    if let (Value::Array(wanted), Value::Array(current)) = (wanted, current) {
        let mut pairs = wanted.iter().zip(current);
        return pairs.all(|(wanted, current)| names_all(wanted, current));
    }
    let mut fields = current.as_object().into_iter().flatten();
    fields.all(|(name, value)| match wanted.get(name) {
        Some(it) => names_all(it, value),
        // A `PUT` keeps these settings, and `with_pause` has already copied an active pause.
        None => name == "paused" || KEPT_IF_OMITTED.contains(&name.as_str()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::scripted::{Scripted, reply};

    #[tokio::test]
    async fn a_request_is_repeated_while_its_queue_moves() {
        let moving = reply(503, r#"{"code": "queue_moving"}"#);
        let server = Scripted::start(vec![moving, reply(200, "{}")]).await;
        let mut client = Client::new(&server.url).expect("a URL");

        let deletion = Change::new(&Key::new(None, "queues", "q"), Verb::DeleteIfEmpty);
        deletion
            .send(&mut client, &Condition::Any)
            .await
            .expect("deleted");
        assert_eq!(server.requests().len(), 2);
    }
}

//! `millrace config …`: all topics, queues and the rest as one document.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::client::{Client, Endpoint};
use crate::edit::has;
use crate::failure::{self, Problem, Usage};
use crate::output::{self, Output};
use crate::{ClientArgs, start};

/// The kinds of things in the document, each with its API path, in the order of their dependencies.
const KINDS: [(&str, &str); 11] = [
    ("accounts", "accounts"),
    ("policies", "policies"),
    ("teams", "teams"),
    ("users", "users"),
    ("collaborators", "collaborators"),
    ("queues", "queues"),
    ("topics", "topics"),
    ("schedules", "schedules"),
    ("notifiers", "notifiers"),
    ("alarms", "alarms"),
    ("silences", "silences"),
];

/// Subscriptions are keyed by topic and name, as in `orders/billing`.
const SUBSCRIPTIONS: &str = "subscriptions";

/// The kinds of resource policies, each with the kind of its owners.
const RESOURCE_POLICIES: [(&str, &str); 2] =
    [("queue_policies", "queues"), ("topic_policies", "topics")];

/// The read-only fields that the broker adds to a configuration.
const ADDED: [&str; 10] = [
    "name",
    "version",
    "created_at",
    "updated_at",
    "counters",
    "group",
    "moving",
    "fifo",
    "next_at",
    "has_policy",
];

/// Most things of one answer.
const PAGE: u32 = 1_000;

/// What can be done with the configuration of a running broker.
#[derive(Debug, Subcommand)]
pub enum ConfigVerb {
    /// Print all topics, queues, schedules, alarms, users and policies as JSON
    ///
    /// Plugins, messages, the keys of users and the secrets of web hooks are not part of it.
    Export {
        /// Which broker.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Make everything as a file says
    #[command(after_help = "\
Examples:
  millrace config export > broker.json
  millrace config apply broker.json --dry-run

Things that the file does not name stay as they are, unless --prune is given. Settings
that it leaves out get their defaults: `confirm` marks things that may change by that
alone. Upload plugins first.")]
    Apply {
        /// Which broker.
        #[command(flatten)]
        client: ClientArgs,
        /// The file, as `config export` prints it
        file: PathBuf,
        /// Say what would change, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Delete what the file does not name, queues with their messages
        #[arg(long)]
        prune: bool,
    },
}

/// Configurations by kind and name; subscriptions by topic and name.
pub(crate) type Things = BTreeMap<String, BTreeMap<String, Value>>;

impl ConfigVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// As [`crate::Command::run`].
    pub fn run(self) -> Result<()> {
        start(run(self))
    }
}

async fn run(verb: ConfigVerb) -> Result<()> {
    match verb {
        ConfigVerb::Export { client } => {
            let (mut client, _) = client.open()?;
            output::write_json(&all(&mut client).await?)
        }
        ConfigVerb::Apply {
            client,
            file,
            dry_run,
            prune,
        } => {
            let (mut client, out) = client.open()?;
            let wanted = read(&file)?;
            let present = all(&mut client).await?;
            let changes = changes(&present, &wanted, prune);
            if !dry_run {
                carry_out(&mut client, &changes).await?;
            }
            tell(out, &changes, dry_run)
        }
    }
}

/// Everything that the broker has.
pub(crate) async fn all(client: &mut Client) -> Result<Things> {
    // Only the default account may list accounts.
    let mut is_optional =
        |kind: &'static str, error: &anyhow::Error| kind == "accounts" && is_forbidden(error);
    Ok(settings(shown(client, &mut is_optional).await?))
}

/// Everything that the broker has, with the read-only fields. A kind that cannot be listed is empty
/// if `is_optional` accepts the error.
pub(crate) async fn shown(
    client: &mut Client,
    is_optional: &mut impl FnMut(&'static str, &anyhow::Error) -> bool,
) -> Result<Things> {
    let mut things = Things::new();
    for (kind, path) in KINDS {
        let own = match list(client, &Endpoint::of(["v1", path])).await {
            Err(error) if is_optional(kind, &error) => BTreeMap::new(),
            own => own?,
        };
        things.insert(kind.to_owned(), own);
    }
    // Leave out the built-in policies and alarms (version 0).
    for kind in ["policies", "alarms"] {
        let things = things.entry(kind.to_owned()).or_default();
        things.retain(|_, thing| thing["version"] != 0);
    }
    let mut subscriptions = BTreeMap::new();
    for topic in things["topics"].keys() {
        let endpoint = Endpoint::of(["v1", "topics", topic, SUBSCRIPTIONS]);
        for (name, config) in list(client, &endpoint).await? {
            subscriptions.insert(format!("{topic}/{name}"), config);
        }
    }
    things.insert(SUBSCRIPTIONS.to_owned(), subscriptions);
    for (kind, of) in RESOURCE_POLICIES {
        let mut policies = BTreeMap::new();
        let owners = things[of].iter().filter(|(_, it)| it["has_policy"] == true);
        for (name, _) in owners {
            let policy = client.get(policy_of(of, name)).await?;
            policies.insert(name.clone(), policy);
        }
        things.insert(kind.to_owned(), policies);
    }
    Ok(things)
}

/// The configurations without the read-only fields.
pub(crate) fn settings(mut things: Things) -> Things {
    for config in things.values_mut().flat_map(BTreeMap::values_mut) {
        if let Value::Object(fields) = config {
            fields.retain(|field, value| !is_added(field, value));
        }
    }
    things
}

/// Whether a response has the field although the configuration does not.
fn is_added(field: &str, value: &Value) -> bool {
    match field {
        "content_deduplication" => *value == false,
        "rewind_seconds" => *value == 0,
        _ => ADDED.contains(&field),
    }
}

fn is_forbidden(error: &anyhow::Error) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|problem| problem.code == "forbidden")
}

fn policy_of(things: &str, name: &str) -> Endpoint {
    Endpoint::of(["v1", things, name, "policy"])
}

/// The things of a list by name.
pub(crate) async fn list(
    client: &mut Client,
    endpoint: &Endpoint,
) -> Result<BTreeMap<String, Value>> {
    let mut things = BTreeMap::new();
    let mut after = None;
    loop {
        let endpoint = endpoint.clone().query("limit", Some(PAGE));
        let answer = client.get(endpoint.query("after", after.as_ref())).await?;
        for item in answer["items"].as_array().into_iter().flatten() {
            let name = item["name"].as_str().context("a thing without a name")?;
            things.insert(name.to_owned(), item.clone());
        }
        match answer["next"].as_str() {
            Some(next) => after = Some(next.to_owned()),
            None => return Ok(things),
        }
    }
}

fn read(file: &PathBuf) -> Result<Things> {
    let name = file.display();
    let text = millrace_trust::text::read(file)?;
    let things: Things = serde_json::from_str(&text).map_err(|error| {
        Usage::new(format!(
            "{name} is not what `config export` prints: {error}"
        ))
    })?;
    let kinds = kinds();
    if let Some(kind) = things.keys().find(|kind| !kinds.contains(&kind.as_str())) {
        let kinds = kinds.join(", ");
        let why = format!("{name}: there are no {kind:?}; there are {kinds}");
        return Err(Usage::new(why).into());
    }
    Ok(things)
}

/// All kinds in an order that mostly works: things before those that need them.
fn kinds() -> Vec<&'static str> {
    let [first @ .., last] = KINDS.map(|(kind, _)| kind);
    let mut kinds = Vec::from(first);
    // A subscription may need what the policy of a queue allows.
    kinds.extend(RESOURCE_POLICIES.map(|(kind, _)| kind));
    kinds.extend([SUBSCRIPTIONS, last]);
    kinds
}

/// A difference between the file and the broker.
#[derive(Debug, PartialEq)]
pub(crate) struct Change {
    pub(crate) kind: String,
    pub(crate) name: String,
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
    fn endpoint(&self) -> Endpoint {
        let mut policies = RESOURCE_POLICIES.iter();
        if let Some((_, of)) = policies.find(|(kind, _)| *kind == self.kind) {
            return policy_of(of, &self.name);
        }
        match self.name.split_once('/') {
            Some((topic, name)) => Endpoint::of(["v1", "topics", topic, SUBSCRIPTIONS, name]),
            None => Endpoint::of(["v1", &self.kind, &self.name]),
        }
    }

    fn failed(&self, error: anyhow::Error) -> anyhow::Error {
        error.context(format!("{} {}", self.word(), self.name))
    }

    /// What is done, in one word.
    fn word(&self) -> &'static str {
        match self.verb {
            Verb::Create(_) => "create",
            Verb::Change(_) => "change",
            Verb::Confirm(_) => "confirm",
            Verb::Delete => "delete",
        }
    }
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
            verb,
        };
        for (name, config) in given {
            match own.get(name) {
                None => changes.push(change(name, Verb::Create(config.clone()))),
                Some(present) if !has(present, config) => {
                    changes.push(change(name, Verb::Change(config.clone())));
                }
                Some(present) if names_all(config, present) => {}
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

/// Whether the file names every setting that a thing has, at any depth.
fn names_all(wanted: &Value, present: &Value) -> bool {
    let mut fields = present.as_object().into_iter().flatten();
    fields.all(|(name, value)| wanted.get(name).is_some_and(|it| names_all(it, value)))
}

/// Applies the changes. A change that depends on another one is tried again after the others. A
/// refused change does not stop the rest: its index and its error are returned.
pub(crate) async fn attempt(
    client: &mut Client,
    changes: &[Change],
) -> Result<Vec<(usize, anyhow::Error)>> {
    let mut left: Vec<_> = (0..changes.len()).collect();
    let mut refused = Vec::new();
    while !left.is_empty() {
        let mut later = Vec::new();
        for &at in &left {
            let change = &changes[at];
            let Err(error) = carry_out_one(client, change).await else {
                continue;
            };
            let problem = error.downcast_ref::<Problem>();
            let waits = |code: &str| code.ends_with("_not_found") || code == "in_use";
            match problem.map(|problem| waits(&problem.code)) {
                Some(true) => later.push((at, error)),
                Some(false) => refused.push((at, error)),
                // The broker does not answer.
                None => return Err(change.failed(error)),
            }
        }
        if later.len() == left.len() {
            refused.append(&mut later);
        }
        left = later.into_iter().map(|(at, _)| at).collect();
    }
    Ok(refused)
}

/// Applies the changes, and reports those that were refused.
async fn carry_out(client: &mut Client, changes: &[Change]) -> Result<()> {
    let refused = attempt(client, changes).await?.into_iter();
    let mut refused = refused.map(|(at, error)| changes[at].failed(error));
    let Some(first) = refused.next() else {
        return Ok(());
    };
    refused.for_each(|error| failure::note(&format!("{error:#}")));
    failure::note("all else is as the file says");
    Err(first)
}

async fn carry_out_one(client: &mut Client, change: &Change) -> Result<()> {
    match &change.verb {
        Verb::Create(config) | Verb::Change(config) | Verb::Confirm(config) => {
            client.put(change.endpoint(), config, None).await?;
        }
        Verb::Delete => {
            client.delete(change.endpoint()).await?;
        }
    }
    Ok(())
}

fn tell(out: Output, changes: &[Change], dry_run: bool) -> Result<()> {
    let rows: Vec<_> = changes
        .iter()
        .map(|it| json!({ "change": it.word(), "kind": it.kind, "name": it.name }))
        .collect();
    let answer = json!({ "changes": rows, "done": !dry_run });
    out.rows(
        &answer,
        "changes",
        &["change", "kind", "name"],
        "everything is as the file says",
    )
}

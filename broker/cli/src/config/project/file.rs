//! Reads a project file, and checks all that can be checked without a broker.
//!
//! `survey` checks the raw document, `references` resolves its variables and files, and `shorthand`
//! expands its short forms to those of the API. `lookups`, `rollout` and `cases` read their
//! sections. `secrets` and `included` keep confidential values out of plans. `stand_ins` and
//! `test_lookups` supply what a test needs beyond the file.

mod cases;
mod included;
mod lookups;
mod references;
mod responses;
mod rollout;
mod secrets;
mod shorthand;
mod source_digest;
mod stand_ins;
mod survey;
mod test_lookups;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};

use super::pins::{self, LOOKUPS};
use super::record::digest;
use super::rollout_options::RolloutOptions;
use super::yaml::{self, Content, Entry, Invalid, Node, Position};
use crate::config::document::{self, SECTIONS};
use crate::config::fields::{Fields, trial_field};
use crate::config::key::Key;
use crate::config::listing::{ACCOUNTS, SUBSCRIPTIONS, TOPICS, kinds};
use crate::failure::{self, Usage};
pub(super) use cases::{Case, Input, Message};
pub(super) use included::Included;
pub(super) use lookups::{Definition, Definitions};
use references::{Directory, Variables};
pub(super) use responses::{Response, Responses};
use secrets::Secrets;
pub(super) use shorthand::Component;
use shorthand::{Expander, JQ_VERSION_KEY};

/// The options of a deployment that `rollout` may have.
pub(super) const ROLLOUT_OPTIONS: [&str; 8] = [
    "mode",
    "share_percent",
    "steps",
    "guard",
    "fallback",
    "accept",
    "state",
    "adopt_timers",
];

pub(super) const DEFAULT_FILE: &str = "millrace.yaml";

/// The largest project file, and the largest file that it can include.
pub(in crate::config) const FILE_BYTES_MAX: u64 = 16 << 20;

/// Further warnings are only counted.
const WARNINGS_MAX: usize = 20;

/// The members of the top level, beside the kinds.
const OTHER_KEYS: [&str; 8] = [
    "project",
    "environments",
    JQ_VERSION_KEY,
    LOOKUPS,
    "rollout",
    "tests",
    SECTIONS,
    "$schema",
];

const NAME_RULE: &str = "1 to 256 letters, digits, '.', '_' or '-', and does not start with '.'";

/// A project file in one of its environments.
#[derive(Clone, Debug, Default)]
pub(in crate::config) struct Project {
    pub(super) name: String,
    /// Set if this is no file but the users of a pushed lookup. The project then has no name.
    pub(super) pushed_lookup: Option<String>,
    pub(super) environment: Option<String>,
    /// The accounts that have a section, which may be empty.
    pub(super) accounts: Vec<String>,
    /// The name of the file in messages.
    file: String,
    pub(super) resources: BTreeMap<Key, Resource>,
    pub(super) lookups: Definitions,
    pub(super) tests: Vec<Case>,
    warnings: Vec<String>,
    /// They stop only `test`, since an `apply` that changes no version does not use `rollout`.
    rollout_mistakes: Vec<String>,
}

/// A resource of a project file.
#[derive(Clone, Debug)]
pub(super) struct Resource {
    /// The body of its `PUT`, without secrets.
    pub(super) body: Value,
    pub(super) secrets: Secrets,
    pub(super) included: Included,
    pub(super) components: Vec<Component>,
    pub(super) rollout: Rollout,
    /// The YAML entry, for locating the broker's errors in the file.
    source: Option<Entry>,
}

impl Resource {
    /// Builds a resource that no file declares.
    fn plain(body: Value, rollout: Rollout) -> Self {
        Self {
            body,
            secrets: Secrets::default(),
            included: Included::default(),
            components: Vec::new(),
            rollout,
            source: None,
        }
    }

    /// Returns the fields as the file spells them, without defaults.
    pub(super) fn declared(&self, kind: &str) -> Fields {
        self.secrets.outlined(Fields::from_config(kind, &self.body))
    }

    /// Returns a digest of the resource, which covers everything except the values of secrets.
    pub(super) fn digest(&self) -> String {
        let outlines = self.secrets.outlined(Fields::default()).values;
        digest(&json!([self.body, outlines]))
    }
}

/// The member `rollout`.
#[derive(Clone, Debug)]
pub(super) enum Rollout {
    /// Switches at once, whatever the backtest finds.
    Switch,
    /// Options of a deployment; empty for the default rollout.
    Options(RolloutOptions),
}

impl Default for Rollout {
    fn default() -> Self {
        Self::Options(RolloutOptions::default())
    }
}

impl Rollout {
    /// Returns the options, unless the file asks for a plain switch.
    pub(super) fn options(&self) -> Option<&RolloutOptions> {
        match self {
            Self::Switch => None,
            Self::Options(options) => Some(options),
        }
    }

    /// Returns the permissions and objections in `rollout.accept`.
    pub(super) fn accepted(&self) -> impl Iterator<Item = &str> {
        self.options()
            .into_iter()
            .flat_map(RolloutOptions::accepted)
    }
}

impl Project {
    /// Reads the `text` of the file at `path`. Its secrets are not read yet.
    pub(in crate::config) fn parse(
        path: &Path,
        text: &str,
        environment: Option<&str>,
    ) -> Result<Self> {
        let file = path.display().to_string();
        if text.len() as u64 > FILE_BYTES_MAX {
            let mebibytes = FILE_BYTES_MAX >> 20;
            return Err(
                Usage::new(format!("{file} is larger than {mebibytes} MiB; split it")).into(),
            );
        }

        let parent = path
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        let directory = Directory(parent.unwrap_or(Path::new(".")).to_owned());
        let project = yaml::parse(text)
            .and_then(|root| Self::from_yaml(&file, root, &directory, environment))
            .map_err(|error| to_usage_error(&file, &error))?;
        Ok(project)
    }

    /// Starts the stand-in for a file with which `lookup push --deploy` plans.
    pub(super) fn of_push(lookup: &str) -> Self {
        Self {
            pushed_lookup: Some(lookup.to_owned()),
            ..Self::default()
        }
    }

    /// Adds a user of the pushed lookup, with the default rollout.
    pub(super) fn add_pushed(&mut self, key: &Key, body: Value) {
        let resource = Resource::plain(body, Rollout::default());
        self.resources.insert(key.clone(), resource);
    }

    /// Returns the name under which the broker records the changes; none for a push.
    pub(super) fn recorded_name(&self) -> Option<&str> {
        self.pushed_lookup.is_none().then_some(&self.name)
    }

    /// Returns the names of the lookups that stages pin.
    pub(super) fn used_lookups(&self) -> BTreeSet<&str> {
        let pins = self.bodies().flat_map(|(_, body)| pins::of(body));
        pins.map(|(name, _)| name).collect()
    }

    /// Prints each warning once, for these environments of a file.
    pub(in crate::config) fn warn<'p>(environments: impl IntoIterator<Item = &'p Self>) {
        let mut seen = BTreeSet::new();
        for project in environments {
            for warning in project.rollout_mistakes.iter().chain(&project.warnings) {
                if seen.insert(warning) && seen.len() <= WARNINGS_MAX {
                    failure::warn(warning);
                }
            }
        }

        if seen.len() > WARNINGS_MAX {
            failure::warn(&format!("and {} more", seen.len() - WARNINGS_MAX));
        }
    }

    /// Fails if a `rollout` has a value that the broker would refuse.
    pub(super) fn check_rollouts(&self) -> Result<(), Usage> {
        match self.rollout_mistakes.first() {
            Some(mistake) => Err(Usage::new(mistake)),
            None => Ok(()),
        }
    }

    /// Declares what the file only refers to, and returns those resources.
    pub(super) fn add_stand_ins(&mut self) -> Vec<Key> {
        let stand_ins = stand_ins::find(&self.resources);
        let keys = stand_ins.keys().cloned().collect();
        self.resources.extend(stand_ins);
        keys
    }

    /// Returns the names of the environments in the text of a project file.
    pub(super) fn environments(text: &str) -> Vec<String> {
        let Ok(root) = yaml::parse(text) else {
            return Vec::new();
        };
        let entries = root.entries_of("environments", "").unwrap_or_default();
        entries.iter().map(|entry| entry.key.clone()).collect()
    }

    /// Returns the name in the text of a project file, and the accounts that have a section.
    pub(super) fn name_and_accounts(text: &str) -> (Option<String>, Vec<String>) {
        let Ok(root) = yaml::parse(text) else {
            return (None, Vec::new());
        };
        let name = root
            .get("project")
            .and_then(|node| node.text("").ok())
            .map(str::to_owned);
        let sections = root.entries_of(SECTIONS, "").unwrap_or_default();
        (
            name,
            sections.iter().map(|section| section.key.clone()).collect(),
        )
    }

    /// Returns the topics and subscriptions that the text of a project file declares.
    pub(super) fn routing_names(text: &str) -> BTreeSet<String> {
        let Ok(root) = yaml::parse(text) else {
            return BTreeSet::new();
        };
        let accounts = root.entries_of(SECTIONS, "").unwrap_or_default();
        let sections = accounts.iter().map(|account| &account.value).chain([&root]);

        let mut names = BTreeSet::new();
        for section in sections {
            for kind in [TOPICS, SUBSCRIPTIONS] {
                let entries = section.entries_of(kind, "").unwrap_or_default();
                names.extend(entries.iter().map(|entry| entry.key.clone()));
            }
        }
        names
    }

    fn from_yaml(
        file: &str,
        mut root: Node,
        directory: &Directory,
        environment: Option<&str>,
    ) -> Result<Self, Invalid> {
        check_keys(&root)?;
        let empty = Node {
            at: Position::START,
            content: Content::Map(Vec::new()),
        };
        let environments = root.remove("environments").unwrap_or(empty);
        Variables::new(&environments, environment)?.substitute(&mut root)?;
        let name = project_name(&root)?;
        let warnings = survey::run(file, &root, directory)?;
        let lookups = lookups::read(&root, directory)?;

        let mut reader = Reader {
            expander: Expander::new(directory, root.get(JQ_VERSION_KEY))?,
            lookups: &lookups,
            default_rollout: Rollout::default(),
            resources: BTreeMap::new(),
            rollout_mistakes: Vec::new(),
        };
        if let Some(node) = root.get("rollout") {
            reader.default_rollout = reader.rollout(node)?;
        }
        reader.section(None, &root)?;
        let accounts = reader.account_sections(&root)?;

        let resources = reader.resources;
        let stand_ins = stand_ins::find(&resources);
        let is_declared = |kind: &str, name: &str| {
            let key = Key::parse(None, kind, name);
            // Results are looked up by the full name, so no other spelling of it will do.
            key.full_name() == name
                && (resources.contains_key(&key) || stand_ins.contains_key(&key))
        };
        let push_of = |queue: &Key| match resources.get(queue) {
            Some(resource) => resource.body["push"].clone(),
            None => Value::Null,
        };
        let tests = match root.get("tests") {
            Some(node) => cases::read(node, directory, &lookups, &is_declared, &push_of)?,
            None => Vec::new(),
        };

        let mistakes = reader.rollout_mistakes.iter();
        let mut project = Self {
            name,
            pushed_lookup: None,
            environment: environment.map(str::to_owned),
            accounts,
            file: file.to_owned(),
            warnings,
            rollout_mistakes: mistakes.map(|mistake| mistake.describe(file)).collect(),
            tests,
            resources,
            lookups,
        };
        project.drop_unused_lookups();
        project.warn_of_unpinned_lookups();
        Ok(project)
    }

    fn warn_of_unpinned_lookups(&mut self) {
        for (key, resource) in &self.resources {
            for name in lookups::unpinned(&resource.body) {
                let place = self.locate(key, "/plugin").unwrap_or_default();
                self.warnings.push(format!(
                    "{place}: the expression uses the lookup {name}: add `lookups: [{name}]` \
                     beside it"
                ));
            }
        }
    }

    fn drop_unused_lookups(&mut self) {
        let used = BTreeSet::from_iter(self.used_lookups().into_iter().map(str::to_owned));
        for (name, unused) in self.lookups.extract_if(.., |name, _| !used.contains(name)) {
            let message =
                format!("no stage has `lookups: [{name}]`, so that lookup is not uploaded");
            self.warnings
                .push(unused.at.error(message).describe(&self.file));
        }
    }

    /// Reads the values of the secrets, which replace their placeholders.
    pub(in crate::config) fn read_secrets(&mut self) -> Result<()> {
        for resource in self.resources.values_mut() {
            let result = resource.secrets.read();
            result.map_err(|error| to_usage_error(&self.file, &error))?;
        }
        for lookup in self.lookups.values_mut() {
            let result = lookup.read_secrets();
            result.map_err(|error| to_usage_error(&self.file, &error))?;
        }
        Ok(())
    }

    /// Returns each resource with the body of its `PUT`.
    pub(super) fn bodies(&self) -> impl Iterator<Item = (&Key, &Value)> {
        let resources = self.resources.iter();
        resources.map(|(key, resource)| (key, &resource.body))
    }

    /// Formats a position as `FILE:LINE:COLUMN`.
    pub(super) fn place(&self, at: Position) -> String {
        format!("{}:{}:{}", self.file, at.line, at.column)
    }

    /// Finds the position in the file of the field that a JSON Pointer of the broker names, or else
    /// of its nearest parent.
    pub(super) fn locate(&self, key: &Key, pointer: &str) -> Option<String> {
        let source = self.resources.get(key)?.source.as_ref()?;
        let mut at = source.at;
        let mut node = &source.value;

        for token in pointer.split('/').skip(1) {
            let token = token.replace("~1", "/").replace("~0", "~");
            // The keys under which the file may have this member of the API's form.
            let short_keys: &[&str] = match token.as_str() {
                "plugin" | "plugins" | "config" => &["jq", "wasm", "plugin", "plugins"],
                "to" => &["destinations"],
                option if ROLLOUT_OPTIONS.contains(&option) => &["rollout"],
                _ => &[],
            };
            let mut keys = [token.as_str()]
                .into_iter()
                .chain(short_keys.iter().copied());
            let index = token.parse::<usize>().ok();
            let item = index.and_then(|index| node.items("").ok()?.get(index));

            // A short form lacks some levels of the API's form, which are skipped.
            if let Some(entry) = keys.find_map(|key| node.entry(key)) {
                at = entry.at;
                node = &entry.value;
            } else if let Some(item) = item {
                at = item.at;
                node = item;
            }
        }
        Some(self.place(at))
    }
}

fn to_usage_error(file: &str, error: &Invalid) -> Usage {
    Usage::new(error.describe(file))
}

fn check_keys(root: &Node) -> Result<(), Invalid> {
    let known_keys = [&OTHER_KEYS[..], &kinds()].concat();
    for Entry { key, at, .. } in root.entries("the file")? {
        // A key that begins with `x-` holds anchors.
        if !known_keys.contains(&key.as_str()) && !key.starts_with("x-") {
            let expected = known_keys.join(", ");
            return Err(at.error(format!("unknown key {key:?}; expected one of {expected}")));
        }
    }
    Ok(())
}

fn project_name(root: &Node) -> Result<String, Invalid> {
    let missing = "the file needs `project: NAME`; `millrace config export --project NAME` writes \
                   such a file for a running broker";
    let node = root.get("project").ok_or_else(|| root.at.error(missing))?;
    check_name(node.text("the name of the project")?).map_err(|why| node.at.error(why))
}

fn is_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    (1..=256).contains(&name.len()) && !name.starts_with('.') && name.chars().all(is_allowed)
}

/// Checks the name of a project.
pub(in crate::config) fn check_name(name: &str) -> Result<String, String> {
    if !is_name(name) {
        return Err(format!("the name of a project has {NAME_RULE}"));
    }
    Ok(name.to_owned())
}

/// Collects the resources of the file's sections.
struct Reader<'d> {
    expander: Expander<'d>,
    lookups: &'d Definitions,
    /// The default for resources without their own `rollout`.
    default_rollout: Rollout,
    resources: BTreeMap<Key, Resource>,
    rollout_mistakes: Vec<Invalid>,
}

impl Reader<'_> {
    /// Reads a `rollout`. An unknown key is an error, but an invalid value is only recorded.
    fn rollout(&mut self, node: &Node) -> Result<Rollout, Invalid> {
        let expected = format!(
            "`rollout` is `switch`, or has {}",
            ROLLOUT_OPTIONS.join(", ")
        );
        let options = match self.expander.directory.value("", node)? {
            Value::String(word) if word == "switch" => return Ok(Rollout::Switch),
            Value::Object(options) => options,
            _ => return Err(node.at.error(expected)),
        };

        let mut keys = options.keys();
        if let Some(unknown) = keys.find(|key| !ROLLOUT_OPTIONS.contains(&key.as_str())) {
            let at = node.entry(unknown).map_or(node.at, |entry| entry.at);
            return Err(at.error(format!("unknown key {unknown:?}; {expected}")));
        }
        self.rollout_mistakes
            .extend(rollout::mistakes(node, &options));

        serde_json::from_value(options.into())
            .map(Rollout::Options)
            .map_err(|error| node.at.error(error.to_string()))
    }

    /// Reads the sections of other accounts, and returns their numbers.
    fn account_sections(&mut self, root: &Node) -> Result<Vec<String>, Invalid> {
        let mut accounts = Vec::new();
        for section in root.entries_of(SECTIONS, SECTIONS)? {
            document::check_account(&section.key).map_err(|why| section.at.error(why))?;
            let is_kind = |key: &str| kinds().contains(&key) && key != ACCOUNTS;
            let mut entries = section.value.entries("an account")?.iter();
            if let Some(other) = entries.find(|entry| !is_kind(&entry.key)) {
                let message = format!("an account cannot have {:?}", other.key);
                return Err(other.at.error(message));
            }
            self.section(Some(&section.key), &section.value)?;
            accounts.push(section.key.clone());
        }
        Ok(accounts)
    }

    fn section(&mut self, account: Option<&str>, section: &Node) -> Result<(), Invalid> {
        for kind in kinds() {
            for entry in section.entries_of(kind, &format!("`{kind}`"))? {
                document::check_name(kind, &entry.key).map_err(|why| entry.at.error(why))?;
                if entry.key.contains(':') && kind != "collaborators" {
                    let message = format!("a resource of another account belongs in `{SECTIONS}`");
                    return Err(entry.at.error(message));
                }
                let resource = self.resource(kind, entry)?;
                self.resources
                    .insert(Key::new(account, kind, &entry.key), resource);
            }
        }
        Ok(())
    }

    fn resource(&mut self, kind: &str, entry: &Entry) -> Result<Resource, Invalid> {
        let directory = self.expander.directory;
        let mut node = entry.value.clone();
        node.entries("a resource")?;
        let secrets = secrets::take(kind, &mut node, directory)?;

        let mut rollout = self.default_rollout.clone();
        // Only the kinds that can have a trial can be rolled out.
        if trial_field(kind).is_some()
            && let Some(own_rollout) = node.remove("rollout")
        {
            rollout = self.rollout(&own_rollout)?;
        }
        if let Some(trial) = trial_field(kind).and_then(|field| node.entry(field)) {
            let message = "a project file has no trials: change the version, and `apply` tries it";
            return Err(trial.at.error(message));
        }

        let mut body = self.expander.body(kind, node)?;
        lookups::pin(&mut body, self.lookups).map_err(|why| entry.at.error(why))?;
        Ok(Resource {
            included: Included::new(&entry.value, &body, directory)?,
            body,
            secrets,
            components: std::mem::take(&mut self.expander.used_components),
            rollout,
            source: Some(entry.clone()),
        })
    }
}

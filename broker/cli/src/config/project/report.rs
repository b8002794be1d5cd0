//! Formats a plan as text, Markdown or JSON, with the same content in each. *Drift* is a change
//! that was made in the broker since the last apply. A *trial* is a rollout that is still open.

mod markdown;

use std::fmt::Write as _;

use anyhow::Result;
use serde_json::{Value, json};

use super::file::Project;
use super::item::{Action, Item, Plan, Prerequisite};
use super::loss::Loss;
use super::merge::VersionState;
use super::upload::Content;
use crate::config::difference::{self, Difference};
use crate::config::fields::VERSION;
use crate::config::key::Key;
use crate::config::listing::TOPICS;
use crate::output::{self, Output, count, one_line};

/// Longer lists of resources are abridged, except in JSON.
const NAMED_MAX: usize = 10;

/// A plan, with what its output names besides.
pub(super) struct Report<'r> {
    pub(super) project: &'r Project,
    pub(super) plan: &'r Plan,
    /// The URL of the broker.
    pub(super) server: String,
}

impl Report<'_> {
    /// Prints the plan in the format that `out` asks for.
    pub(super) fn print(&self, out: Output) -> Result<()> {
        if out.is_json() {
            return output::write_json(&self.json());
        }

        let text = if out.is_markdown() {
            self.markdown()
        } else {
            self.text()
        };
        output::write(output::sanitize_text(&text).as_bytes())
    }

    /// Returns the items that the report shows. It omits those that match the file.
    fn items(&self) -> impl Iterator<Item = &Item> {
        self.plan.items.iter().filter(|item| {
            item.action != Action::Keep
                || item.has_drift()
                || item.merge.version_state.is_some()
                || !item.blockers.is_empty()
        })
    }

    /// Returns the ids of the existing resources that the project takes over.
    fn adopted(&self) -> Vec<String> {
        let adopted = self.plan.items.iter().filter(|item| item.is_adopted());
        adopted.map(|item| item.key.id()).collect()
    }

    /// Names the plugins and the lookups that the broker lacks.
    fn uploads(&self) -> (Vec<String>, Vec<String>) {
        let mut plugins = Vec::new();
        let mut lookups = Vec::new();
        for upload in &self.plan.uploads {
            match upload.content {
                Content::Component(_) => plugins.push(upload.to_string()),
                Content::Lookup(_) => lookups.push(upload.to_string()),
            }
        }
        (plugins, lookups)
    }

    /// Counts the resources that the plan neither creates nor changes.
    fn unchanged(&self) -> usize {
        let written = self.plan.count(Action::Create) + self.plan.count(Action::Change);
        self.project.resources.len() - written
    }

    fn summary(&self) -> String {
        let create = self.plan.count(Action::Create);
        let change = self.plan.count(Action::Change);
        let delete = self.plan.count(Action::Delete);
        let unchanged = self.unchanged();
        format!("{create} to create, {change} to change, {delete} to delete, {unchanged} unchanged")
    }

    /// Returns the sentences that concern the whole plan, and follow its items.
    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for upload in &self.plan.uploads {
            notes.push(format!("The {} will be uploaded.", upload.describe()));
        }

        let adopted = self.adopted();
        if !adopted.is_empty() {
            let names = abridged(&adopted);
            let existing = count(adopted.len() as u64, "existing resource");
            notes.push(format!("The project adopts {existing}: {names}"));
        }

        notes.extend(self.plan.notes.iter().cloned());
        notes
    }

    /// Returns the name of the project, with its environment.
    fn title(&self) -> String {
        match &self.project.environment {
            Some(environment) => format!("{} ({})", self.project.name, one_line(environment)),
            None => self.project.name.clone(),
        }
    }

    /// Formats the plan for a terminal: tables and outcomes, then the items, notes and summary.
    fn text(&self) -> String {
        let mut text = match &self.project.pushed_lookup {
            Some(name) => format!("Deployment of lookup {name} on {}\n\n", self.server),
            None => format!("Project {} on {}\n\n", self.title(), self.server),
        };

        // A push has already compared its table with one version.
        if self.project.pushed_lookup.is_none() || self.plan.tables.len() > 1 {
            text.extend(self.plan.tables.iter().map(|table| table.line() + "\n\n"));
        }
        let new_tables = self.plan.new_tables.iter();
        text.extend(new_tables.map(|table| table.lines(true).join("\n") + "\n\n"));
        text.extend(self.plan.outcomes().map(|outcomes| outcomes.text() + "\n"));

        // An item with details stands between blank lines. The others follow each other directly.
        let mut ends_with_blank_line = true;
        for item in self.items() {
            let details = lines(item);
            let has_details = !details.is_empty();
            if has_details && !ends_with_blank_line {
                text.push('\n');
            }

            let _ = writeln!(text, "{} {}", sign(item), item.key);
            text.extend(details.iter().map(|line| format!("    {line}\n")));
            if has_details {
                text.push('\n');
            }
            ends_with_blank_line = has_details;
        }
        if !ends_with_blank_line {
            text.push('\n');
        }

        text.extend(self.notes().into_iter().map(|note| note + "\n"));
        text + &self.summary() + "\n"
    }

    /// Formats the plan for programs. `kept` has the items that are shown but not changed.
    pub(super) fn json(&self) -> Value {
        let (changes, kept_items): (Vec<_>, Vec<_>) =
            self.items().partition(|item| item.action != Action::Keep);
        let (plugin_uploads, lookup_uploads) = self.uploads();

        let mut report = json!({
            "project": self.project.recorded_name(),
            "environment": self.project.environment,
            "server": self.server,
            "summary": {
                "create": self.plan.count(Action::Create),
                "change": self.plan.count(Action::Change),
                "delete": self.plan.count(Action::Delete),
                "unchanged": self.unchanged(),
            },
            "outcomes": self.plan.outcomes(),
            "verdicts": Vec::from_iter(self.plan.units.iter().flat_map(|unit| &unit.verdicts)),
            "changes": Vec::from_iter(changes.into_iter().map(item_json)),
            "kept": Vec::from_iter(kept_items.into_iter().map(item_json)),
            "adopted": self.adopted(),
            "uploads": plugin_uploads,
            "notes": self.plan.notes,
            "blocked": self.plan.blocked().is_some(),
        });

        if !self.project.used_lookups().is_empty() || self.project.pushed_lookup.is_some() {
            report["lookups"] = json!(self.plan.tables);
            report["tables"] = json!(self.plan.new_tables);
            report["lookup_uploads"] = json!(lookup_uploads);
        }
        report
    }
}

/// Joins the first names of a list, and counts the rest.
pub(super) fn abridged<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let names = Vec::from_iter(names.into_iter().map(String::as_str));
    if names.len() <= NAMED_MAX {
        return names.join(", ");
    }
    let (shown, omitted) = names.split_at(NAMED_MAX);
    format!("{} and {} more", shown.join(", "), omitted.len())
}

/// Returns the character that precedes an item's name. A blocked item has `!`.
fn sign(item: &Item) -> char {
    match item.action {
        _ if !item.blockers.is_empty() => '!',
        Action::Create => '+',
        Action::Change => '~',
        Action::Delete => '-',
        Action::Keep => '=',
    }
}

/// Returns the differences in `fields`, with the file as `before` and the broker as `after`. If a
/// trial is open, its version stands for the broker's.
fn manual_changes(item: &Item, fields: &[String]) -> Vec<Difference> {
    let Some(current) = &item.current else {
        return Vec::new();
    };
    let trial_version = current.fields.trial_version();

    let mut differences = Vec::new();
    for field in fields {
        let in_broker = match &trial_version {
            Some(version) if field == VERSION => Some(version),
            _ => current.fields.values.get(field),
        };
        // If the broker no longer accepts the file's value, `wanted` has the broker's instead. The
        // file's side is then left out.
        let mut in_file = item.wanted.values.get(field);
        if in_file == in_broker {
            in_file = None;
        }

        let before = in_file.map(|value| item.included.mask(value));
        let after = in_broker.map(|value| item.included.mask(value));
        differences.extend(difference::in_field(
            &item.key.kind,
            field,
            before.as_ref(),
            after.as_ref(),
        ));
    }
    differences
}

/// Describes the open trial, if it was started outside the project. Such a trial makes the version
/// drift or conflict.
fn foreign_trial(item: &Item) -> Option<String> {
    let mut fields = item.merge.drifted.iter().chain(&item.merge.conflicting);
    if !fields.any(|field| field == VERSION) {
        return None;
    }
    item.current.as_ref()?.fields.trial_name()
}

/// Returns the lines that are printed below an item.
fn lines(item: &Item) -> Vec<String> {
    // List the fields that will be written, and the manual changes on the broker.
    let mut lines = Vec::from_iter(item.differences.iter().flat_map(Difference::lines));
    lines.extend(manual_change_lines(
        item,
        "drift, which is kept",
        &item.merge.drifted,
    ));
    lines.extend(manual_change_lines(
        item,
        "conflict",
        &item.merge.conflicting,
    ));
    lines.extend(version_state(item));

    // Describe the new version's effect on events, and its rollout.
    if let Some(impact) = &item.impact {
        let (heading, effects) = impact.lines(item.key.kind == TOPICS);
        lines.push(heading);
        lines.extend(effects.into_iter().map(|effect| format!("  {effect}")));
    }
    if let Some(strategy) = &item.strategy {
        lines.push(format!("rollout: {}", one_line(&strategy.text)));
    }
    let awaited = item.prerequisites.iter().filter_map(Prerequisite::awaited);
    let awaited = Vec::from_iter(awaited.map(ToString::to_string));
    if !awaited.is_empty() {
        lines.push(format!("waits for {}", abridged(&awaited)));
    }

    // Add the points that need the reader's attention.
    for warning in &item.warnings {
        lines.push(format!("warning: {}", one_line(&warning.detail)));
    }
    for note in &item.notes {
        lines.push(format!("note: {}", one_line(note)));
    }
    if let Some(Loss { cause, holds, .. }) = &item.loss {
        let id = item.key.id();
        lines.push(format!(
            "{cause} can destroy {holds}: `apply` asks, or needs `--destroy {id}`"
        ));
    }
    lines.extend(
        item.blockers
            .iter()
            .map(|blocker| format!("error: {blocker}")),
    );
    lines
}

/// Returns a heading and the differences for the drifted or the conflicting `fields`, if any.
fn manual_change_lines(item: &Item, title: &str, fields: &[String]) -> Vec<String> {
    if fields.is_empty() {
        return Vec::new();
    }

    let changed_at = changed_at(item);
    let mut lines = vec![format!(
        "{title}; from the file to the broker, last changed {changed_at}:"
    )];
    if fields.iter().any(|field| field == VERSION) {
        lines.extend(foreign_trial(item).map(|trial| format!("  an open {trial}")));
    }
    for difference in manual_changes(item, fields) {
        lines.extend(difference.lines().iter().map(|line| format!("  {line}")));
    }
    lines
}

/// Returns when the stored resource last changed, in whole seconds. It is empty if unknown.
fn changed_at(item: &Item) -> String {
    let updated_at = item
        .current
        .as_ref()
        .and_then(|stored| stored.updated_at.as_deref());
    let updated_at = updated_at.unwrap_or_default();
    match updated_at.split_once('.') {
        Some((whole_seconds, _)) => format!("{whole_seconds}Z"),
        None => updated_at.to_owned(),
    }
}

/// Explains why a version that an earlier apply has deployed is not in force. That apply opened
/// either a numbered change or a deployment of this resource alone.
fn version_state(item: &Item) -> Option<String> {
    Some(match item.merge.version_state? {
        VersionState::OnTrial if let Some(number) = item.unpromoted_change() => {
            format!(
                "{} is being rolled out: change {number}",
                item.version_name()
            )
        }
        VersionState::RolledBack if let Some(number) = item.unpromoted_change() => format!(
            "the file's version was rolled back, and is not deployed again: see why with \
             `millrace changes {number}`, then change it or retry with `millrace apply \
             --overwrite {}`",
            item.key.id()
        ),
        VersionState::OnTrial => {
            let trial = item.current.as_ref()?.fields.trial_name()?;
            format!("the file's version is being rolled out: {trial}")
        }
        VersionState::RolledBack => format!(
            "the file's version was rolled back, and is not deployed again: see why with \
             `millrace changes` or `millrace plugin history {}`, then change it or retry with \
             `millrace apply --overwrite {}`",
            item.key.deployable()?,
            item.key.id()
        ),
    })
}

/// Formats an item for programs, without the members that are null or empty lists.
fn item_json(item: &Item) -> Value {
    let version_state = item.merge.version_state.map(|state| match state {
        VersionState::OnTrial => "on_trial",
        VersionState::RolledBack => "rolled_back",
    });
    let has_manual_changes = !item.merge.drifted.is_empty() || !item.merge.conflicting.is_empty();
    let changed_at = match &item.current {
        Some(current) if has_manual_changes => current.updated_at.as_ref(),
        _ => None,
    };
    let awaited = item.prerequisites.iter().filter_map(Prerequisite::awaited);
    // Programs that know only `notes` must see the warnings too.
    let warning_details = item.warnings.iter().map(|warning| &warning.detail);
    let notes = Vec::from_iter(warning_details.chain(&item.notes));

    let mut json = json!({
        "change": item.action.word(),
        "kind": item.key.kind,
        "name": item.key.name,
        "account": item.key.account,
        "fields": item.differences,
        "drift": manual_changes_json(item, &item.merge.drifted),
        "conflicts": manual_changes_json(item, &item.merge.conflicting),
        "trial": foreign_trial(item),
        "changed_at": changed_at,
        "version": version_state,
        "impact": item.impact,
        "rollout": item.strategy,
        "waits_for": Vec::from_iter(awaited.map(Key::id)),
        "destroys": item.loss,
        "notes": notes,
        "warnings": item.warnings,
        "errors": item.blockers,
    });

    if let Some(members) = json.as_object_mut() {
        members.retain(|_, value| !value.is_null() && *value != json!([]));
    }
    json
}

/// Lists the drifted or the conflicting `fields`, each with its value in the file and the broker.
fn manual_changes_json(item: &Item, fields: &[String]) -> Vec<Value> {
    let mut entries = Vec::new();
    for Difference {
        field,
        before,
        after,
    } in manual_changes(item, fields)
    {
        entries.push(json!({"field": field, "file": before, "broker": after}));
    }
    entries
}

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

pub(super) struct Report<'r> {
    pub(super) project: &'r Project,
    pub(super) plan: &'r Plan,
    /// The URL of the broker.
    pub(super) server: String,
}

impl Report<'_> {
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

    /// Returns the items that the report shows.
    fn items(&self) -> impl Iterator<Item = &Item> {
        self.plan.items.iter().filter(|it| {
            it.action != Action::Keep
                || it.has_drift()
                || it.merge.version_state.is_some()
                || !it.blockers.is_empty()
        })
    }

    fn adopted(&self) -> Vec<String> {
        let adopted = self.plan.items.iter().filter(|it| it.is_adopted());
        adopted.map(|it| it.key.id()).collect()
    }

    /// Names the missing plugins, or else the missing lookups.
    fn uploads(&self, of_plugins: bool) -> Vec<String> {
        let uploads = self.plan.uploads.iter();
        let wanted =
            uploads.filter(|upload| matches!(upload.content, Content::Component(_)) == of_plugins);
        wanted.map(ToString::to_string).collect()
    }

    /// Counts the resources that the plan neither creates nor changes.
    fn unchanged(&self) -> usize {
        let written = self.plan.count(Action::Create) + self.plan.count(Action::Change);
        self.project.resources.len() - written
    }

    fn summary(&self) -> String {
        let [create, change, delete] =
            [Action::Create, Action::Change, Action::Delete].map(|it| self.plan.count(it));
        let unchanged = self.unchanged();
        format!("{create} to create, {change} to change, {delete} to delete, {unchanged} unchanged")
    }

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

    fn title(&self) -> String {
        match &self.project.environment {
            Some(environment) => format!("{} ({})", self.project.name, one_line(environment)),
            None => self.project.name.clone(),
        }
    }

    fn text(&self) -> String {
        let mut text = match &self.project.pushed_lookup {
            Some(name) => format!("Deployment of lookup {name} on {}\n\n", self.server),
            None => format!("Project {} on {}\n\n", self.title(), self.server),
        };
        // A push has already compared its table with one version.
        if self.project.pushed_lookup.is_none() || self.plan.tables.len() > 1 {
            text.extend(self.plan.tables.iter().map(|table| table.line() + "\n\n"));
        }
        text.extend(self.plan.outcomes().map(|outcomes| outcomes.text() + "\n"));

        // An item with details stands between blank lines. The others follow each other directly.
        let mut ends_with_blank_line = true;
        for item in self.items() {
            let lines = lines(item);
            if !ends_with_blank_line && !lines.is_empty() {
                text.push('\n');
            }
            let _ = writeln!(text, "{} {}", sign(item), item.key);
            text.extend(lines.iter().map(|line| format!("    {line}\n")));
            ends_with_blank_line = !lines.is_empty();
            text += if ends_with_blank_line { "\n" } else { "" };
        }
        text += if ends_with_blank_line { "" } else { "\n" };
        text.extend(self.notes().into_iter().map(|it| it + "\n"));
        text + &self.summary() + "\n"
    }

    pub(super) fn json(&self) -> Value {
        let (changes, kept_items): (Vec<_>, Vec<_>) =
            self.items().partition(|it| it.action != Action::Keep);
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
            "changes": Vec::from_iter(changes.into_iter().map(json)),
            "kept": Vec::from_iter(kept_items.into_iter().map(json)),
            "adopted": self.adopted(),
            "uploads": self.uploads(true),
            "notes": self.plan.notes,
            "blocked": self.plan.blocked().is_some(),
        });
        if !self.project.used_lookups().is_empty() || self.project.pushed_lookup.is_some() {
            report["lookups"] = json!(self.plan.tables);
            report["lookup_uploads"] = json!(self.uploads(false));
        }
        report
    }
}

/// Joins the first names of a list, and counts the rest.
pub(super) fn abridged<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let mut names = Vec::from_iter(names.into_iter().map(String::as_str));
    match names.drain(names.len().min(NAMED_MAX)..).count() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

fn sign(item: &Item) -> char {
    match item.action {
        _ if !item.blockers.is_empty() => '!',
        Action::Create => '+',
        Action::Change => '~',
        Action::Delete => '-',
        Action::Keep => '=',
    }
}

/// Returns the differences between the file and the broker in `fields`. If a trial is open, its
/// version is compared.
fn manual_changes(item: &Item, fields: &[String]) -> Vec<Difference> {
    let Some(current) = &item.current else {
        return Vec::new();
    };
    let trial_version = current.fields.trial_version();
    let compare_field = |field: &String| {
        let broker = match &trial_version {
            Some(version) if field == VERSION => Some(version),
            _ => current.fields.values.get(field),
        };
        // If the broker no longer accepts the file's value, `wanted` has the broker's instead.
        let file = item
            .wanted
            .values
            .get(field)
            .filter(|it| Some(*it) != broker);
        let [file, broker] = [file, broker].map(|side| Some(item.included.mask(side?)));
        difference::in_field(&item.key.kind, field, file.as_ref(), broker.as_ref())
    };
    fields.iter().flat_map(compare_field).collect()
}

/// Describes the open trial, if it was started outside the project.
fn foreign_trial(item: &Item) -> Option<String> {
    let mut fields = item.merge.drifted.iter().chain(&item.merge.conflicting);
    if !fields.any(|it| it == VERSION) {
        return None;
    }
    item.current.as_ref()?.fields.trial_name()
}

/// Returns the lines that are printed below an item.
fn lines(item: &Item) -> Vec<String> {
    let mut lines = Vec::from_iter(item.differences.iter().flat_map(Difference::lines));
    let updated_at = item.current.as_ref().and_then(|it| it.updated_at.as_ref());
    let updated_at = updated_at.map_or("", String::as_str);
    let changed_at = match updated_at.split_once('.') {
        Some((whole_seconds, _)) => format!("{whole_seconds}Z"),
        None => updated_at.to_owned(),
    };
    for (title, fields) in [
        ("drift, which is kept", &item.merge.drifted),
        ("conflict", &item.merge.conflicting),
    ] {
        if fields.is_empty() {
            continue;
        }
        lines.push(format!(
            "{title}; from the file to the broker, last changed {changed_at}:"
        ));
        if fields.iter().any(|it| it == VERSION) {
            lines.extend(foreign_trial(item).map(|it| format!("  an open {it}")));
        }
        for difference in manual_changes(item, fields) {
            lines.extend(difference.lines().iter().map(|it| format!("  {it}")));
        }
    }
    lines.extend(version_state(item));
    if let Some(impact) = &item.impact {
        let (heading, effects) = impact.lines(item.key.kind == TOPICS);
        lines.push(heading);
        lines.extend(effects.into_iter().map(|it| format!("  {it}")));
    }
    if let Some(strategy) = &item.strategy {
        lines.push(format!("rollout: {}", one_line(&strategy.text)));
    }
    let awaited = item.prerequisites.iter().filter_map(Prerequisite::awaited);
    let awaited = Vec::from_iter(awaited.map(ToString::to_string));
    if !awaited.is_empty() {
        let awaited = abridged(&awaited);
        lines.push(format!("waits for {awaited}"));
    }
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
    lines.extend(item.blockers.iter().map(|it| format!("error: {it}")));
    lines
}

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
             `millrace plugin history {}`, then change it or retry with `millrace apply \
             --overwrite {}`",
            item.key.deployable()?,
            item.key.id()
        ),
    })
}

fn json(item: &Item) -> Value {
    let version_state = item.merge.version_state.map(|it| match it {
        VersionState::OnTrial => "on_trial",
        VersionState::RolledBack => "rolled_back",
    });
    let manual_changes = |fields: &[String]| {
        let sides =
            |it: &Difference| json!({"field": it.field, "file": it.before, "broker": it.after});
        Vec::from_iter(manual_changes(item, fields).iter().map(sides))
    };
    let has_manual_changes = !item.merge.drifted.is_empty() || !item.merge.conflicting.is_empty();
    let changed_at = match &item.current {
        Some(current) if has_manual_changes => current.updated_at.as_ref(),
        _ => None,
    };
    let awaited = item.prerequisites.iter().filter_map(Prerequisite::awaited);
    // Programs that know only `notes` must see the warnings too.
    let warned = item.warnings.iter().map(|warning| &warning.detail);
    let mut json = json!({
        "change": item.action.word(),
        "kind": item.key.kind,
        "name": item.key.name,
        "account": item.key.account,
        "fields": item.differences,
        "drift": manual_changes(&item.merge.drifted),
        "conflicts": manual_changes(&item.merge.conflicting),
        "trial": foreign_trial(item),
        "changed_at": changed_at,
        "version": version_state,
        "impact": item.impact,
        "rollout": item.strategy,
        "waits_for": Vec::from_iter(awaited.map(Key::id)),
        "destroys": item.loss,
        "notes": Vec::from_iter(warned.chain(&item.notes)),
        "warnings": item.warnings,
        "errors": item.blockers,
    });
    if let Some(members) = json.as_object_mut() {
        members.retain(|_, it| !it.is_null() && *it != json!([]));
    }
    json
}

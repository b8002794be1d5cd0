//! Formats a plan as text, Markdown or JSON, with the same content in each.

use std::fmt::Write as _;

use anyhow::Result;
use serde_json::{Value, json};

use super::file::Project;
use super::item::{Action, Item, Plan};
use super::merge::VersionState;
use crate::config::difference::{self, Difference};
use crate::config::fields::VERSION;
use crate::config::listing::TOPICS;
use crate::output::{self, Output, count, one_line};

/// Longer lists of resources are abridged, except in JSON.
const NAMED_MAX: usize = 10;

struct Totals {
    create: usize,
    change: usize,
    delete: usize,
    unchanged: usize,
}

pub(super) struct Report<'r> {
    pub(super) project: &'r Project,
    pub(super) plan: &'r Plan,
    /// The URL of the broker.
    pub(super) server: String,
}

impl Report<'_> {
    pub(super) fn print(&self, out: Output) -> Result<()> {
        let text = match out {
            _ if out.is_json() => return output::write_json(&self.json()),
            _ if out.is_markdown() => self.markdown(),
            _ => self.text(),
        };
        output::write(output::harmless(&text).as_bytes())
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

    fn uploads(&self) -> Vec<String> {
        let uploads = self.plan.uploads.iter();
        uploads
            .map(|it| one_line(&format!("{}@{}", it.component.name, it.component.version)))
            .collect()
    }

    fn totals(&self) -> Totals {
        let [create, change, delete] =
            [Action::Create, Action::Change, Action::Delete].map(|it| self.plan.count(it));
        let unchanged = self.project.resources.len() - create - change;
        Totals {
            create,
            change,
            delete,
            unchanged,
        }
    }

    fn summary(&self) -> String {
        let Totals {
            create,
            change,
            delete,
            unchanged,
        } = self.totals();
        format!("{create} to create, {change} to change, {delete} to delete, {unchanged} unchanged")
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(
            self.uploads()
                .iter()
                .map(|it| format!("The plugin {it} will be uploaded.")),
        );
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
        let Project {
            name, environment, ..
        } = self.project;
        let environment = environment
            .as_ref()
            .map(|it| format!(" ({})", one_line(it)));
        format!("{name}{}", environment.unwrap_or_default())
    }

    fn text(&self) -> String {
        let mut text = format!("Project {} on {}\n\n", self.title(), self.server);
        let mut is_spaced = true;
        for item in self.items() {
            let lines = lines(item);
            if !is_spaced && !lines.is_empty() {
                text.push('\n');
            }
            let _ = writeln!(text, "{} {}", sign(item), item.key);
            text.extend(lines.iter().map(|line| format!("    {line}\n")));
            is_spaced = !lines.is_empty();
            text += if is_spaced { "\n" } else { "" };
        }
        text += if is_spaced { "" } else { "\n" };
        text.extend(self.notes().into_iter().map(|it| it + "\n"));
        text + &self.summary() + "\n"
    }

    fn markdown(&self) -> String {
        let (name, server) = (code(&self.title()), code(&self.server));
        let mut text = format!(
            "### Millrace plan for {name} on {server}\n\n**{}**\n\n",
            self.summary()
        );
        if self.items().next().is_some() {
            text += "| resource | change | impact | attention |\n|---|---|---|---|\n";
            text.extend(self.items().map(row));
            text.push('\n');
        }
        text.extend(self.notes().iter().map(|it| format!("{}\n\n", escaped(it))));
        for item in self.items() {
            let lines = lines(item);
            if lines.is_empty() {
                continue;
            }
            // A diff is coloured by the first character of each line.
            let signed = |line: &String| match line.trim_start().split_at_checked(2) {
                Some((sign @ ("+ " | "- "), rest)) => {
                    let indent = &line[..line.len() - line.trim_start().len()];
                    format!(
                        "{sign}{indent}{}{rest}\n",
                        if indent.is_empty() { "" } else { "  " }
                    )
                }
                _ => format!("  {line}\n"),
            };
            let body: String = lines.iter().map(signed).collect();
            let fence = "`".repeat(longest_run(&body).max(2) + 1);
            let _ = write!(
                text,
                "#### {}\n\n{fence}diff\n{body}{fence}\n\n",
                code(&item.key.to_string())
            );
        }
        text.trim_end().to_owned() + "\n"
    }

    pub(super) fn json(&self) -> Value {
        let Totals {
            create,
            change,
            delete,
            unchanged,
        } = self.totals();
        let (changes, others): (Vec<_>, Vec<_>) =
            self.items().partition(|it| it.action != Action::Keep);
        json!({
            "project": self.project.name,
            "environment": self.project.environment,
            "server": self.server,
            "summary": {
                "create": create, "change": change, "delete": delete, "unchanged": unchanged,
            },
            "changes": Vec::from_iter(changes.into_iter().map(json)),
            "kept": Vec::from_iter(others.into_iter().map(json)),
            "adopted": self.adopted(),
            "uploads": self.uploads(),
            "notes": self.plan.notes,
            "blocked": self.plan.blocked().is_some(),
        })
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
    let tried = current.fields.tried();
    let compare_field = |field: &String| {
        let broker = tried
            .as_ref()
            .filter(|_| field == VERSION)
            .or(current.fields.values.get(field));
        let file = item.wanted.values.get(field);
        // The file's value is unknown if the broker would no longer accept it.
        let file = file.filter(|_| file != broker);
        difference::in_field(&item.key.kind, field, file, broker)
    };
    fields.iter().flat_map(compare_field).collect()
}

/// Describes the open trial, if it was started outside the project.
fn foreign_trial(item: &Item) -> Option<String> {
    let mut fields = item.merge.drifted.iter().chain(&item.merge.conflicting);
    item.current
        .as_ref()?
        .fields
        .trial_name()
        .filter(|_| fields.any(|it| it == VERSION))
}

/// Returns the lines that are printed below an item.
fn lines(item: &Item) -> Vec<String> {
    let mut lines = Vec::from_iter(item.differences.iter().flat_map(Difference::lines));
    let changed_at = item
        .current
        .as_ref()
        .and_then(|it| it.updated_at.as_deref())
        .unwrap_or_default();
    let changed_at = changed_at
        .split_once('.')
        .map_or(changed_at.to_owned(), |(seconds, _)| format!("{seconds}Z"));
    for (title, fields) in [
        ("drift, which is kept", &item.merge.drifted),
        ("conflict", &item.merge.conflicting),
    ] {
        if !fields.is_empty() {
            lines.push(format!(
                "{title}; from the file to the broker, last changed {changed_at}:"
            ));
            let trial = foreign_trial(item).filter(|_| fields.iter().any(|it| it == VERSION));
            lines.extend(trial.map(|it| format!("  an open {it}")));
            let differences = manual_changes(item, fields);
            lines.extend(
                differences
                    .iter()
                    .flat_map(Difference::lines)
                    .map(|it| format!("  {it}")),
            );
        }
    }
    lines.extend(version_state(item));
    if let Some((heading, effects)) = item
        .impact
        .as_ref()
        .map(|it| it.lines(item.key.kind == TOPICS))
    {
        lines.push(heading);
        lines.extend(effects.into_iter().map(|it| format!("  {it}")));
    }
    lines.extend(
        item.strategy
            .as_ref()
            .map(|it| format!("rollout: {}", one_line(&it.text))),
    );
    lines.extend(
        item.notes
            .iter()
            .map(|it| format!("note: {}", one_line(it))),
    );
    lines.extend(item.loss.as_ref().map(|it| {
        format!(
            "{} can destroy {}: `apply` asks, or needs `--destroy {}`",
            it.cause,
            it.holds,
            item.key.id()
        )
    }));
    lines.extend(item.blockers.iter().map(|it| format!("error: {it}")));
    lines
}

fn version_state(item: &Item) -> Option<String> {
    Some(match item.merge.version_state? {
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

/// Formats an item as a row of the Markdown table.
fn row(item: &Item) -> String {
    let impact = item
        .impact
        .as_ref()
        .map(|it| match it.lines(item.key.kind == TOPICS) {
            (heading, effects) if effects.is_empty() => escaped(&heading),
            (_, effects) => Vec::from_iter(effects.iter().map(|it| escaped(it))).join("<br>"),
        });
    let mut attention = Vec::from_iter(
        item.blockers
            .iter()
            .map(|it| format!("**blocked** ({})", code(&it.code))),
    );
    let flags = [
        (item.loss.is_some(), "**destroys data**"),
        (
            item.merge.version_state == Some(VersionState::RolledBack),
            "**rolled back**",
        ),
        (
            item.merge.version_state == Some(VersionState::OnTrial),
            "on trial",
        ),
        (!item.merge.drifted.is_empty(), "drift"),
        (!item.notes.is_empty(), "see the note"),
    ];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set);
    attention.extend(flags.map(|(_, label)| label.to_owned()));
    let resource = code(&item.key.to_string()).replace('|', "\\|");
    let action = item.action.word();
    format!(
        "| {resource} | {action} | {} | {} |\n",
        impact.unwrap_or_default(),
        attention.join(", ")
    )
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
    let mut json = json!({
        "change": item.action.word(),
        "kind": item.key.kind,
        "name": item.key.name,
        "account": item.key.account,
        "fields": item.differences,
        "drift": manual_changes(&item.merge.drifted),
        "conflicts": manual_changes(&item.merge.conflicting),
        "trial": foreign_trial(item),
        "changed_at": item.current.as_ref().filter(|_| has_manual_changes).map(|it| &it.updated_at),
        "version": version_state,
        "impact": item.impact,
        "rollout": item.strategy,
        "destroys": item.loss,
        "notes": item.notes,
        "errors": item.blockers,
    });
    if let Some(members) = json.as_object_mut() {
        members.retain(|_, it| !it.is_null() && it.as_array().is_none_or(|all| !all.is_empty()));
    }
    json
}

/// Returns the length of the longest run of backticks.
fn longest_run(text: &str) -> usize {
    text.split(|it| it != '`')
        .map(str::len)
        .max()
        .unwrap_or_default()
}

/// Formats `text` as a Markdown code span.
fn code(text: &str) -> String {
    let ticks = "`".repeat(longest_run(text) + 1);
    let padding = if ticks.len() > 1 { " " } else { "" };
    format!("{ticks}{padding}{text}{padding}{ticks}")
}

/// Escapes the characters that Markdown would treat as markup.
fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        escaped.extend("\\`*_[]<>|&~#@".contains(character).then_some('\\'));
        escaped.push(character);
    }
    escaped
}

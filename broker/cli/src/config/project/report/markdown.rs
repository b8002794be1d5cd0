//! Formats a plan as a comment for a pull request.

use std::collections::BTreeSet;

use super::{Report, lines};
use crate::config::listing::TOPICS;
use crate::config::project::impact::Impact;
use crate::config::project::item::Item;
use crate::config::project::outcomes::{COLUMNS, Outcomes};
use crate::config::project::table_change::TableChange;
use crate::output::{count, sanitize_text};

/// The text stays within these sizes, in bytes, up to the end of each part. A comment on GitHub
/// takes 65,536 characters.
const TABLES_END: usize = 4_000;
const OUTCOMES_END: usize = 12_000;
const RESOURCES_END: usize = 34_000;
const NOTES_END: usize = 38_000;
const DETAILS_END: usize = 58_000;

/// The most lines that one resource has in its details and in its cell, and their most characters.
const DETAIL_LINES_MAX: usize = 120;
const CELL_LINES_MAX: usize = 12;
const LINE_CHARS_MAX: usize = 600;

impl Report<'_> {
    pub(super) fn markdown(&self) -> String {
        let name = code(&clip(&self.title()));
        let server = code(&clip(&self.server));
        let mut text = format!(
            "### Millrace plan for {name} on {server}\n\n**{}**\n\n",
            self.summary()
        );
        let mut lines = Vec::from_iter(self.plan.tables.iter().map(TableChange::line));
        lines.extend(
            self.plan
                .new_tables
                .iter()
                .flat_map(|table| table.lines(false)),
        );
        let tables = lines.iter().map(|line| escaped(line.trim_start()) + "\n\n");
        add_within(&mut text, tables, TABLES_END, "lookup");
        if let Some(outcomes) = self.plan.outcomes() {
            add_outcomes(&mut text, &outcomes);
        }

        // If the list is cut, it must still show what needs attention.
        let mut items = Vec::from_iter(self.items());
        items.sort_by_key(|item| {
            (
                item.blockers.is_empty(),
                item.loss.is_none(),
                item.warnings.is_empty(),
            )
        });
        if !items.is_empty() {
            text += "| resource | change | impact | attention |\n|---|---|---|---|\n";
            add_within(
                &mut text,
                items.iter().copied().map(row),
                RESOURCES_END,
                "row",
            );
            text.push('\n');
        }

        let notes = self.notes().into_iter().map(|note| escaped(&note) + "\n\n");
        add_within(&mut text, notes, NOTES_END, "note");
        add_within(
            &mut text,
            items.into_iter().filter_map(details),
            DETAILS_END,
            "resource",
        );
        text.trim_end().to_owned() + "\n"
    }
}

fn add_outcomes(text: &mut String, outcomes: &Outcomes) {
    *text += &format!("{}\n\n", outcomes.heading());

    let rows = outcomes.rows();
    if !rows.is_empty() {
        *text += &format!("| {} |\n|---|--:|--:|--:|--:|--:|\n", COLUMNS.join(" | "));
        let rows = rows
            .iter()
            .map(|cells| format!("| {} | {} |\n", escaped(&cells[0]), cells[1..].join(" | ")));
        add_within(text, rows, OUTCOMES_END, "row");
        text.push('\n');
    }
    text.extend(outcomes.remarks().iter().map(|line| escaped(line) + "\n\n"));
}

/// Adds the parts that keep the text within `end` bytes, and counts the others.
fn add_within(text: &mut String, parts: impl Iterator<Item = String>, end: usize, noun: &str) {
    let mut omitted = 0;
    for part in parts.map(|part| sanitize_text(&part)) {
        if text.len() + part.len() <= end {
            *text += &part;
        } else {
            omitted += 1;
        }
    }

    if omitted > 0 {
        *text += &format!(
            "\n*Not shown: {}. `millrace plan` prints all.*\n\n",
            count(omitted, noun)
        );
    }
}

fn details(item: &Item) -> Option<String> {
    let lines = abridge(lines(item), DETAIL_LINES_MAX);
    let body: String = lines.iter().map(|line| to_diff_line(line)).collect();
    let fence = "`".repeat(longest_run(&body).max(2) + 1);
    let heading = code(&item.key.to_string());
    (!lines.is_empty()).then(|| format!("#### {heading}\n\n{fence}diff\n{body}{fence}\n\n"))
}

/// Cuts out the middle of many lines, since the impact and the errors come last.
fn abridge(mut lines: Vec<String>, max: usize) -> Vec<String> {
    if lines.len() > max {
        let middle = max / 2..lines.len() - max / 2;
        let gap = format!("… {} …", count(middle.len() as u64, "more line"));
        lines.splice(middle, [gap]);
    }
    lines.iter().map(|line| clip(line)).collect()
}

fn clip(line: &str) -> String {
    match line.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    }
}

/// Moves the sign of a line to its first column, by which Markdown colours a diff.
fn to_diff_line(line: &str) -> String {
    let content = line.trim_start();
    let Some((sign @ ("+ " | "- "), rest)) = content.split_at_checked(2) else {
        return format!("  {line}\n");
    };
    let indent = &line[..line.len() - content.len()];
    let padding = if indent.is_empty() { "" } else { "  " };
    format!("{sign}{indent}{padding}{rest}\n")
}

/// Formats an item as a row of the Markdown table.
fn row(item: &Item) -> String {
    let resource = code(&item.key.to_string()).replace('|', "\\|");
    let action = item.action.word();
    let impact = match &item.impact {
        Some(impact) => impact_cell(impact, item.key.kind == TOPICS),
        None => String::new(),
    };
    let attention = attention_cell(item);
    format!("| {resource} | {action} | {impact} | {attention} |\n")
}

/// Lists the first effects of an impact. Without effects, it has the heading.
fn impact_cell(impact: &Impact, is_topic: bool) -> String {
    let (heading, effects) = impact.lines(is_topic);
    if effects.is_empty() {
        return escaped(&heading);
    }

    let shown = abridge(effects, CELL_LINES_MAX);
    Vec::from_iter(shown.iter().map(|effect| escaped(effect))).join("<br>")
}

/// Lists the reasons to read the details of an item, the gravest first.
fn attention_cell(item: &Item) -> String {
    let mut attention = Vec::new();
    for name in BTreeSet::from_iter(item.blockers.iter().map(|blocker| &blocker.code)) {
        attention.push(format!("**blocked** ({})", code(name)));
    }
    for name in BTreeSet::from_iter(item.warnings.iter().map(|warning| &warning.code)) {
        attention.push(format!("**warning** ({})", code(name)));
    }

    let flags = [
        (item.loss.is_some(), "**destroys data**"),
        (item.merge.is_rolled_back(), "**rolled back**"),
        (item.merge.is_on_trial(), "on trial"),
        (!item.merge.drifted.is_empty(), "drift"),
        (!item.notes.is_empty(), "see the note"),
    ];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set);
    attention.extend(flags.map(|(_, label)| label.to_owned()));
    attention.join(", ")
}

/// Returns the length of the longest run of backticks.
fn longest_run(text: &str) -> usize {
    let runs = text.split(|letter| letter != '`');
    runs.map(str::len).max().unwrap_or_default()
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
        if "\\`*_[]<>|&~#@".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

//! Prints results as tables, or as the broker's JSON with its members sorted.
//!
//! Standard output has only results. Text from users and events is escaped before it reaches a
//! terminal, and event data is printed as it was sent. Uses no other folder.

mod cells;
mod escape;
pub(crate) mod log_line;
pub(crate) mod printed;
pub(crate) mod unknown;
mod verbatim;

use std::io::{self, IsTerminal, Write};

use anyhow::Result;
use clap::ValueEnum;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use comfy_table::{ContentArrangement, Table};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use serde_json::Value;

pub(crate) use cells::with_pins;
pub(crate) use escape::sanitize_text;
pub use escape::{one_line, safe_json};
pub(crate) use verbatim::{Verbatim, compact, indented, inexact_number};

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputForm {
    /// Human-readable tables
    Table,
    /// JSON
    Json,
    /// Markdown, which only `plan` offers
    #[value(skip)]
    Markdown,
}

/// Prints results on standard output. Notes and progress go to standard error instead.
#[derive(Debug, Clone, Copy)]
pub struct Output {
    form: OutputForm,
}

impl Output {
    /// Creates a printer for the format that `--output` has selected.
    pub fn new(form: OutputForm) -> Self {
        Self { form }
    }

    /// Returns whether results are printed as JSON.
    pub fn is_json(self) -> bool {
        self.form == OutputForm::Json
    }

    pub(crate) fn is_markdown(self) -> bool {
        self.form == OutputForm::Markdown
    }

    /// Prints one object: its fields line by line, in the order in which they are serialized.
    pub fn object(self, object: &impl Serialize) -> Result<()> {
        self.headed_object("", object)
    }

    /// Like [`Output::object`], with a sentence above the table.
    pub fn headed_object(self, sentence: &str, object: &impl Serialize) -> Result<()> {
        let members = cells::ordered_members(&serde_json::to_string(object)?)?;
        let table = || format!("{sentence}\n{}", cells::object_table(&members));
        self.print(object, || table().trim_start().to_owned())
    }

    /// Prints the objects of `response[list]` as rows, or `empty` when there are none. A column is
    /// a field's name, or a path to one (`counters/ready`).
    pub fn rows(self, response: &Value, list: &str, columns: &[&str], empty: &str) -> Result<()> {
        self.print(response, || {
            cells::page_table(response, list, columns, empty)
        })
    }

    /// Like [`Output::rows`], for a page of a list.
    pub(crate) fn items(self, page: &Value, columns: &[&str], empty: &str) -> Result<()> {
        self.rows(page, "items", columns, empty)
    }

    /// Like [`Output::rows`], for a response that contains event data.
    pub(crate) fn event_rows(
        self,
        response: &Verbatim,
        list: &str,
        columns: &[&str],
        empty: &str,
    ) -> Result<()> {
        self.print(response, || {
            cells::page_table(&response.view(), list, columns, empty)
        })
    }

    /// Like [`Output::object`], for a response that contains event data.
    pub(crate) fn event_object(self, response: &Verbatim) -> Result<()> {
        match self.form {
            OutputForm::Json => write_json(response),
            OutputForm::Table | OutputForm::Markdown => self.object(&response.view()),
        }
    }

    /// Prints `items` as rows below `sentence`, or `json` in JSON output.
    pub fn headed_rows(
        self,
        sentence: &str,
        items: &[Value],
        columns: &[&str],
        json: &impl Serialize,
    ) -> Result<()> {
        self.print(json, || match items {
            [] => sentence.to_owned(),
            items => format!("{sentence}\n{}", cells::row_table(items, columns)),
        })
    }

    /// Reports a completed action: prints `sentence`, or `json` in JSON output.
    pub fn done(self, sentence: &str, json: &Value) -> Result<()> {
        self.print(json, || sentence.to_owned())
    }

    /// Prints one item of a stream on its own line, as JSON or as text.
    pub fn line(self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        let mut line = match self.form {
            OutputForm::Json => safe_json(&serde_json::to_string(json)?),
            OutputForm::Table | OutputForm::Markdown => sanitize_text(&text()),
        }
        .replace('\n', " ");
        line.push('\n');
        write(line.as_bytes())
    }

    fn print(self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        match self.form {
            OutputForm::Json => write_json(json),
            OutputForm::Table | OutputForm::Markdown => {
                write((sanitize_text(&text()) + "\n").as_bytes())
            }
        }
    }
}

/// Writes indented JSON to standard output.
pub(crate) fn write_json(json: &impl Serialize) -> Result<()> {
    let text = safe_json(&serde_json::to_string_pretty(json)?) + "\n";
    write(text.as_bytes())
}

/// Formats a number with its noun: `1 event`, `3 deliveries`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    match (number, noun.strip_suffix('y')) {
        (1, _) => format!("1 {noun}"),
        (_, Some(start)) if !start.ends_with(['a', 'e', 'o', 'u']) => {
            format!("{number} {start}ies")
        }
        _ => format!("{number} {noun}s"),
    }
}

/// The width of wrapped text, in characters.
const COLUMNS_MAX: usize = 100;

/// Wraps `text` into lines of at most 100 characters that begin with `indent`. A command in
/// backticks stays on one line, so that it can be copied.
pub fn wrapped(text: &str, indent: &str) -> String {
    let mut lines = vec![indent.to_owned()];
    let mut words = text.split_whitespace();
    while let Some(first) = words.next() {
        let mut word = first.to_owned();
        while word.starts_with("`millrace")
            && word.matches('`').count() == 1
            && let Some(next) = words.next()
        {
            word = format!("{word} {next}");
        }
        let line = lines.last_mut().expect("starts with one line");
        let is_empty = line.len() == indent.len();
        if !is_empty && line.chars().count() + 1 + word.chars().count() > COLUMNS_MAX {
            lines.push(format!("{indent}{word}"));
            continue;
        }
        if !is_empty {
            line.push(' ');
        }
        line.push_str(&word);
    }
    lines.join("\n")
}

/// Writes to standard output. If the reader has closed the pipe, `println!` would panic; this
/// returns an error that [`crate::failure::report`] treats as success.
pub fn write(bytes: &[u8]) -> Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()?;
    Ok(())
}

/// Writes a line to standard error. Unlike `eprintln!`, it does not panic on a closed pipe.
pub fn eprint_line(line: &str) {
    // A failed write to standard error cannot be reported anywhere.
    let _ = writeln!(io::stderr(), "{}", sanitize_text(line));
}

/// Creates a progress bar on standard error. The bar is hidden unless that is a terminal.
pub fn progress(length: u64, unit: &str, verb: &'static str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        // It keeps its length, which callers print in lines of their own.
        return ProgressBar::with_draw_target(Some(length), ProgressDrawTarget::hidden());
    }
    let template = match unit {
        "bytes" => "{msg} {bar:30} {bytes}/{total_bytes} {bytes_per_sec} {eta}",
        _ => "{msg} {bar:30} {human_pos}/{human_len} {per_sec} {eta}",
    };
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(length)
        .with_style(style)
        .with_message(verb)
}

/// Creates an empty table in the style that all commands use.
pub fn table() -> Table {
    let mut table = Table::new();
    table
        .load_style(UTF8_FULL_CONDENSED)
        .set_content_arrangement(ContentArrangement::Dynamic);
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_progress_bar_has_a_length_without_a_terminal_too() {
        let bar = progress(0, "events", "redoing");
        bar.inc_length(900);
        assert_eq!(bar.length(), Some(900));
    }

    #[test]
    fn only_a_count_of_one_is_singular() {
        assert_eq!(count(1, "delivery"), "1 delivery");
        assert_eq!(count(0, "delivery"), "0 deliveries");
        assert_eq!(count(2, "key"), "2 keys");
        assert_eq!(count(2, "event"), "2 events");
    }
}

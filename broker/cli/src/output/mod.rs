//! What commands print: a table for people, or the broker's JSON with its members sorted. Event
//! data is printed as it was sent.

mod escape;
pub(crate) mod log_line;
mod verbatim;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};

use anyhow::Result;
use clap::ValueEnum;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use comfy_table::{ContentArrangement, Table};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

pub(crate) use escape::harmless;
pub use escape::{one_line, safe_json};
pub(crate) use verbatim::{Verbatim, compact, indented, inexact_number};

/// Longest text of a table's cell, in characters; JSON output shows everything.
const CELL_CHARS_MAX: usize = 160;

/// Form of the output.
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

/// Prints results on standard output in one form; everything else that a command says goes to
/// standard error.
#[derive(Debug, Clone, Copy)]
pub struct Output {
    form: OutputForm,
}

impl Output {
    /// An output of this form.
    pub fn new(form: OutputForm) -> Self {
        Self { form }
    }

    /// Whether programs read this output.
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

    /// As [`Output::object`], with a sentence for people above the table.
    pub fn headed_object(self, sentence: &str, object: &impl Serialize) -> Result<()> {
        let pairs = ordered(&serde_json::to_string(object)?)?;
        let table = || format!("{sentence}\n{}", fields(&pairs));
        self.print(object, || table().trim_start().to_owned())
    }

    /// Prints the objects of `answer[list]` as rows, or `empty` when there are none. A column is a
    /// field's name, or a path to one (`counters/ready`).
    pub fn rows(self, answer: &Value, list: &str, columns: &[&str], empty: &str) -> Result<()> {
        self.print(answer, || page(answer, list, columns, empty))
    }

    /// As [`Output::rows`], for a page of a list.
    pub(crate) fn items(self, page: &Value, columns: &[&str], empty: &str) -> Result<()> {
        self.rows(page, "items", columns, empty)
    }

    /// As [`Output::rows`], for a response that contains event data.
    pub(crate) fn event_rows(
        self,
        response: &Verbatim,
        list: &str,
        columns: &[&str],
        empty: &str,
    ) -> Result<()> {
        self.print(response, || page(&response.view(), list, columns, empty))
    }

    /// As [`Output::object`], for a response that contains event data.
    pub(crate) fn event_object(self, response: &Verbatim) -> Result<()> {
        match self.form {
            OutputForm::Json => write_json(response),
            OutputForm::Table | OutputForm::Markdown => self.object(&response.view()),
        }
    }

    /// Prints `items` as rows below a sentence for people, or `json` for programs.
    pub fn headed_rows(
        self,
        sentence: &str,
        items: &[Value],
        columns: &[&str],
        json: &impl Serialize,
    ) -> Result<()> {
        self.print(json, || match items {
            [] => sentence.to_owned(),
            items => format!("{sentence}\n{}", rows(items, columns)),
        })
    }

    /// Prints what was done: a sentence, or the JSON beside it.
    pub fn done(self, sentence: &str, json: &Value) -> Result<()> {
        self.print(json, || sentence.to_owned())
    }

    /// Prints one item of an endless list on a line of its own: as JSON, or as text.
    pub fn line(self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        let mut line = match self.form {
            OutputForm::Json => safe_json(&serde_json::to_string(json)?),
            OutputForm::Table | OutputForm::Markdown => harmless(&text()),
        }
        .replace('\n', " ");
        line.push('\n');
        write(line.as_bytes())
    }

    fn print(self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        match self.form {
            OutputForm::Json => write_json(json),
            OutputForm::Table | OutputForm::Markdown => {
                write((harmless(&text()) + "\n").as_bytes())
            }
        }
    }
}

/// Writes indented JSON to standard output.
pub(crate) fn write_json(json: &impl Serialize) -> Result<()> {
    let text = safe_json(&serde_json::to_string_pretty(json)?) + "\n";
    write(text.as_bytes())
}

/// A number with its noun: `1 event`, `3 deliveries`.
pub(crate) fn count(number: u64, thing: &str) -> String {
    match (number, thing.strip_suffix('y')) {
        (1, _) => format!("1 {thing}"),
        (_, Some(start)) if !start.ends_with(['a', 'e', 'o', 'u']) => {
            format!("{number} {start}ies")
        }
        _ => format!("{number} {thing}s"),
    }
}

/// Longest line of a text for people, in characters.
const COLUMNS_MAX: usize = 100;

/// The words of a text in lines of at most 100 characters, each of which begins with `start`. A
/// command in backticks stays on one line, so that it can be copied.
pub fn wrapped(text: &str, start: &str) -> String {
    let mut lines = vec![start.to_owned()];
    let mut words = text.split_whitespace();
    while let Some(first) = words.next() {
        let mut word = first.to_owned();
        while word.starts_with("`millrace")
            && word.matches('`').count() == 1
            && let Some(next) = words.next()
        {
            word = format!("{word} {next}");
        }
        let line = lines.last_mut().expect("there is one at least");
        let is_new = line.len() == start.len();
        if !is_new && line.chars().count() + 1 + word.chars().count() > COLUMNS_MAX {
            lines.push(format!("{start}{word}"));
            continue;
        }
        if !is_new {
            line.push(' ');
        }
        line.push_str(&word);
    }
    lines.join("\n")
}

/// Writes to standard output. `println!` would panic when the reader has gone; this is an error
/// that `main` forgives.
pub fn write(bytes: &[u8]) -> Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()?;
    Ok(())
}

/// Writes a line to standard error. `eprintln!` would panic when the reader has gone.
pub fn tell(line: &str) {
    // A write error means that nobody reads the line, so it is ignored.
    let _ = writeln!(io::stderr(), "{}", harmless(line));
}

/// A progress bar on standard error; invisible when that is no terminal.
pub fn progress(length: u64, unit: &str, verb: &'static str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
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

/// An empty table, as all commands print them.
pub fn table() -> Table {
    let mut table = Table::new();
    table
        .load_style(UTF8_FULL_CONDENSED)
        .set_content_arrangement(ContentArrangement::Dynamic);
    table
}

fn fields(pairs: &[(String, Value)]) -> String {
    let mut table = table();
    let has_pipeline = pairs.iter().any(|(name, _)| name == "plugins");
    for (name, value) in pairs {
        if has_pipeline && name == "plugin" {
            continue;
        }
        for (name, value) in stages(name, value).unwrap_or_else(|| parts(name, value)) {
            let text = cell(&name, Some(value));
            table.add_row([name.replace('_', " "), text]);
        }
    }
    table.to_string()
}

/// The plugin or pipeline of a subscription as rows: each stage, then its configuration.
fn stages<'a>(name: &str, value: &'a Value) -> Option<Vec<(String, &'a Value)>> {
    let stages = match (name, value) {
        ("plugin", Value::Object(_)) => vec![(name.to_owned(), value)],
        ("plugins", Value::Array(stages)) if stages.first().and_then(plugin).is_some() => {
            let names = (1..=stages.len()).map(|number| format!("stage {number}"));
            names.zip(stages).collect()
        }
        _ => return None,
    };
    let mut rows = Vec::new();
    for (name, stage) in stages {
        let config = parts(&format!("{name} config"), &stage["config"]);
        rows.push((name, stage));
        rows.extend(config.into_iter().filter(|(_, value)| !value.is_null()));
    }
    Some(rows)
}

/// A field that holds plain values (`counters`, `dead_letter`) as one row for each; any other field
/// as it is.
fn parts<'a>(name: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
    let is_plain = |value: &Value| !value.is_object() && !value.is_array();
    match value.as_object() {
        Some(object) if !object.is_empty() && object.values().all(is_plain) => object
            .iter()
            .map(|(inner, value)| (format!("{name} {inner}"), value))
            .collect(),
        _ => vec![(name.to_owned(), value)],
    }
}

/// The fields of a JSON object in their order; a `Value` would sort them. `null` has none.
fn ordered(json: &str) -> Result<Vec<(String, Value)>> {
    let members: Option<BTreeMap<String, &RawValue>> = serde_json::from_str(json)?;
    let mut members = Vec::from_iter(members.unwrap_or_default());
    // The values are slices of `json`, so their addresses give the order.
    members.sort_by_key(|(_, value)| value.get().as_ptr());
    let parse = |(name, value): (String, &RawValue)| Ok((name, serde_json::from_str(value.get())?));
    members.into_iter().map(parse).collect()
}

/// The objects of `response[list]` as rows, and how to get the next page.
fn page(response: &Value, list: &str, columns: &[&str], empty: &str) -> String {
    let items = response[list].as_array().map(Vec::as_slice);
    let mut text = match items.unwrap_or_default() {
        [] => empty.to_owned(),
        items => rows(items, columns),
    };
    if let Some(next) = response["next"].as_str() {
        text.push_str(&format!("\nmore: --after {next}"));
    }
    text
}

/// A column is the path of a member, or `PATH as TITLE`.
fn rows(items: &[Value], columns: &[&str]) -> String {
    let mut table = table();
    let title = |column: &&str| {
        let name = column.strip_prefix("counters/").unwrap_or(column);
        let name = name.split_once(" as ").map_or(name, |(_, title)| title);
        name.replace(['/', '_'], " ")
    };
    table.set_header(columns.iter().map(title));
    for item in items {
        table.add_row(columns.iter().map(|column| {
            let column = &column.split(" as ").next().unwrap_or(column);
            let value = item
                .pointer(&format!("/{column}"))
                .filter(|it| !it.is_null());
            // A pipeline stands in the column of a single plugin.
            let pipeline = item
                .get("plugins")
                .filter(|_| ["plugin", "to"].contains(column));
            // So does the pause of a queue's push.
            let push = item.pointer("/push/paused");
            let push = push.filter(|it| *column == "paused" && **it == true);
            short(column, cell(column, push.or(value).or(pipeline)))
        }));
    }
    table.to_string()
}

/// The text of a field. Event data and plugin configurations stay JSON.
fn cell(field: &str, value: Option<&Value>) -> String {
    let text = match value {
        None | Some(Value::Null) => "–".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) if field.ends_with("data") || field.ends_with(" config") => other.to_string(),
        Some(other) => words(other).unwrap_or_else(|| other.to_string()),
    };
    match text.char_indices().nth(CELL_CHARS_MAX) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

/// A time without its fractions, with a place where a narrow terminal can break the line.
fn short(column: &str, text: String) -> String {
    match text.split_once('T') {
        Some((day, time)) if column.ends_with("at") && text.ends_with('Z') => {
            let seconds = time.split('.').next().unwrap_or(time);
            format!("{day} {}Z", seconds.trim_end_matches('Z'))
        }
        _ => text,
    }
}

/// A list of texts, or destinations as commands take them; nothing for other JSON.
fn words(value: &Value) -> Option<String> {
    match value {
        Value::Array(items) if items.is_empty() => Some("–".to_owned()),
        Value::Array(items) if items[0].is_string() => {
            let items: Option<Vec<_>> = items.iter().map(Value::as_str).collect();
            Some(items?.join(", "))
        }
        Value::Array(items) if items[0].get("config").is_some() => {
            let stages: Option<Vec<_>> = items.iter().map(plugin).collect();
            Some(stages?.join(" | "))
        }
        Value::Array(items) => {
            let statements: Option<Vec<_>> = items.iter().map(statement).collect();
            Some(statements?.join("\n"))
        }
        _ => destinations(value).or_else(|| plugin(value)),
    }
}

/// A statement of a policy, as in `allow queue:get on queue/orders-*`.
fn statement(value: &Value) -> Option<String> {
    let list = |field: &str| {
        let items = value[field].as_array()?.iter().map(Value::as_str);
        Some(items.collect::<Option<Vec<_>>>()?.join(", "))
    };
    let (effect, actions) = (value["effect"].as_str()?, list("actions")?);
    let from = list("from").map_or_else(String::new, |from| format!(" from {from}"));
    Some(format!(
        "{effect} {actions} on {}{from}",
        list("resources")?
    ))
}

/// The plugin of a subscription, without its configuration: `NAME@VERSION`.
fn plugin(value: &Value) -> Option<String> {
    let (name, version) = (value["name"].as_str()?, value["version"].as_str()?);
    Some(format!("{name}@{version}"))
}

/// `QUEUE`, `topic:TOPIC`, or `NAME=QUEUE` for each destination of a router.
fn destinations(to: &Value) -> Option<String> {
    let fields = to.as_object().filter(|fields| fields.len() == 1)?;
    let (kind, to) = fields.iter().next()?;
    match kind.as_str() {
        "queue" => to.as_str().map(str::to_owned),
        "topic" => Some(format!("topic:{}", to.as_str()?)),
        "destinations" => {
            let all = to.as_object()?.iter();
            let all = all.map(|(name, to)| Some(format!("{name}={}", destinations(to)?)));
            Some(all.collect::<Option<Vec<_>>>()?.join(", "))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rows_follow_paths_and_mark_what_is_missing() {
        let items = [
            json!({"name": "a", "counters": {"ready": 3}}),
            json!({"name": "b"}),
        ];
        let text = rows(&items, &["name", "counters/ready"]);
        assert!(text.contains("│ name ┆ ready │"), "{text}");
        assert!(text.contains("│ a    ┆ 3     │"), "{text}");
        assert!(text.contains("│ b    ┆ –     │"), "{text}");
    }

    #[test]
    fn plain_values_within_a_field_are_rows_of_their_own() {
        let counters = json!({"ready": 3, "leased": 0});
        let names = |name, value: &Value| -> Vec<String> {
            parts(name, value)
                .into_iter()
                .map(|(name, _)| name)
                .collect()
        };
        assert_eq!(
            names("counters", &counters),
            ["counters leased", "counters ready"]
        );
        assert_eq!(names("schema", &json!({"properties": {}})), ["schema"]);
        assert_eq!(names("to", &json!({})), ["to"]);
    }

    #[test]
    fn fields_keep_their_order() {
        let pairs = ordered(r#"{"z": 1, "a": null}"#).expect("an object");
        assert_eq!(
            pairs,
            [("z".to_owned(), json!(1)), ("a".to_owned(), Value::Null)]
        );
    }

    #[test]
    fn times_of_a_list_have_whole_seconds() {
        let items = [json!({"next_at": "2030-01-31T08:00:00.123Z", "name": "T.Z"})];
        let text = rows(&items, &["next_at", "name"]);
        assert!(text.contains("│ 2030-01-31 08:00:00Z ┆ T.Z  │"), "{text}");
    }

    #[test]
    fn lists_and_destinations_are_words_and_data_is_json() {
        let text = |field: &str, value: Value| cell(field, Some(&value));
        assert_eq!(text("to", json!(["a", "b"])), "a, b");
        assert_eq!(text("to", json!([])), "–");
        assert_eq!(text("to", json!({"queue": "a"})), "a");
        let routes = json!({"destinations": {"eu": {"queue": "a"}, "us": {"topic": "b"}}});
        assert_eq!(text("to", routes), "eu=a, us=topic:b");
        let plugin = json!({"name": "router", "version": "1.0.0", "config": {"rules": []}});
        assert_eq!(text("plugin", plugin), "router@1.0.0");
        let statements = json!([
            {"effect": "allow", "actions": ["queue:get", "queue:ack"], "resources": ["queue/a*"]},
            {"effect": "deny", "actions": ["*"], "resources": ["cluster"], "from": ["10.0.0.0/8"]},
        ]);
        assert_eq!(
            text("statements", statements),
            "allow queue:get, queue:ack on queue/a*\ndeny * on cluster from 10.0.0.0/8"
        );
        assert_eq!(text("filter", json!({"tags": ["a"]})), r#"{"tags":["a"]}"#);
        assert_eq!(text("event/data", json!(["a"])), r#"["a"]"#);
    }

    #[test]
    fn one_thing_has_no_plural() {
        assert_eq!(count(1, "delivery"), "1 delivery");
        assert_eq!(count(0, "delivery"), "0 deliveries");
        assert_eq!(count(2, "key"), "2 keys");
        assert_eq!(count(2, "event"), "2 events");
    }

    #[test]
    fn long_cells_are_cut_between_characters() {
        let text = cell("reason", Some(&Value::String("ü".repeat(500))));
        assert_eq!(text.chars().count(), CELL_CHARS_MAX + 1);
    }
}

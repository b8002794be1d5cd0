//! Keeps the reference pages for commands, settings and error codes in `broker/docs` up to date.
//! These tests generate the text below each page's marker.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use clap::{Arg, Command};
use millrace_cli::output::wrapped;
use millrace_gateway::{CODES, Code, REASONS};

use super::whole_definition;
use crate::code::{FOUND, place};

/// Separates the hand-written part of a page from the generated one.
const MARK: &str = "<!-- Written by a test: UPDATE=1 cargo test --workspace --bin millrace -->\n";

/// Compares what follows the mark of a page, or writes it with `UPDATE=1`.
fn compare(page: &str, made: &str) {
    let path = Path::new("../docs/reference").join(page);
    let text = fs::read_to_string(&path).expect("a page");
    let (head, rest) = text.split_once(MARK).expect("the page has the mark");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, format!("{head}{MARK}\n{made}")).expect("the page can be written");
        return;
    }
    let is_same = rest.trim() == made.trim();
    assert!(is_same, "{page} is not as the program: run {MARK}");
}

#[test]
fn every_command_is_on_its_page() {
    let mut program = whole_definition();
    program.build();
    let mut made = String::new();
    for command in shown(&program) {
        section(&mut made, command, 2);
    }
    compare("commands.md", &made);
}

#[test]
fn every_setting_is_on_its_page() {
    let mut program = whole_definition();
    program.build();
    let serve = program.find_subcommand("serve").expect("a command");
    let mut made = String::new();
    let settings: Vec<&Arg> = serve.get_arguments().filter(|it| is_own(it)).collect();
    let group = |setting: &Arg| setting.get_help_heading().unwrap_or("General").to_owned();
    let mut groups: Vec<String> = Vec::new();
    for setting in &settings {
        if !groups.contains(&group(setting)) {
            groups.push(group(setting));
        }
    }
    for heading in groups {
        let _ = writeln!(made, "## {heading}\n");
        let own = settings.iter().filter(|it| group(it) == heading);
        own.for_each(|setting| made += &setting_entry(setting));
    }
    compare("settings.md", &made);
}

#[test]
fn every_error_code_is_on_its_page() {
    let mut made = String::new();
    let mut status = 0;
    for code in CODES {
        if code.status != status {
            status = code.status;
            let title = place(code);
            let _ = writeln!(made, "## {}\n", title.trim_start_matches("status "));
        }
        made += &code_entry(code);
    }
    made += "## Reasons of parked events\n\n";
    made += "When a plugin fails on an event, the event is parked with one of these codes or with \
             a code\ndefined by the plugin. Some of them also explain why an event was dropped or \
             a state migration\nfailed.\n\n";
    REASONS.iter().for_each(|code| made += &code_entry(code));
    made += "## Codes of commands\n\n";
    made += "The CLI reports these errors itself, without contacting a broker.\n\n";
    FOUND.iter().for_each(|code| made += &code_entry(code));
    compare("errors.md", &made);
}

fn code_entry(code: &Code) -> String {
    let text = wrapped(&format!("{} {}", code.about, code.fix), "");
    format!("### `{}`\n\n{text}\n\n", code.name)
}

fn setting_entry(setting: &Arg) -> String {
    let (about, default) = about(setting);
    let key = setting.get_id();
    let variable = setting.get_env().expect("each has one").to_string_lossy();
    let default = default.map_or_else(String::new, |it| format!(" Default: {it}."));
    let flag = flag(setting);
    let forms = wrapped(&format!("`{flag}`, `{variable}`.{default}"), "");
    format!("### `{key}`\n\n{forms}\n\n{}\n\n", wrapped(&about, ""))
}

/// The subcommands that are not hidden.
fn shown(command: &Command) -> impl Iterator<Item = &Command> {
    let is_shown = |it: &&Command| !it.is_hide_set() && it.get_name() != "help";
    command.get_subcommands().filter(is_shown)
}

/// A command and all below it.
fn section(made: &mut String, command: &Command, level: usize) {
    let about = command.get_long_about().or_else(|| command.get_about());
    let about = about.map(ToString::to_string).unwrap_or_default();
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage: ");
    let name = command.get_bin_name().unwrap_or_default();
    let about = match about.split_once("\n\n") {
        Some((summary, details)) => prose(&format!("{}. {details}", summary.trim_end_matches('.'))),
        None => prose(&about),
    };
    let about = about.trim_end_matches('.');
    let _ = write!(made, "{} {name}\n\n{about}.\n\n", "#".repeat(level));
    if shown(command).next().is_none() {
        let _ = write!(made, "```text\n{usage}\n```\n\n");
    }
    // The settings of the broker have a page of their own.
    let arguments = command.get_arguments().filter(|it| is_own(it));
    let rows: Vec<String> = arguments.map(row).collect();
    if ["millrace serve", "millrace config show"].contains(&name) {
        made.push_str("[Settings](settings.md) explains each option.\n\n");
    } else if !rows.is_empty() {
        let _ = write!(made, "| option | meaning |\n|---|---|\n{}\n", rows.concat());
    }
    if let Some(examples) = command.get_after_help() {
        let examples = examples.to_string();
        let _ = write!(made, "```text\n{}\n```\n\n", examples.trim());
    }
    for command in shown(command) {
        section(made, command, 3);
    }
}

/// Whether an argument belongs to its command alone.
fn is_own(argument: &Arg) -> bool {
    let general = ["help", "version"].contains(&argument.get_id().as_str());
    let heading = argument.get_help_heading().unwrap_or_default();
    !general && !argument.is_hide_set() && !heading.starts_with("Broker and output")
}

fn row(argument: &Arg) -> String {
    let (about, default) = about(argument);
    let default = default.map_or_else(String::new, |it| format!(" Default: {it}."));
    let cell = format!("{about}{default}").replace('|', "\\|");
    format!("| `{}` | {cell} |\n", flag(argument).replace('|', "\\|"))
}

/// An option with its value, or the name of an argument.
fn flag(argument: &Arg) -> String {
    let values = argument.get_value_names().unwrap_or_default();
    let values: Vec<&str> = values.iter().map(clap::builder::Str::as_str).collect();
    let takes_value = argument.get_action().takes_values();
    match argument.get_long() {
        Some(long) if takes_value => format!("--{long} {}", values.join(" ")),
        Some(long) => format!("--{long}"),
        None => values.join(" "),
    }
}

/// What an argument means, in sentences, and its default.
fn about(argument: &Arg) -> (String, Option<String>) {
    let short = argument.get_help().map(ToString::to_string);
    let short = short.unwrap_or_default().replace('\n', " ");
    let (first, default) = match short.split_once(" [default: ") {
        Some((first, rest)) => (first, rest.strip_suffix(']')),
        None => (short.as_str(), None),
    };
    let long = argument.get_long_help().map(ToString::to_string);
    let long = long.unwrap_or_default();
    let more = long.split_once("\n\n").map_or("", |(_, more)| more);
    let mut text = format!("{first}. {}", prose(more));
    let choices = argument.get_possible_values();
    let choices = choices.iter().filter(|it| !it.is_hide_set());
    let choices = choices.filter_map(|it| Some((it.get_name(), it.get_help()?)));
    for (name, about) in choices {
        let _ = write!(text, " `{name}`: {}.", prose(&about.to_string()));
    }
    (text.trim().to_owned(), default.map(str::to_owned))
}

/// Converts a help text to one paragraph of Markdown, with `<` escaped.
fn prose(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").replace('<', "\\<")
}

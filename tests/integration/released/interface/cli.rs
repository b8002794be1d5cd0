//! The facts of the command line, read from the help of the program, and those of its settings.

use millrace_tests::Cli;
use serde_json::{Value, json};

use super::{Facts, lost};

/// The help of an argument is indented further than this, and the argument itself is not.
const ARGUMENT_INDENT_MAX: usize = 6;

/// The standard output of the program; empty if it fails.
fn run(args: &[&str]) -> String {
    Cli::new(args).run().stdout
}

/// The facts of each command that has a heading on the page of commands.
pub(super) fn commands(page: &str) -> Facts {
    let headings = page.lines().filter(|line| line.starts_with("##"));
    let names = headings.filter_map(|line| Some(line.split_once("# millrace ")?.1));
    let of_command = |name: &str| {
        let args: Vec<_> = name.split(' ').chain(["--help"]).collect();
        command(name, &run(&args))
    };
    names.flat_map(of_command).collect()
}

fn command(name: &str, help: &str) -> Facts {
    let mut facts = Facts::new();
    if help.contains(&format!("Usage: millrace {name}")) {
        facts.insert(format!("command {name}: exists"));
    }
    // One heading names the variables of all client commands: `MILLRACE_SERVER, _PROFILE, …`.
    let shared = help
        .split_once("(also MILLRACE")
        .and_then(|it| it.1.split_once(')'));
    for variable in shared.into_iter().flat_map(|(list, _)| list.split(", ")) {
        facts.insert(format!("command {name}: variable MILLRACE{variable}"));
    }
    let mut position = 0;
    for (form, text) in arguments(help) {
        let (mut flags, mut value) = (Vec::new(), "");
        for word in form.split([' ', ',']).filter(|word| !word.is_empty()) {
            let (flag, rest) = word.split_at(word.find(['<', '[']).unwrap_or(word.len()));
            flags.extend(Some(flag.to_owned()).filter(|flag| !flag.is_empty()));
            value = if rest.is_empty() { value } else { rest };
        }
        if flags.is_empty() {
            position += 1;
            flags.push(format!("argument {position}"));
            if value.starts_with('[') {
                facts.insert(format!("command {name} argument {position}: optional"));
            }
            value = value.trim_matches(['<', '>', '[', ']', '.']);
        }
        let mut found = vec![if value.is_empty() { "no value" } else { value }.to_owned()];
        found.extend(details(&text));
        for flag in flags
            .iter()
            .filter(|it| !["-h", "--help", "-V", "--version"].contains(&it.as_str()))
        {
            facts.extend(
                found
                    .iter()
                    .map(|it| format!("command {name} {flag}: {it}")),
            );
        }
    }
    facts
}

/// Each argument as it is written, such as `-n, --limit <N>`, with its help on one line.
fn arguments(help: &str) -> Vec<(String, String)> {
    let (mut found, mut is_open) = (Vec::<(String, String)>::new(), false);
    for line in help.lines().take_while(|line| !line.starts_with("Example")) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if (2..=ARGUMENT_INDENT_MAX).contains(&indent) && text.starts_with(['-', '<', '[']) {
            let (form, text) = text.split_once("  ").unwrap_or((text, ""));
            found.push((form.to_owned(), text.trim().to_owned()));
            is_open = true;
        } else if indent <= ARGUMENT_INDENT_MAX && !text.is_empty() {
            is_open = false;
        } else if let Some((_, help)) = found.last_mut().filter(|_| is_open) {
            help.extend([" ", text]);
        }
    }
    found
}

/// The environment variable and the possible values in the help of an argument.
fn details(text: &str) -> Vec<String> {
    let between = |from, to: &[char]| Some(text.split_once(from)?.1.split(to).next()?.trim());
    let variable = between("[env:", &['=', ']']).map(|name| format!("variable {name}"));
    let short = between("[possible values:", &[']'])
        .into_iter()
        .flat_map(|it| it.split(','));
    let long = text.split_once("Possible values:").into_iter();
    let long = long.flat_map(|(_, list)| list.split(" - ").skip(1));
    let long = long.filter_map(|item| item.split([':', ' ']).next());
    let values = short
        .chain(long)
        .map(|value| format!("value {}", value.trim()));
    variable.into_iter().chain(values).collect()
}

/// The keys of the configuration file. Their flags and variables are facts of `serve`.
pub(super) fn settings() -> Facts {
    let shown = run(&["config", "show", "--output", "json"]);
    setting_types(&serde_json::from_str(&shown).unwrap())
}

fn setting_types(shown: &Value) -> Facts {
    let mut facts = Facts::new();
    for row in shown["settings"].as_array().unwrap() {
        let name = row["setting"].as_str().unwrap();
        let kind = match row["value"] {
            Value::Null => "exists",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "table",
        };
        facts.extend(["exists", kind].map(|it| format!("setting {name}: {it}")));
    }
    facts
}

#[test]
fn planted_changes_of_a_command_are_found_and_additions_are_not() {
    let help = "Usage: millrace list [OPTIONS] <NAME>\n\nArguments:\n  <NAME>  A name\n\n\
        Options:\n  -n, --limit <N>  Rows [env: LIMIT=]\n      --all\n          Everything\n      \
        --output <FORM>  Form [possible\n                       values: table, json]\n";
    let lost = |from, to| {
        lost(
            &command("list", help),
            &command("list", &help.replace(from, to)),
        )
    };
    assert!(lost("      --all\n", "      --new <X>  New\n      --all\n").is_empty());
    assert!(lost("table, json", "table, csv, json").is_empty());
    assert_eq!(lost("--all", "--every"), ["command list --all: no value"]);
    assert_eq!(
        lost("--all", "--all <BOOL>"),
        ["command list --all: no value"]
    );
    assert_eq!(lost("<FORM>", "<FILE>"), ["command list --output: <FORM>"]);
    assert_eq!(
        lost("table, json", "table"),
        ["command list --output: value json"]
    );
    assert_eq!(
        lost("  <NAME>  A name\n", ""),
        ["command list argument 1: NAME"]
    );
    assert_eq!(lost("-n, ", "    ").len(), 2, "its value and its variable");
    assert_eq!(lost("LIMIT=", "ROWS=").len(), 2, "of both flags");
    assert_eq!(lost("millrace list", "millrace"), ["command list: exists"]);
}

#[test]
fn a_removed_setting_and_another_type_are_found() {
    let shown =
        |name, value| setting_types(&json!({"settings": [{"setting": name, "value": value}]}));
    let released = shown("groups", json!(1));
    assert!(lost(&released, &shown("groups", json!(4))).is_empty());
    assert_eq!(
        lost(&released, &shown("groups", json!("1"))),
        ["setting groups: number"]
    );
    assert_eq!(lost(&released, &shown("shards", json!(1))).len(), 2);
}

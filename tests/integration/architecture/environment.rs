//! No test sees the settings or the saved profiles of whoever runs it.

use std::fs;

use millrace_tests::Cli;
use regex::Regex;

use super::{relative, sources};

/// The product's code that starts processes, the harness, and other workspaces.
const MAY_START_PROCESSES: [&str; 11] = [
    "broker/cli/src/input/credentials.rs",
    "broker/cli/src/authoring/cargo.rs",
    "broker/cli/src/authoring/go.rs",
    "broker/cli/src/authoring/project.rs",
    "broker/cli/src/client/process.rs",
    "broker/platform/src/portable.rs",
    "broker/server/build.rs",
    "plugins/guests/",
    "plugins/host/src/compile/process.rs",
    "tests/rivals/",
    "tests/support/src/environment.rs",
];

/// A test that the harness starts in a process of its own, and another workspace.
const MAY_PARSE_WITH_VARIABLES: [&str; 2] = ["broker/server/src/allocations.rs", "tests/rivals/"];

/// The Rust files outside `allowed` whose text `offends`.
fn offenders(allowed: &[&str], offends: impl Fn(&str) -> bool) -> Vec<String> {
    sources(".rs")
        .filter(|file| offends(&fs::read_to_string(file).expect("text")))
        .map(|file| relative(&file))
        .filter(|path| !allowed.iter().any(|it| path.starts_with(it)))
        .collect()
}

#[test]
fn tests_start_processes_through_the_harness() {
    let imports = Regex::new(r"process::(\{[^}]*)?\bCommand\b").unwrap();
    let creates = Regex::new(r"([^:\w]|process::)Command::new\(").unwrap();
    let found = offenders(&MAY_START_PROCESSES, |text| {
        imports.is_match(text) && creates.is_match(text)
    });
    assert!(
        found.is_empty(),
        "use `Cli` or `millrace_tests::command`, or list code of the product here: {found:?}"
    );
}

#[test]
fn tests_parse_command_lines_without_variables() {
    let parses = Regex::new(r"(get_matches|parse)_from(_mut)?\(").unwrap();
    let found = offenders(&MAY_PARSE_WITH_VARIABLES, |text| {
        parses.is_match(text) && !text.contains("without_variables(")
    });
    assert!(found.is_empty(), "use `without_variables`: {found:?}");
}

#[test]
fn a_process_gets_only_the_listed_variables() {
    let executable = std::env::current_exe().unwrap();
    let target = executable.ancestors().nth(6).unwrap().to_str().unwrap();
    let list = include_str!("../../support/variables").replace("{target}", target);
    let printed = Cli::program("env").ok();
    for variable in printed.lines() {
        let name = variable.split('=').next().expect("a name");
        assert!(
            list.lines().any(|it| it == name || it == variable),
            "{name}"
        );
    }
    // Without it, a command would find the home directory in the user database.
    assert!(printed.lines().any(|it| it.starts_with("HOME=")));
}

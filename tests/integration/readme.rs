//! The first pages of the README, command for command.

use std::fs;

use millrace_tests::{Broker, repository};

use crate::pages::check;

/// The chapters whose commands a newcomer types one after the other, on a broker that was just
/// started.
const CHAPTERS: [&str; 4] = [
    "The first minute",
    "Route events with a plugin",
    "The same with curl",
    "Web hooks",
];

#[test]
#[ignore = "needs curl and jq; run by tests/run integration"]
fn the_first_pages_do_what_they_say() {
    let readme = readme();
    let chapters = CHAPTERS.map(|title| chapter(&readme, title));
    check(
        &repository().join("README.md"),
        &chapters.concat(),
        repository(),
    );
}

#[test]
#[ignore = "needs curl and jq; run by tests/run integration"]
fn three_nodes_with_certificates_and_an_account_start_as_printed() {
    // The reader has no variables. The nodes end with the shell, also one that waits in vain.
    let shell = "\n```sh\nunset MILLRACE_SERVER; export XDG_CONFIG_HOME=$PWD\n\
                 trap 'kill -9 $(jobs -p)' EXIT\n\
                 sleep() { [ $SECONDS -lt 120 ] && command sleep \"$@\"; }\n```\n";
    let text = format!("{shell}{}", chapter(&readme(), "Three nodes"));
    let folder = tempfile::tempdir().expect("a folder");
    check(&repository().join("README.md"), &text, folder.path());
}

#[test]
fn the_metrics_of_the_readme_exist() {
    let broker = Broker::start();
    let served = broker.client().get("/metrics").text();
    let readme = readme();
    let rows = chapter(&readme, "Watching a broker").split('`');
    let names: Vec<&str> = rows.filter(|word| word.starts_with("millrace_")).collect();
    assert!(names.len() >= 5, "{names:?}");
    for name in names {
        let family = name.trim_end_matches("_total");
        assert!(served.contains(family), "{name} is not in /metrics");
    }
}

fn readme() -> String {
    fs::read_to_string(repository().join("README.md")).expect("the README")
}

/// What stands below a title, up to the next one.
fn chapter<'a>(readme: &'a str, title: &str) -> &'a str {
    let start = format!("\n## {title}\n");
    let (_, text) = readme.split_once(&start).expect(title);
    text.split("\n## ").next().expect("a first part")
}

//! `GET /`: the front page of a broker.

use std::fmt::Write as _;

use millrace_tests::{Broker, Cli};

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn the_commands_of_the_readme_work_as_shown() {
    let broker = Broker::start();
    let page = broker.client().get("/").with(200).text();
    let commands: Vec<_> = page
        .lines()
        .filter_map(|line| line.strip_prefix("  "))
        .collect();
    assert!(commands.len() >= 5, "{page}");
    // The commands as they are, but for curl's exit code, which should tell of refusals.
    let mut script =
        "set -euo pipefail\ncurl() { command curl -sS --fail-with-body \"$@\"; }\n".to_owned();
    for command in commands {
        assert!(command.contains(broker.url()), "{command}");
        let _ = writeln!(script, "{command}");
    }
    let said = Cli::program("bash").args(["-c", &script]).ok();
    let received = said.rsplit("{\"messages\":[").next().expect("an answer");
    assert!(received.contains("{\"total\": 12.5}"), "{said}");
}

//! `GET /`: what a newcomer reads at the address of a broker.

use std::fmt::Write as _;
use std::process::Command;

use millrace_tests::Broker;

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn the_commands_of_the_front_page_do_what_it_says() {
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
    let output = Command::new("bash").args(["-c", &script]).output();
    let output = output.expect("bash is there");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{script}{said}");
    let received = said.rsplit("{\"messages\":[").next().expect("an answer");
    assert!(received.contains("{\"total\": 12.5}"), "{said}");
}

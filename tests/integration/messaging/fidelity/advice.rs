//! Printed commands run as they are printed.

use std::path::Path;

use millrace_tests::{Broker, Cli, assert_contains, millrace};
use serde_json::json;

use crate::scene::cli_stdout;

const ACCOUNT: &str = "111111111111";

/// Runs a `millrace …` line in a shell whose environment names no broker.
#[track_caller]
fn shell(home: &Path, line: &str) -> String {
    let arguments = line.strip_prefix("millrace ").expect("a command");
    let shell = Cli::program("/bin/sh").args(["-c", &format!("\"$0\" {arguments}")]);
    shell.arg(millrace()).env("HOME", home).ok()
}

#[test]
fn printed_commands_reach_the_same_broker_account_and_queue() {
    let broker = Broker::start();
    let home = tempfile::tempdir().expect("a directory");
    let run = |line: &str| shell(home.path(), line);
    let account = format!("/v1/accounts/{ACCOUNT}");
    broker.client().create(&account, &json!({}));
    let token_file = home.path().join("ann's token");
    std::fs::write(&token_file, "").expect("written");
    let (server, token_file) = (broker.url(), token_file.display());
    let flags = format!("--server {server} --account {ACCOUNT} --token-file \"{token_file}\"");
    run(&format!("millrace queue create {flags} -- -dead"));
    run(&format!(
        "millrace queue create {flags} --dead-letter-queue=-dead --max-receives 5 -- -q"
    ));

    run(&format!("millrace send {flags} -- -q first"));
    let received = run(&format!("millrace receive {flags} -- -q"));
    let (_, ack) = received.split_once("Acknowledge: ").expect("a command");
    assert_eq!(run(ack), "1 acked\n");

    run(&format!("millrace send {flags} -- -q second"));
    let received = run(&format!("millrace receive {flags} -- -q"));
    let (_, ack) = received.split_once("Acknowledge: ").expect("a command");
    run(&ack.replacen("millrace ack", "millrace reject", 1));
    let diagnosis = run(&format!("millrace queue diagnose {flags} -- -dead"));
    let commands: Vec<_> = diagnosis.split('`').skip(1).step_by(2).collect();
    let [count, redrive] = commands[..] else {
        panic!("{diagnosis}");
    };
    assert!(run(count).contains("1 dead letter selected"), "{count}");
    run(redrive);
    assert!(run(&format!("millrace queue peek {flags} -- -q")).contains("second"));
}

#[test]
fn a_printed_command_omits_what_the_environment_provides() {
    let broker = Broker::start();
    cli_stdout(&broker, &["queue", "create", "q"]);
    cli_stdout(&broker, &["send", "q", "1"]);
    let received = cli_stdout(&broker, &["receive", "q"]);
    assert_contains(&received, "Acknowledge: millrace ack q ");
}

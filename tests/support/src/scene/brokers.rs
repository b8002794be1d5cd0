//! Brokers with common settings, and commands against them.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::{Broker, Cli, Finished, cli};

/// An operator token.
pub const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// A node with three data groups.
pub fn three_groups() -> Broker {
    let flags = "--listen 127.0.0.1:0 --groups 3 --push-allow 127.0.0.0/8";
    let mut broker = Broker::idle(&Vec::from_iter(flags.split(' ')));
    broker.restart();
    broker
}

/// Stops the broker, and audits its data.
pub fn audit(broker: &mut Broker) {
    assert!(broker.stop().success());
    cli("check").arg(broker.data()).ok();
}

/// Starts a broker that requires one of the operator tokens in this file.
pub fn broker_with_tokens(tokens: &Path) -> Broker {
    Broker::start_with_flags(&["--operator-tokens", tokens.to_str().expect("text")])
}

/// A file with this text, and its temporary folder.
pub fn file_of_tokens(text: &str) -> (TempDir, PathBuf) {
    let folder = TempDir::new().expect("a temporary folder");
    let file = folder.path().join("tokens");
    fs::write(&file, text).expect("written");
    (folder, file)
}

/// Splits a command line whose arguments are separated by single spaces.
pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs `millrace` with this broker in `MILLRACE_SERVER`.
#[track_caller]
pub fn run(broker: &Broker, args: &[&str]) -> Finished {
    Cli::new(args).env("MILLRACE_SERVER", broker.url()).run()
}

/// The standard output of a command that must succeed.
#[track_caller]
pub fn cli_stdout(broker: &Broker, args: &[&str]) -> String {
    run(broker, args).ok()
}

/// The standard error of a command that must fail.
#[track_caller]
pub fn refused(broker: &Broker, args: &[&str]) -> String {
    run(broker, args).failed()
}

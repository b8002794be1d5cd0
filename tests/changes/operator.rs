//! Runs commands in a project's directory, and keeps a transcript.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::Child;
use std::time::Duration;
use std::{fs, thread};

use millrace_tests::{Cli, Cluster, Finished, cli};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) struct Operator {
    directory: TempDir,
    servers: String,
    /// Each `KIND/NAME` whose data `apply` has asked to destroy.
    consents: BTreeSet<String>,
    pub(crate) transcript: Vec<String>,
}

impl Operator {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        Self {
            directory: TempDir::new().expect("a temporary folder"),
            servers: cluster.urls().join(","),
            consents: BTreeSet::new(),
            transcript: Vec::new(),
        }
    }

    pub(crate) fn note(&mut self, text: &str) {
        self.transcript.push(format!("# {text}"));
    }

    pub(crate) fn write(&self, file: &Value) {
        self.write_file("millrace.yaml", &format!("{file:#}"));
    }

    pub(crate) fn write_file(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).expect("the folder is writable");
    }

    pub(crate) fn run(&mut self, line: &str) -> Finished {
        self.run_as(None, line)
    }

    pub(crate) fn run_as(&mut self, token: Option<&str>, line: &str) -> Finished {
        let finished = self.command(line).token(token).run();
        let code = finished.code.unwrap_or(-1);
        self.transcript.push(format!(
            "$ millrace {line}\n{}(exit {code})",
            finished.text()
        ));
        finished
    }

    /// Runs `apply`, and repeats it only to give a consent that it asks for. Data that is
    /// destroyed without a question is then missing from the outcomes.
    pub(crate) fn apply(&mut self, flags: &str) -> Finished {
        let mut line = format!("apply {flags}");
        let mut given = BTreeSet::new();
        loop {
            let finished = self.run(&line);
            let asked = &requested_consents(&finished.text()) - &given;
            if finished.code != Some(3) || asked.is_empty() {
                self.consents.extend(given);
                return finished;
            }

            line.extend(asked.iter().map(|name| format!(" --destroy {name}")));
            given.extend(asked);
        }
    }

    pub(crate) fn kill_after(&mut self, line: &str, delay: Duration) {
        let child = self.command(line).spawn();
        thread::sleep(delay);
        self.kill(child, line, &format!("{delay:?}"));
    }

    /// Kills a command once it says that it waits, unless it ends before that.
    pub(crate) fn kill_when_waiting(&mut self, line: &str) {
        let mut child = self.command(line).spawn();
        let notes = BufReader::new(child.stderr.as_mut().expect("a pipe"));
        let note = notes
            .lines()
            .map_while(Result::ok)
            .find(|note| note.contains("waiting:"));
        self.kill(child, line, note.as_deref().unwrap_or("its end"));
    }

    fn kill(&mut self, mut child: Child, line: &str, moment: &str) {
        child.kill().expect("a child can be killed");

        let output = child.wait_with_output().expect("a killed child ends");
        let text = String::from_utf8_lossy(&output.stdout);
        self.transcript.push(format!(
            "$ millrace {line}\n{text}({} after {moment})",
            output.status
        ));
    }

    /// Whether the parked events of `TOPIC/NAME` may be gone.
    pub(crate) fn gave_up(&self, subscription: &str) -> bool {
        let (topic, _) = subscription.split_once('/').expect("TOPIC/NAME");
        self.consents
            .contains(&format!("subscription/{subscription}"))
            || self.consents.contains(&format!("topic/{topic}"))
    }

    fn command(&self, line: &str) -> Cli {
        cli(line).server(&self.servers).dir(self.directory.path())
    }
}

fn requested_consents(output: &str) -> BTreeSet<String> {
    let ends_name = |letter: char| !matches!(letter, 'a'..='z' | '0'..='9' | '/' | '-');
    output
        .split("--destroy ")
        .skip(1)
        .filter_map(|rest| rest.split(ends_name).next())
        .filter(|name| name.contains('/'))
        .map(str::to_owned)
        .collect()
}

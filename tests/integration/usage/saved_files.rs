//! Files work in the forms in which editors and Windows save them.

mod commands;
mod events;
mod server;

use std::fs;
use std::process::Stdio;

use millrace_tests::{Broker, Finished, cli};
use tempfile::TempDir;

/// Encodes a text in one way.
type Form = fn(&str) -> Vec<u8>;

const FORMS: [Form; 3] = [marked, powershell, big_endian];

/// UTF-8 with a byte order mark, as Notepad saves it.
fn marked(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").into()
}

/// Little-endian UTF-16 with CRLF, as `>` writes it in Windows PowerShell.
fn powershell(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn big_endian(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{text}");
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The working directory and the home of commands.
struct Folder {
    directory: TempDir,
    server: String,
}

impl Folder {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let server = String::new();
        Self { directory, server }
    }

    fn connect(&mut self, broker: &Broker) {
        broker.url().clone_into(&mut self.server);
    }

    fn path(&self, name: &str) -> String {
        let path = self.directory.path().join(name);
        path.to_str().unwrap().to_owned()
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Runs `millrace` with these words. A final `< FILE` is its standard input.
    fn run(&self, line: &str) -> Finished {
        let (words, input) = match line.split_once(" < ") {
            Some((words, file)) => (words, fs::File::open(self.path(file)).unwrap().into()),
            None => (line, Stdio::null()),
        };
        let home = ["HOME", "XDG_CONFIG_HOME"].map(|name| (name, self.directory.path()));
        let server = (!self.server.is_empty()).then_some(("MILLRACE_SERVER", &self.server));
        let command = cli(words).stdin(input).dir(&self.directory);
        command.envs(home).envs(server).run()
    }

    /// The standard output of a command that succeeds.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.run(line).ok()
    }

    /// Asserts whether a command succeeds, and that its standard error has all `parts`.
    #[track_caller]
    fn assert_reports(&self, line: &str, succeeds: bool, parts: &[&str]) {
        let output = self.run(line);
        let message = &output.stderr;
        assert_eq!(output.is_ok(), succeeds, "{line}: {message}");
        for part in parts {
            assert!(message.contains(part), "{line}: no {part:?} in {message}");
        }
    }

    #[track_caller]
    fn fails(&self, line: &str, parts: &[&str]) {
        self.assert_reports(line, false, parts);
    }
}

/// A broker, and a folder whose commands use it.
fn start() -> (Broker, Folder) {
    let (broker, mut folder) = (Broker::start(), Folder::new());
    folder.connect(&broker);
    (broker, folder)
}

//! [`Cli`]: runs `millrace` or another program, and collects what it prints.

use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

use crate::binary::millrace;
use crate::environment;

/// `millrace` with the words of `line`, which are separated by single spaces.
pub fn cli(line: &str) -> Cli {
    Cli::program(millrace()).line(line)
}

/// A command that has not started yet. It has the environment of [`command`](crate::command), and
/// its standard input is empty.
#[derive(Debug)]
#[must_use = "a command does nothing until it is run"]
pub struct Cli {
    command: Command,
    input: Vec<u8>,
}

impl Cli {
    /// `millrace` with these arguments.
    pub fn new(args: &[&str]) -> Self {
        Self::program(millrace()).args(args)
    }

    /// Another program.
    pub fn program(program: impl AsRef<OsStr>) -> Self {
        let mut command = environment::command(program);
        command.stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let input = Vec::new();
        Self { command, input }
    }

    /// Adds an argument.
    pub fn arg(self, arg: impl AsRef<OsStr>) -> Self {
        self.args([arg])
    }

    /// Adds arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.command.args(args);
        self
    }

    /// Adds the words of `line`, which are separated by single spaces.
    pub fn line(self, line: &str) -> Self {
        self.args(line.split(' '))
    }

    /// Adds `--server URL`.
    pub fn server(self, url: &str) -> Self {
        self.args(["--server", url])
    }

    /// Sets `MILLRACE_TOKEN`, if there is a token.
    pub fn token(self, token: Option<&str>) -> Self {
        self.envs(token.map(|token| ("MILLRACE_TOKEN", token)))
    }

    /// Sets a variable.
    pub fn env(self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.envs([(name, value)])
    }

    /// Sets variables.
    pub fn envs(
        mut self,
        variables: impl IntoIterator<Item = (impl AsRef<OsStr>, impl AsRef<OsStr>)>,
    ) -> Self {
        self.command.envs(variables);
        self
    }

    /// Removes a variable.
    pub fn env_remove(mut self, name: &str) -> Self {
        self.command.env_remove(name);
        self
    }

    /// Adds the host's variables for compilers and package managers, but no setting of Millrace.
    pub fn with_toolchains(self) -> Self {
        self.envs(environment::of_toolchains())
    }

    /// Runs the command with this user and group id, which needs root.
    pub fn user(mut self, id: u32) -> Self {
        self.command.uid(id).gid(id);
        self
    }

    /// Sets the working directory.
    pub fn dir(mut self, dir: impl AsRef<Path>) -> Self {
        self.command.current_dir(dir);
        self
    }

    /// Sets the standard input, for example to a file.
    pub fn stdin(mut self, stdin: impl Into<Stdio>) -> Self {
        self.command.stdin(stdin);
        self
    }

    /// Passes these bytes through a pipe when the command is run to its end.
    pub fn input(mut self, input: &[u8]) -> Self {
        self.input = input.to_vec();
        self.stdin(Stdio::piped())
    }

    /// Starts the command, with pipes for both outputs.
    #[track_caller]
    pub fn spawn(&mut self) -> Child {
        match self.command.spawn() {
            Ok(child) => child,
            Err(error) => panic!("{:?}: {error}: is it installed?", self.command),
        }
    }

    /// Runs a command whose output need not be UTF-8.
    #[track_caller]
    pub fn output(mut self) -> Output {
        let mut child = self.spawn();
        if let Some(mut stdin) = child.stdin.take() {
            // A command that reads nothing may have ended already.
            let _ = stdin.write_all(&self.input);
        }
        child.wait_with_output().expect("a child can be waited for")
    }

    /// Runs the command to its end.
    #[track_caller]
    pub fn run(self) -> Finished {
        let command = format!("{:?}", self.command);
        let output = self.output();
        Finished {
            command,
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).expect("UTF-8"),
            stderr: String::from_utf8(output.stderr).expect("UTF-8"),
        }
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub fn ok(self) -> String {
        self.run().ok()
    }
}

/// A command that has ended.
#[derive(Debug)]
pub struct Finished {
    command: String,
    /// The exit code, unless a signal ended the command.
    pub code: Option<i32>,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl Finished {
    /// Whether the exit code is 0.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.code == Some(0)
    }

    /// Asserts the exit code.
    #[track_caller]
    pub fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{}\n{}", self.command, self.text());
        self
    }

    /// The standard output of a command that must have succeeded.
    #[track_caller]
    pub fn ok(self) -> String {
        self.exits(0).stdout
    }

    /// The standard error of a command that must have failed.
    #[track_caller]
    pub fn failed(self) -> String {
        assert!(!self.is_ok(), "it succeeded: {self:?}");
        self.stderr
    }

    /// The standard output as JSON, of a command that must have succeeded.
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_str(&self.stdout) {
            Ok(json) if self.is_ok() => json,
            _ => panic!("no success with JSON: {self:?}"),
        }
    }

    /// The standard output followed by the standard error.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

//! [`Broker`]: a broker process of a test.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::binary::millrace;
use crate::cli::{Cli, cli};
use crate::client::Client;
use crate::intercept::Installed;
use crate::wait::Wait;
use crate::{environment, mount, shuffle};

/// The data groups of a new broker. A test can also pass `--groups` or set `MILLRACE_GROUPS`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Groups {
    /// Two groups with balancing, like a new cluster on any machine. Format 1 has no balancing.
    #[default]
    Balanced,
    /// So many groups, each on every node, without balancing.
    Fixed(u32),
    /// What `serve` chooses for this machine.
    Automatic,
}

/// Ends a start that hangs. One that compiles plugins can take minutes on a busy machine.
const START_SECONDS_MAX: u64 = 600;

/// Longest stop before a test gives up. The broker's own timeouts add up to less.
const STOP_SECONDS_MAX: u64 = 120;

const FREE_PORTS: [&str; 4] = ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"];

/// What the broker prints when it serves.
const LISTENING: &str = "listening on ";

/// A `millrace serve` process with a data directory. Dropping it kills the process.
#[derive(Debug)]
pub struct Broker {
    process: Option<Child>,
    binary: PathBuf,
    data: PathBuf,
    /// Flags beside `--data`.
    flags: Vec<String>,
    /// Words before the command.
    before: Vec<String>,
    environment: BTreeMap<String, String>,
    groups: Groups,
    shares_plugins: bool,
    /// Whether `SHUFFLE_SEED` applies to this broker.
    may_shuffle: bool,
    shuffle: Option<Installed>,
    /// What all processes printed.
    log: PathBuf,
    /// Where in it the present process began.
    log_from: usize,
    url: String,
    // Last, so that the folder goes after the process.
    _folder: TempDir,
}

impl Broker {
    /// Starts a broker on an empty data directory and waits until it is ready.
    #[must_use]
    pub fn start() -> Self {
        Self::start_with(|_| {})
    }

    /// As [`Broker::start`], after `prepare` has changed the broker.
    #[must_use]
    pub fn start_with(prepare: impl FnOnce(&mut Self)) -> Self {
        let mut broker = Self::with_flags(&[]);
        prepare(&mut broker);
        broker.restart();
        broker
    }

    /// As [`Broker::start`], with more flags.
    #[must_use]
    pub fn start_with_flags(flags: &[&str]) -> Self {
        let mut broker = Self::with_flags(flags);
        broker.restart();
        broker
    }

    /// As [`Broker::start`], with these environment variables.
    #[must_use]
    pub fn start_with_env(variables: &[(&str, &str)]) -> Self {
        Self::start_with(|broker| {
            for (name, value) in variables {
                broker.set(name, value);
            }
        })
    }

    /// As [`Broker::start`], with one data group and no balancing.
    #[must_use]
    pub fn start_with_one_group() -> Self {
        Self::start_with(|broker| broker.use_groups(Groups::Fixed(1)))
    }

    /// Starts a broker on the data directory `data`.
    #[must_use]
    pub fn start_in(data: &Path) -> Self {
        Self::start_with(|broker| broker.keep_data_in(data.to_path_buf()))
    }

    /// A broker with free ports and more flags, not started yet.
    #[must_use]
    pub fn with_flags(flags: &[&str]) -> Self {
        Self::idle(&[&FREE_PORTS, flags].concat())
    }

    /// A broker with these flags beside `--data`, not started yet.
    #[must_use]
    pub fn idle(flags: &[&str]) -> Self {
        Self::idle_in(TempDir::new().expect("a temporary folder"), flags)
    }

    /// As [`Broker::idle`], with its files in `folder`.
    pub(crate) fn idle_in(folder: TempDir, flags: &[&str]) -> Self {
        Self {
            process: None,
            binary: millrace(),
            data: folder.path().join("data"),
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            before: Vec::new(),
            environment: BTreeMap::new(),
            groups: Groups::default(),
            shares_plugins: true,
            may_shuffle: true,
            shuffle: None,
            log: folder.path().join("log.txt"),
            log_from: 0,
            url: String::new(),
            _folder: folder,
        }
    }

    /// From the next start on, these words stand before the command.
    pub fn run_in(&mut self, before: Vec<String>) {
        self.before = before;
    }

    /// From the next start on, this program runs, such as the binary of a release.
    pub fn use_binary(&mut self, binary: PathBuf) {
        self.binary = binary;
    }

    /// From the next start on, the data is there. On a disk that the test has mounted, the broker
    /// reports real figures.
    pub fn keep_data_in(&mut self, data: PathBuf) {
        self.data = data;
    }

    /// Chooses the groups of the first start.
    pub fn use_groups(&mut self, groups: Groups) {
        self.groups = groups;
    }

    /// The broker compiles every plugin itself, from its next start on.
    pub fn skip_plugin_cache(&mut self) {
        self.shares_plugins = false;
    }

    /// The harness sends this broker no requests and moves nothing, for tests that count requests
    /// or assert where resources are.
    pub fn stop_shuffling(&mut self) {
        self.may_shuffle = false;
        self.shuffle = None;
    }

    /// From the next start on, this variable is set.
    pub fn set(&mut self, variable: &str, value: &str) {
        self.environment
            .insert(variable.to_owned(), value.to_owned());
    }

    /// Starts the process again on the same data, on another free port, and waits until it is
    /// ready.
    ///
    /// # Panics
    /// When it does not get ready.
    pub fn restart(&mut self) {
        if let Err(end) = self.try_restart() {
            panic!("the broker did not start ({end}); it said:\n{}", self.log());
        }
    }

    /// Kills the process, restarts it on the same data, and returns a client for the new port.
    pub fn kill_and_restart(&mut self) -> Client {
        self.kill();
        self.restart();
        self.client()
    }

    /// As [`Broker::restart`], for a start that may fail.
    ///
    /// # Errors
    /// How the process ended, when it ended before it was ready.
    pub fn try_restart(&mut self) -> Result<(), ExitStatus> {
        self.spawn();
        self.try_listen()?;
        self.wait_until_ready()
    }

    /// Starts the process and waits for nothing.
    ///
    /// # Panics
    /// When it runs already.
    pub fn spawn(&mut self) {
        assert!(self.process.is_none(), "the broker runs already");
        let mut log = OpenOptions::new();
        let log = log.create(true).append(true).open(&self.log);
        let log = log.expect("the log file can be made");
        self.log_from = log.metadata().expect("its size").len() as usize;
        let errors = log.try_clone().expect("a file handle can be doubled");
        self.shuffle = None;
        let process = self
            .command()
            .stdout(log)
            .stderr(errors)
            .spawn()
            .expect("the binary can be run");
        self.process = Some(process);
    }

    fn command(&self) -> Command {
        let mut words = self.before.iter().map(OsString::from).collect::<Vec<_>>();
        words.extend([self.binary.clone().into(), "serve".into(), "--data".into()]);
        words.push(self.data.clone().into());
        words.extend(self.flags.iter().map(OsString::from));
        let mut command = environment::command(&words[0]);
        if !self.shares_plugins {
            command.env_remove(environment::COMPILED_PLUGINS);
        }
        if mount::is_on_test_disk(&self.data) {
            command.env_remove(environment::IDEAL_DISK);
        }
        if !self.data.join("identity").exists() && self.setting("groups").is_none() {
            command.envs(self.layout());
        }
        command.args(&words[1..]).envs(&self.environment);
        command.stdin(Stdio::null());
        command
    }

    /// The variables that give a new broker its groups.
    fn layout(&self) -> Vec<(&'static str, String)> {
        let groups = |count: u32| ("MILLRACE_GROUPS", count.to_string());
        match self.groups {
            // Format 1 cannot balance, and would scatter a test's resources over its groups.
            Groups::Balanced if self.setting("format-version-max") == Some("1") => vec![groups(1)],
            Groups::Balanced => vec![groups(2), ("MILLRACE_BALANCE", "true".to_owned())],
            Groups::Fixed(count) => vec![groups(count)],
            Groups::Automatic => Vec::new(),
        }
    }

    /// The value that the test has given a setting, as a flag or as a variable.
    fn setting(&self, name: &str) -> Option<&str> {
        let flag = format!("--{name}");
        let pair = self.flags.windows(2).find(|pair| pair[0] == flag);
        let variable = format!("MILLRACE_{}", name.to_uppercase().replace('-', "_"));
        let value = pair.map(|it| &it[1]).or(self.environment.get(&variable));
        value.map(String::as_str)
    }

    /// Waits until the spawned process listens; it may not be ready then.
    ///
    /// # Errors
    /// How the process ended, when it ended before.
    pub fn try_listen(&mut self) -> Result<(), ExitStatus> {
        self.url = self.wait_for_address()?;
        Ok(())
    }

    /// Waits until the spawned process is ready.
    ///
    /// # Panics
    /// When it does not get ready.
    pub fn get_ready(&mut self) {
        if let Err(end) = self.try_listen().and_then(|()| self.wait_until_ready()) {
            panic!("the broker did not start ({end}); it said:\n{}", self.log());
        }
    }

    /// Whether there is a process that was neither killed nor stopped.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    fn wait_for_address(&mut self) -> Result<String, ExitStatus> {
        self.wait("to listen", |broker| {
            let log = broker.log();
            let (_, rest) = log.split_once(LISTENING)?;
            let (scheme, rest) = rest.split_once("://")?;
            let end = rest.find(|c: char| !(c.is_ascii_digit() || c == '.' || c == ':'))?;
            Some(format!("{scheme}://{}", &rest[..end]))
        })
    }

    fn wait_until_ready(&mut self) -> Result<(), ExitStatus> {
        let client = self.client();
        self.wait("to be ready", |_| {
            let answer = client.call("GET", "/readyz", &[], None).ok()?;
            (answer.status == 200).then_some(())
        })?;
        // A test that chooses its groups also chooses where its resources are.
        if self.may_shuffle && self.groups == Groups::Balanced && self.setting("groups").is_none() {
            self.shuffle = shuffle::start(&self.url, self.setting("operator-tokens"));
        }
        Ok(())
    }

    fn wait<T>(
        &mut self,
        what: &str,
        mut until: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T, ExitStatus> {
        let wait = Wait::at_most(Duration::from_secs(START_SECONDS_MAX)).every_ms(5);
        let result = wait.value(&format!("the broker {what}"), || match until(self) {
            Some(found) => Ok(Ok(found)),
            None => self.ended().map(Err).ok_or("it still runs"),
        });
        result.inspect_err(|_| self.process = None)
    }

    /// Whether the process ended by itself.
    pub fn has_ended(&mut self) -> bool {
        self.ended().is_some()
    }

    fn ended(&mut self) -> Option<ExitStatus> {
        let process = self.process.as_mut()?;
        process.try_wait().expect("a child can be waited for")
    }

    /// A client for the broker as it runs now.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(&self.url)
    }

    /// `millrace` with the words of `line`, and with this broker in `MILLRACE_SERVER`.
    pub fn cli(&self, line: &str) -> Cli {
        cli(line).env("MILLRACE_SERVER", &self.url)
    }

    /// `http://127.0.0.1:PORT`, for as long as this process runs.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// `127.0.0.1:PORT`.
    #[must_use]
    pub fn address(&self) -> &str {
        self.url.trim_start_matches("http://")
    }

    /// The data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// What the process printed so far, or printed last.
    #[must_use]
    pub fn log(&self) -> String {
        self.log_since(self.log_from)
    }

    fn log_since(&self, from: usize) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(from..).unwrap_or_default()).into_owned()
    }

    /// Kills the process as `kill -9` does.
    ///
    /// # Panics
    /// When it runs no more: then it ended by itself, which no test expects.
    pub fn kill(&mut self) {
        assert!(
            self.ended().is_none(),
            "the broker ended by itself; it said:\n{}",
            self.log()
        );
        let mut process = self.process.take().expect("the broker runs");
        process.kill().expect("a child can be killed");
        process.wait().expect("a child can be waited for");
    }

    /// As [`Broker::kill`], for a broker whose disk is gone: it may have ended by itself.
    pub fn kill_or_find_dead(&mut self) {
        match self.ended() {
            Some(_) => self.process = None,
            None => self.kill(),
        }
    }

    /// The number of the process.
    ///
    /// # Panics
    /// When the broker does not run.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.as_ref().expect("the broker runs").id()
    }

    /// Sends SIGTERM; the process goes on with its orderly end.
    pub fn ask_to_stop(&self) {
        self.signal("TERM");
    }

    /// Sends a signal, by its name.
    ///
    /// # Panics
    /// When the broker does not run.
    pub fn signal(&self, name: &str) {
        // Not every system has `kill` as a program.
        let kill = format!("kill -s {name} {}", self.pid());
        Cli::program("/bin/sh").args(["-c", &kill]).ok();
    }

    /// Sends SIGTERM and waits for the end.
    pub fn stop(&mut self) -> ExitStatus {
        self.ask_to_stop();
        self.wait_for_end(Duration::from_secs(STOP_SECONDS_MAX))
    }

    /// Waits until the process has ended.
    ///
    /// # Panics
    /// When it runs on for longer than `most`.
    pub fn wait_for_end(&mut self, most: Duration) -> ExitStatus {
        let wait = Wait::at_most(most).every_ms(5);
        let end = wait.value("the broker to end", || self.ended().ok_or("it still runs"));
        self.process = None;
        end
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
        let log = self.log_since(0);
        if std::thread::panicking() {
            eprintln!("the broker said:\n{log}");
        } else {
            // Every test with a user looks for this.
            assert!(!log.contains("mrt_"), "a token is in the log:\n{log}");
        }
    }
}

//! Runs this executable as a temporary server in a child process.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::test_clock::{self, TestClock};
use super::{Client, plugin_cache};

/// The text that precedes the URL in the line that a server prints when it is ready.
const READY: &str = "listening on ";
/// The timeout for starting a server, which replays its log first.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for a broker to become ready after a crash.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout for stopping a server.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of last output lines that an error quotes.
const SHOWN_LINES: usize = 20;
const LOOPBACK: &str = "127.0.0.1/32";

/// A running server, which is killed when this is dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    url: String,
    last_lines: Arc<Mutex<VecDeque<String>>>,
}

impl Process {
    /// Starts a broker on a free port, with its data in `data` and these further `flags`.
    ///
    /// # Errors
    /// When the broker exits, or is not ready in time.
    pub async fn broker(data: &Path, flags: &[&str]) -> Result<Self> {
        let mut command = serve_command(data)?;
        command.args(flags);
        Self::spawn(command).await
    }

    /// Starts a broker for a user's tests, which keeps compiled plugins for the next run. It has
    /// one group, so a delivery is visible as soon as its publish has returned.
    pub(crate) async fn test_broker(data: &Path, clock: Option<&TestClock>) -> Result<Self> {
        let mut command = serve_command(data)?;
        command.args(["--groups", "1"]);
        if let Some(clock) = clock {
            // The tests of a project answer pushes from an endpoint in this process.
            command.args(["--push-allow", LOOPBACK, "--reply-allow", LOOPBACK]);
            command.env(test_clock::VARIABLE, &clock.file);
        }
        if let Some(folder) = plugin_cache::folder() {
            command.env(plugin_cache::VARIABLE, folder);
        }
        Self::spawn(command).await
    }

    /// Starts this executable with `arguments`, and waits until it prints its URL.
    ///
    /// # Errors
    /// As [`Process::broker`].
    pub async fn start(arguments: &[&OsStr]) -> Result<Self> {
        let mut command = command()?;
        command.args(arguments);
        Self::spawn(command).await
    }

    async fn spawn(mut command: Command) -> Result<Self> {
        let mut child = command.spawn().context("cannot start a temporary server")?;
        let last_lines = Arc::new(Mutex::new(VecDeque::new()));
        let (url_sender, mut urls) = mpsc::unbounded_channel();
        if let Some(stdout) = child.stdout.take() {
            tokio::spawn(drain_output(stdout, url_sender.clone(), last_lines.clone()));
        }
        if let Some(stderr) = child.stderr.take() {
            tokio::spawn(drain_output(stderr, url_sender, last_lines.clone()));
        }
        // The channel closes with both outputs of the server, which means that it has exited.
        match timeout(START_TIMEOUT, urls.recv()).await {
            Ok(Some(url)) => Ok(Self {
                child,
                url,
                last_lines,
            }),
            Ok(None) => Err(server_error("exited before it was ready", &last_lines)),
            Err(_) => Err(server_error(
                &format!("was not ready within {START_TIMEOUT:?}"),
                &last_lines,
            )),
        }
    }

    /// Returns the server's URL, `http://HOST:PORT`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the process id.
    ///
    /// # Errors
    /// When the server has exited.
    pub fn id(&self) -> Result<u32> {
        let exited = || server_error("has exited", &self.last_lines);
        self.child.id().ok_or_else(exited)
    }

    /// Kills the server with SIGKILL, like a crash.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn kill(mut self) -> Result<()> {
        self.child.kill().await.context("cannot kill the server")
    }

    /// Stops the server with SIGTERM.
    ///
    /// # Errors
    /// When the server has already exited, does not exit in time, or exits with an error.
    pub async fn stop(mut self) -> Result<()> {
        let id = i32::try_from(self.id()?)
            .ok()
            .and_then(Pid::from_raw)
            .context("invalid process ID")?;
        kill_process(id, Signal::TERM).context("cannot stop the server")?;
        let Ok(status) = timeout(STOP_TIMEOUT, self.child.wait()).await else {
            let problem = format!("did not stop within {STOP_TIMEOUT:?}");
            return Err(server_error(&problem, &self.last_lines));
        };
        let status: ExitStatus = status?;
        if !status.success() {
            return Err(server_error(
                &format!("exited with {status}"),
                &self.last_lines,
            ));
        }
        Ok(())
    }
}

/// Waits until a broker takes requests.
///
/// # Errors
/// When it cannot be reached, or is not ready after five minutes.
pub async fn wait_until_ready(client: &mut Client) -> Result<()> {
    let began = Instant::now();
    loop {
        let response = client.probe("readyz").await?;
        if response.status.is_success() {
            return Ok(());
        }
        if began.elapsed() > RECOVERY_TIMEOUT {
            let problem = response.json().unwrap_or(Value::Null);
            bail!("the broker is not ready: {problem}");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Prepares to run this executable without the user's settings and credentials, so that runs are
/// comparable.
fn command() -> Result<Command> {
    let mut command = Command::new(std::env::current_exe().context("cannot find this executable")?);
    for (name, _) in std::env::vars_os() {
        let prefixes = ["MILLRACE_", "OTEL_", "AWS_", "TENCENTCLOUD_"];
        let text = name.to_string_lossy();
        if prefixes.iter().any(|prefix| text.starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    Ok(command)
}

/// Prepares to run a broker on free ports.
fn serve_command(data: &Path) -> Result<Command> {
    let mut command = command()?;
    command.arg("serve").arg("--data").arg(data);
    command.args(["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]);
    Ok(command)
}

/// Drains an output of the server, so that its pipe never fills. Sends the URL to `url_sender`, and
/// keeps the last lines.
async fn drain_output(
    output: impl AsyncRead + Unpin,
    url_sender: mpsc::UnboundedSender<String>,
    last_lines: Arc<Mutex<VecDeque<String>>>,
) {
    let mut lines = BufReader::new(output).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if let Some(url) = ready_url(&line) {
            // Only the first URL is awaited, so the receiver may be gone.
            let _ = url_sender.send(url);
        }
        let mut last = last_lines.lock();
        if last.len() == SHOWN_LINES {
            last.pop_front();
        }
        last.push_back(line);
    }
}

/// Extracts the URL from a line `… listening on http://HOST:PORT …`.
fn ready_url(line: &str) -> Option<String> {
    let (_, rest) = line.split_once(READY)?;
    let url = rest.split([' ', '"', ',']).next()?;
    url.starts_with("http://").then(|| url.to_owned())
}

/// Builds an error that quotes the last lines of the server's output.
fn server_error(problem: &str, lines: &Mutex<VecDeque<String>>) -> anyhow::Error {
    let lines = lines.lock();
    let lines = Vec::from_iter(lines.iter().map(|line| format!("  {line}")));
    anyhow!("the server {problem}:\n{}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_is_found_in_plain_and_in_json_lines() {
        assert_eq!(
            ready_url("listening on http://127.0.0.1:1").as_deref(),
            Some("http://127.0.0.1:1")
        );
        let json = r#"{"message":"listening on http://127.0.0.1:2","level":"INFO"}"#;
        assert_eq!(ready_url(json).as_deref(), Some("http://127.0.0.1:2"));
        assert_eq!(ready_url("listening on peers"), None);
    }
}

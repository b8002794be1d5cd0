//! A server that a command starts for itself: this same program in a process of its own.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Client;

/// What a server prints before its URL when it is ready.
const READY: &str = "listening on ";
/// How long a server may take to be ready: it replays its log first.
const START_MAX: Duration = Duration::from_secs(120);
/// How long a broker may take to be ready after a crash.
const RECOVERY_MAX: Duration = Duration::from_secs(300);
/// How long a server may take to stop.
const STOP_MAX: Duration = Duration::from_secs(30);
/// Lines of a server's output that are shown when it fails.
const SHOWN_LINES: usize = 20;

/// A running server. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    url: String,
    last_lines: Arc<Mutex<VecDeque<String>>>,
}

impl Process {
    /// A broker that keeps its data in this directory, with default settings, on a free port.
    ///
    /// # Errors
    /// When it ends, or is not ready in time.
    pub async fn broker(data: &Path) -> Result<Self> {
        Self::broker_with(data, &[]).await
    }

    /// As [`Process::broker`], with further flags of `serve`.
    pub(crate) async fn broker_with(data: &Path, flags: &[&str]) -> Result<Self> {
        let flags = Vec::from_iter(flags.iter().map(OsStr::new));
        let free = OsStr::new("127.0.0.1:0");
        let ports = ["--listen".as_ref(), free, "--peer-listen".as_ref(), free];
        let data = ["--data".as_ref(), data.as_os_str()];
        Self::start(&[&["serve".as_ref()], &ports[..], &data, &flags].concat()).await
    }

    /// This program with these arguments, which make it a server.
    ///
    /// # Errors
    /// As [`Process::broker`].
    pub async fn start(arguments: &[&OsStr]) -> Result<Self> {
        let mut child = command()?
            .args(arguments)
            .spawn()
            .context("cannot start a temporary server")?;
        let last_lines = Arc::new(Mutex::new(VecDeque::new()));
        let (found, mut urls) = mpsc::unbounded_channel();
        if let Some(stdout) = child.stdout.take() {
            tokio::spawn(follow(stdout, found.clone(), last_lines.clone()));
        }
        if let Some(stderr) = child.stderr.take() {
            tokio::spawn(follow(stderr, found, last_lines.clone()));
        }
        // The channel closes when both of the server's outputs do, that is, when it has ended.
        match timeout(START_MAX, urls.recv()).await {
            Ok(Some(url)) => Ok(Self {
                child,
                url,
                last_lines,
            }),
            Ok(None) => Err(failure("exited before it was ready", &last_lines)),
            Err(_) => Err(failure(
                &format!("was not ready within {START_MAX:?}"),
                &last_lines,
            )),
        }
    }

    /// `http://HOST:PORT`, as the server printed it.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Its process id.
    ///
    /// # Errors
    /// When it has ended.
    pub fn id(&self) -> Result<u32> {
        let exited = || failure("has exited", &self.last_lines);
        self.child.id().ok_or_else(exited)
    }

    /// Kills it with SIGKILL, as a crash would.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn kill(mut self) -> Result<()> {
        self.child.kill().await.context("cannot kill the server")
    }

    /// Stops it with SIGTERM.
    ///
    /// # Errors
    /// When it had ended already, does not end in time, or ends with an error.
    pub async fn stop(mut self) -> Result<()> {
        let id = i32::try_from(self.id()?)
            .ok()
            .and_then(Pid::from_raw)
            .context("invalid process ID")?;
        kill_process(id, Signal::TERM).context("cannot stop the server")?;
        let Ok(status) = timeout(STOP_MAX, self.child.wait()).await else {
            let problem = format!("did not stop within {STOP_MAX:?}");
            return Err(failure(&problem, &self.last_lines));
        };
        let status: ExitStatus = status?;
        if !status.success() {
            return Err(failure(&format!("exited with {status}"), &self.last_lines));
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
        let answer = client.probe("readyz").await?;
        if answer.status.is_success() {
            return Ok(());
        }
        if began.elapsed() > RECOVERY_MAX {
            let said = answer.json().unwrap_or(Value::Null);
            bail!("the broker is not ready: {said}");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// This program, without the user's settings and credentials: two runs are to be comparable.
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

/// Reads a server's output to its end, lest it blocks; finds the URL in it, and keeps the last
/// lines.
async fn follow(
    output: impl AsyncRead + Unpin,
    found: mpsc::UnboundedSender<String>,
    last_lines: Arc<Mutex<VecDeque<String>>>,
) {
    let mut lines = BufReader::new(output).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if let Some(url) = ready_url(&line) {
            // Only the first URL is awaited, so the receiver may be gone.
            let _ = found.send(url);
        }
        let mut last = last_lines.lock().unwrap_or_else(PoisonError::into_inner);
        if last.len() == SHOWN_LINES {
            last.pop_front();
        }
        last.push_back(line);
    }
}

/// The URL in a line `… listening on http://HOST:PORT …`.
fn ready_url(line: &str) -> Option<String> {
    let (_, rest) = line.split_once(READY)?;
    let url = rest.split([' ', '"', ',']).next()?;
    url.starts_with("http://").then(|| url.to_owned())
}

/// An error that ends with the last lines of the server's output.
fn failure(problem: &str, lines: &Mutex<VecDeque<String>>) -> anyhow::Error {
    let lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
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

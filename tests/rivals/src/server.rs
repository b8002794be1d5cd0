//! Starts and stops broker processes, and reads their CPU time.

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

pub struct Servers {
    children: Vec<Child>,
    dir: TempDir,
    /// The library that slows the syncs of all servers.
    preload: Option<PathBuf>,
    /// The loopback ports of each node: for clients, and for the other nodes.
    pub ports: Vec<(u16, u16)>,
}

impl Servers {
    pub fn new(parent: &Path, nodes: usize) -> Result<Self> {
        let free = (0..2 * nodes)
            .map(|_| TcpListener::bind("127.0.0.1:0"))
            .collect::<Result<Vec<_>, _>>()?;
        let ports = free
            .chunks(2)
            .map(|it| Ok((it[0].local_addr()?.port(), it[1].local_addr()?.port())));
        Ok(Self {
            children: Vec::new(),
            dir: TempDir::new_in(parent)?,
            preload: None,
            ports: ports.collect::<Result<_>>()?,
        })
    }

    /// Makes each sync of the servers that are started later take `micros` longer.
    pub fn delay_syncs(&mut self, micros: u32) -> Result<()> {
        let source = self.dir.path().canonicalize()?.join("slow_sync.c");
        let library = source.with_extension("so");
        fs::write(&source, include_str!("slow_sync.c"))?;
        let status = Command::new("cc")
            .args([
                "-shared",
                "-fPIC",
                &format!("-DSYNC_DELAY_US={micros}"),
                "-o",
            ])
            .args([&library, &source])
            .status()
            .context("start cc")?;
        ensure!(status.success(), "cc failed: {status}");
        self.preload = Some(library);
        Ok(())
    }

    pub fn dir(&self, node: usize) -> PathBuf {
        self.dir.path().join(node.to_string())
    }

    /// Starts the next node or a router, in a process group that includes its forks.
    pub fn spawn(&mut self, command: &mut Command) -> Result<()> {
        let log = File::create(self.dir(self.children.len()).with_extension("log"))?;
        command
            .envs(self.preload.iter().map(|it| ("LD_PRELOAD", it)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0);
        self.children.push(
            command
                .spawn()
                .with_context(|| format!("start {command:?}"))?,
        );
        Ok(())
    }

    /// Retries `ready` for up to a minute, or until a server exits.
    pub async fn wait<T>(&mut self, ready: impl AsyncFn() -> Result<T>) -> Result<T> {
        let began = Instant::now();
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            self.check_running()?;
            let result = ready().await;
            if result.is_ok() || began.elapsed().as_secs() > 60 {
                return result;
            }
        }
    }

    /// Fails with the output of a process that has exited.
    pub fn check_running(&mut self) -> Result<()> {
        for node in 0..self.children.len() {
            if let Some(status) = self.children[node].try_wait()? {
                self.children.remove(node).wait()?;
                bail!(
                    "{status}: {}",
                    fs::read_to_string(self.dir(node).with_extension("log"))?
                );
            }
        }
        Ok(())
    }

    /// Includes forks that have ended.
    pub fn cpu_seconds(&self) -> Result<f64> {
        let mut ticks = 0.0;
        for child in &self.children {
            let stat = fs::read_to_string(format!("/proc/{}/stat", child.id()))?;
            let (_, fields) = stat.rsplit_once(')').context("no process name")?;
            for field in fields.split_whitespace().skip(11).take(4) {
                ticks += field.parse::<f64>()?;
            }
        }
        Ok(ticks / rustix::param::clock_ticks_per_second() as f64)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = kill_process_group(Pid::from_child(child), Signal::KILL);
            let _ = child.wait();
        }
    }
}

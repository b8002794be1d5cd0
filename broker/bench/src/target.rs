//! The broker under load: an external broker, or a temporary one that the run starts.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::args::{BenchArgs, Scenario};
use crate::credentials;
use crate::fixture::Fixture;
use crate::probe::Probe;
use millrace_cli::client::{Client, Endpoint};
use millrace_cli::process::{Process, wait_until_ready};

/// A broker that this process has started.
struct TemporaryBroker {
    process: Process,
    data: TempDir,
}

/// A broker under load.
pub(crate) struct Target {
    pub(crate) client: Client,
    pub(crate) probe: Probe,
    /// `None` for an external broker.
    temporary: Option<TemporaryBroker>,
    /// Deleted from an external broker at the end.
    fixtures: Vec<Fixture>,
}

impl Target {
    /// Connects to the broker of `--server`, or starts a temporary one, and waits until it is
    /// ready.
    pub(crate) async fn open(args: &BenchArgs) -> Result<Self> {
        if let Some(url) = &args.server {
            let mut client = credentials::client(url)?;
            wait_until_ready(&mut client).await?;
            return Ok(Self {
                client,
                probe: Probe::Metrics(url.clone()),
                temporary: None,
                fixtures: Vec::new(),
            });
        }
        let root = args.data.clone().unwrap_or_else(std::env::temp_dir);
        let data = TempDir::with_prefix_in("millrace-bench-", root)
            .context("cannot create a temporary data directory")?;
        let flags: &[&str] = match args.scenario {
            Scenario::Push => &["--push-allow", "127.0.0.1/32"],
            _ => &[],
        };
        let process = Process::broker(data.path(), flags).await?;
        let mut target = Self {
            client: Client::new(process.url())?,
            probe: Probe::Process(process.id()?),
            temporary: Some(TemporaryBroker { process, data }),
            fixtures: Vec::new(),
        };
        wait_until_ready(&mut target.client).await?;
        Ok(target)
    }

    /// Returns the broker's `host:port`.
    pub(crate) fn authority(&self) -> String {
        self.client.authority().to_owned()
    }

    /// Returns whether this process has started the broker, and so may kill it.
    pub(crate) fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    /// Returns the size of the broker's largest group, or 1 if that is unavailable.
    pub(crate) async fn nodes(&mut self) -> usize {
        let Ok(cluster) = self.client.get(Endpoint::of(["v1", "cluster"])).await else {
            return 1;
        };
        let groups = cluster["groups"].as_array().into_iter().flatten();
        let sizes = groups.filter_map(|group| group["members"].as_array().map(Vec::len));
        sizes.max().unwrap_or(1).max(1)
    }

    /// Creates a topic and queues for a load.
    pub(crate) async fn create_fixture(
        &mut self,
        args: &BenchArgs,
        queues: usize,
        with_plugin: bool,
    ) -> Result<Fixture> {
        let fixture = Fixture::create(&mut self.client, args, queues, with_plugin).await?;
        self.fixtures.push(fixture.clone());
        Ok(fixture)
    }

    /// Kills the temporary broker and restarts it on the same data. Returns the time from its start
    /// until it is ready.
    pub(crate) async fn crash_and_restart(&mut self) -> Result<Duration> {
        let Some(TemporaryBroker { process, data }) = self.temporary.take() else {
            bail!("cannot restart an external broker")
        };
        process.kill().await?;
        let began = Instant::now();
        let process = Process::broker(data.path(), &[]).await?;
        self.client = Client::new(process.url())?;
        self.probe = Probe::Process(process.id()?);
        self.temporary = Some(TemporaryBroker { process, data });
        wait_until_ready(&mut self.client).await?;
        Ok(began.elapsed())
    }

    /// Stops a temporary broker and deletes its data, or deletes the fixtures from an external
    /// broker.
    pub(crate) async fn close(mut self) -> Result<()> {
        match self.temporary.take() {
            Some(TemporaryBroker { process, data }) => {
                process.stop().await?;
                data.close()
                    .context("cannot delete the temporary data directory")
            }
            None => {
                for fixture in &self.fixtures {
                    fixture.delete(&mut self.client).await?;
                }
                Ok(())
            }
        }
    }
}

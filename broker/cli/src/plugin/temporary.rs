//! A broker that a command starts for itself, to run a plugin without leaving anything behind.

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::client::Client;
use crate::client::process::{self, Process};

pub(super) struct TemporaryBroker {
    pub(super) client: Client,
    process: Process,
    /// Dropped last, after the process has ended.
    _data: TempDir,
}

impl TemporaryBroker {
    pub(super) async fn start() -> Result<Self> {
        let data = TempDir::with_prefix("millrace-test-")
            .context("cannot create a temporary data directory")?;
        let process = Process::test_broker(data.path(), None).await?;

        let mut client = Client::new(process.url())?;
        process::wait_until_ready(&mut client).await?;
        Ok(Self {
            client,
            process,
            _data: data,
        })
    }

    pub(super) async fn stop(self) -> Result<()> {
        self.process.kill().await?;
        Ok(())
    }
}

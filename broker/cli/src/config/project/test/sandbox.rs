//! Starts the temporary broker of the tests, and lets it check the file.

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::client::Client;
use crate::client::process::{self, Process};
use crate::client::test_clock::TestClock;
use crate::config::Mode;
use crate::config::apply::attempt;
use crate::config::change::{PlannedRequest, Verb};
use crate::config::listing::ACCOUNTS;
use crate::config::project::file::Project;
use crate::config::project::overwrite::overwrite;
use crate::config::rounds::Refusals;
use crate::failure::{self, Problem};

/// A broker for one environment of a project. It is killed and removed when this is dropped.
pub(super) struct Sandbox {
    pub(super) client: Client,
    pub(super) clock: TestClock,
    creations: Vec<PlannedRequest>,
    broker: Process,
    _folder: TempDir,
}

impl Sandbox {
    /// Starts a broker, uploads the plugins of `routing`, and checks its resources.
    pub(super) async fn start(routing: &Project) -> Result<Self> {
        let folder = TempDir::with_prefix("millrace-test-")
            .context("cannot create a temporary data directory")?;
        let clock = TestClock::new(folder.path());
        let broker = Process::test_broker(&folder.path().join("data"), Some(&clock)).await?;
        let mut client = Client::new(broker.url())?;
        process::wait_until_ready(&mut client).await?;

        let mut sandbox = Self {
            client,
            clock,
            creations: Vec::new(),
            broker,
            _folder: folder,
        };
        sandbox.prepare(routing).await?;
        Ok(sandbox)
    }

    /// Uploads what `routing` needs, and makes its resources those of the next tests.
    pub(super) async fn prepare(&mut self, routing: &Project) -> Result<()> {
        let prepared = overwrite(&mut self.client, routing, Mode::default()).await?;
        fail_on_refusal(&prepared.changes, prepared.refused?)?;
        self.creations = prepared.changes;
        Ok(())
    }

    /// Checks the whole file in a dry run, including what the tests must not create.
    pub(super) async fn check(&mut self, project: &Project) -> Result<()> {
        let prepared = overwrite(&mut self.client, project, Mode::default()).await?;
        let (invalid, undecided): (Refusals, Refusals) = prepared
            .refused?
            .into_iter()
            .partition(|(_, error)| is_invalid_anywhere(error));
        fail_on_refusal(&prepared.changes, invalid)?;

        for (index, error) in undecided {
            let key = prepared.changes[index].key();
            failure::warn(&format!("only `plan` can check {key}: {error}"));
        }
        Ok(())
    }

    pub(super) async fn create_resources(&mut self) -> Result<()> {
        let refused = attempt(&mut self.client, &self.creations, &|| ()).await?;
        fail_on_refusal(&self.creations, refused)
    }

    /// Deletes all but the accounts, which hold the uploaded plugins.
    pub(super) async fn delete_resources(&mut self) -> Result<()> {
        let deletable = self
            .creations
            .iter()
            .rev()
            .filter(|creation| creation.kind != ACCOUNTS);
        let deletions = Vec::from_iter(
            deletable.map(|creation| PlannedRequest::new(&creation.key(), Verb::Delete)),
        );

        let refused = attempt(&mut self.client, &deletions, &|| ()).await?;
        fail_on_refusal(&deletions, refused)
    }

    pub(super) async fn stop(self) -> Result<()> {
        self.broker.kill().await
    }
}

/// Returns whether every broker would refuse so. The real one may have what this one lacks, such
/// as another team's notifier.
fn is_invalid_anywhere(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Problem>().is_none_or(|problem| {
        matches!(problem.status, 400 | 422) && !problem.code.ends_with("_not_found")
    })
}

fn fail_on_refusal(changes: &[PlannedRequest], refused: Refusals) -> Result<()> {
    match refused.into_iter().next() {
        Some((index, error)) => Err(changes[index].failed(error)),
        None => Ok(()),
    }
}

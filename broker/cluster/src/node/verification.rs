//! Reads all stored data again and again, so that damage is found while peers still have good
//! copies. The store records it, and `hosting::repair` acts on it.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::Fault;
use millrace_store::tables::TableHandle;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::platform;

/// The newest part of the log that a start reads: two segments. A replay rarely needs more.
pub(crate) const START_READ_BYTES: u64 = 128 << 20;

/// Leaves the disk to the node's first requests, and to its replicas that are catching up.
const DELAY: Duration = Duration::from_secs(5);

/// A quarter of a slow network disk.
const BYTES_PER_SECOND: u32 = 32 << 20;

/// The pause after a pass is this many times its duration, and at least [`REST_MIN`].
const REST_FACTOR: u32 = 20;
const REST_MIN: Duration = Duration::from_secs(if cfg!(simulation) { 5 } else { 30 });

/// The bytes of spilled payloads that one step reads.
const STEP_BYTES: u32 = 2 << 20;

impl Node {
    /// The first pass leaves out the segments that the start has read. Never ends.
    pub(crate) async fn verify_stored_data(self: Arc<Self>) {
        sleep(DELAY).await;
        loop {
            let began = Instant::now();
            if let Err(fault) = self.verify_tables().await {
                tracing::warn!(%fault, "cannot verify the tables");
            }
            self.verify_log().await;
            let tables =
                Vec::from_iter(self.groups().map(|group| group.applier().tables().clone()));
            for of_group in tables {
                verify_spilled(of_group).await;
            }
            tracing::debug!(took = ?began.elapsed(), "verified the stored data");

            sleep(REST_MIN.max(began.elapsed() * REST_FACTOR)).await;
            self.log.restart_verification();
        }
    }

    async fn verify_tables(&self) -> Result<(), Fault> {
        let mut verification = platform::waiting(|| self.tables.verification())?;
        loop {
            let step = platform::blocking(move || (verification.step(), verification)).await;
            let bytes;
            (bytes, verification) = step.map_err(|panic| Fault::new("verify the tables", panic))?;
            match bytes? {
                Some(bytes) => pace(bytes).await,
                None => return Ok(()),
            }
        }
    }

    async fn verify_log(&self) {
        loop {
            let log = Arc::clone(&self.log);
            match platform::blocking(move || log.verify_more()).await {
                Ok(Ok(Some(bytes))) => pace(bytes).await,
                Ok(Ok(None)) => return,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "the log is damaged");
                    self.log.leave_damaged_segment();
                }
                Err(panic) => return tracing::error!(%panic, "cannot verify the log"),
            }
        }
    }
}

/// Stops at the first damage, since its repair reads all of the group's spilled payloads.
async fn verify_spilled(tables: TableHandle) {
    let mut after = None;
    loop {
        let tables = tables.clone();
        let step = platform::blocking(move || tables.verify_payloads(after, STEP_BYTES));
        let Ok(Ok(Some((last, bytes)))) = step.await else {
            return;
        };
        after = Some(last);
        pace(bytes).await;
    }
}

async fn pace(bytes: u32) {
    sleep(Duration::from_secs(bytes.into()) / BYTES_PER_SECOND).await;
}

//! Verifies the old segments of the log, which a start does not read.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::Fault;
use millrace_store::log::LogError;

use super::Node;
use crate::platform;

/// The newest part of the log that a start reads: two segments. A replay rarely needs more.
pub(crate) const START_READ_BYTES: u64 = 128 << 20;

/// Leaves the disk to the node's first requests, and to its replicas that are catching up.
const DELAY: Duration = Duration::from_secs(5);

/// A quarter of a slow network disk.
const BYTES_PER_SECOND: u32 = 32 << 20;

impl Node {
    /// Ends when all segments are verified. Damage stops the node, as it does at a start.
    pub(crate) async fn verify_log(self: Arc<Self>) {
        tokio::time::sleep(DELAY).await;
        let mut total = 0_u64;
        let fault = loop {
            let log = Arc::clone(&self.log);
            match platform::blocking(move || log.verify_more()).await {
                Ok(Ok(Some(bytes))) => {
                    total += u64::from(bytes);
                    tokio::time::sleep(Duration::from_secs(bytes.into()) / BYTES_PER_SECOND).await;
                }
                Ok(Ok(None)) if total == 0 => return,
                Ok(Ok(None)) => {
                    return tracing::info!(bytes = total, "verified the old log segments");
                }
                Ok(Err(error @ LogError::Damage(_))) => {
                    break Fault::damage("verify the log", error);
                }
                Ok(Err(error)) => break Fault::new("verify the log", error),
                Err(panic) => break Fault::new("verify the log", panic),
            }
        };
        self.meta.damaged(&fault);
    }
}

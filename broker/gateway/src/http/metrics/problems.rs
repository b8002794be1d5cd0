//! Counts error responses by code.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use crate::problem::codes::{self, CODES, Code};

/// A counter for each entry of [`CODES`]. Codes that alerts use are always exported, and the others
/// only once they have occurred.
#[derive(Debug)]
pub(super) struct Problems([AtomicU64; CODES.len()]);

impl Default for Problems {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl Problems {
    pub(super) fn count(&self, code: &str) {
        if let Some((at, _)) = codes::find(code) {
            self.0[at].fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Whether the code indicates a problem in the broker, rather than an invalid request.
fn is_for_alerts(code: &Code) -> bool {
    code.status == 429 || code.status >= 500
}

impl Collector for Problems {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "millrace_http_problems";
        let help = "Rejected requests, by error code.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (code, count) in CODES.iter().zip(&self.0) {
            let count = count.load(Ordering::Relaxed);
            if count > 0 || is_for_alerts(code) {
                let labels = [("code", code.name)];
                let mut counter = family.encode_family(&labels)?;
                counter.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
            }
        }
        Ok(())
    }
}

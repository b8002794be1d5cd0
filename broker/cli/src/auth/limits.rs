//! The flags for the request limits of a user or an account.

use clap::Args;
use serde_json::{Map, Value};

use crate::resource::Fields;

#[derive(Debug, Args)]
pub(crate) struct RequestLimits {
    /// Maximum requests per second, per node
    #[arg(long, value_name = "N")]
    requests_per_second: Option<u32>,
    /// Maximum bytes of published and sent events per second, per node
    #[arg(long, value_name = "N")]
    bytes_per_second: Option<u32>,
    /// Maximum concurrent requests per node, including long polls and streams
    #[arg(long, value_name = "N")]
    requests_in_flight: Option<u32>,
    /// Maximum open connections per node
    #[arg(long, value_name = "N")]
    connections: Option<u32>,
}

impl RequestLimits {
    /// Builds the field `limits` from these flags and `others`, if any is given. The remaining
    /// limits are kept from the `current` configuration.
    pub(crate) fn merge(&self, others: Fields, current: &Value) -> Option<Map<String, Value>> {
        let Fields(given) = others
            .with("requests_per_second", self.requests_per_second)
            .with("bytes_per_second", self.bytes_per_second)
            .with("requests_in_flight", self.requests_in_flight)
            .with("connections", self.connections);
        if given.is_empty() {
            return None;
        }
        let mut limits = current["limits"].as_object().cloned().unwrap_or_default();
        limits.extend(given);
        Some(limits)
    }
}

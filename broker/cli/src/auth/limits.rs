//! The flags that limit how much a user, or all users of an account, may ask of a node.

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
    /// The field `limits` with these flags and with `others`, if any is given. The remaining
    /// limits stay as the configuration `present` has them.
    pub(crate) fn over(&self, others: Fields, present: &Value) -> Option<Map<String, Value>> {
        let Fields(given) = others
            .with("requests_per_second", self.requests_per_second)
            .with("bytes_per_second", self.bytes_per_second)
            .with("requests_in_flight", self.requests_in_flight)
            .with("connections", self.connections);
        let kept = present["limits"].as_object().cloned().unwrap_or_default();
        (!given.is_empty()).then(|| kept.into_iter().chain(given).collect())
    }
}

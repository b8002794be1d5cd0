//! Exports when each identity provider's keys were last fetched, so that operators notice an
//! unreachable provider before its tokens are refused.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use crate::provider::Providers;

#[derive(Debug)]
pub(super) struct ProviderKeys(pub(super) Option<Arc<Providers>>);

impl Collector for ProviderKeys {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut family = encoder.encode_descriptor(
            "millrace_identity_provider_keys_timestamp_seconds",
            "Unix time in seconds of the last key fetch from an identity provider; 0 if never.",
            None,
            MetricType::Gauge,
        )?;
        let providers = self.0.iter().flat_map(|providers| providers.fetched_at());
        for (provider, at) in providers {
            let labels = [("provider", provider)];
            family.encode_family(&labels)?.encode_gauge(&at)?;
        }
        Ok(())
    }
}

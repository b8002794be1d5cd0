//! [`Instances`]: how many instances there are, for the metrics.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use crate::shared::Shared;

/// The instances of a host, for the metrics.
pub(crate) struct Instances(pub(crate) Arc<Shared>);

impl fmt::Debug for Instances {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Instances")
    }
}

impl Collector for Instances {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (name, help) = (
            "millrace_plugin_instances",
            "Plugin instances that are running or idle.",
        );
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let Shared { sandbox, idle, .. } = &*self.0;
        for (state, count) in [("running", sandbox.clock.running()), ("idle", idle.count())] {
            let labels = [("state", state)];
            let mut gauge = family.encode_family(&labels)?;
            gauge.encode_gauge(&i64::try_from(count).unwrap_or(i64::MAX))?;
        }
        Ok(())
    }
}

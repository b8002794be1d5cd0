//! [`Instances`]: metrics for the number and memory of instances.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use crate::call::shared::Shared;

/// The instances of a host, for the metrics.
pub(crate) struct Instances(pub(crate) Arc<Shared>);

impl fmt::Debug for Instances {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Instances")
    }
}

impl Collector for Instances {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "millrace_plugin_instances";
        let help = "Plugin instances that are running or idle.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let Shared {
            sandbox,
            idle,
            budget,
            ..
        } = &*self.0;
        for (state, count) in [("running", sandbox.clock.running()), ("idle", idle.count())] {
            let labels = [("state", state)];
            let mut gauge = family.encode_family(&labels)?;
            gauge.encode_gauge(&i64::try_from(count).unwrap_or(i64::MAX))?;
        }

        let name = "millrace_plugin_memory_bytes";
        let help = "Plugin memory budget held by running or idle instances.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let (running, idle) = budget.held();
        for (state, bytes) in [("running", running), ("idle", idle)] {
            let labels = [("state", state)];
            let mut gauge = family.encode_family(&labels)?;
            gauge.encode_gauge(&i64::try_from(bytes).unwrap_or(i64::MAX))?;
        }

        let name = "millrace_plugin_memory_limit_bytes";
        let help = "Memory budget of all plugin instances.";
        let limit = i64::try_from(sandbox.limits.node_memory_bytes_max).unwrap_or(i64::MAX);
        let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        gauge.encode_gauge(&limit)?;

        let name = "millrace_plugin_memory_waits";
        let help = "Plugin instances that had to wait for memory.";
        let counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(budget.waits()).encode(counter)?;

        let name = "millrace_lookup_memory_bytes";
        let help = "Lookups in memory, of which all plugin instances share one copy.";
        let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        gauge.encode_gauge(&i64::try_from(self.0.lookups.bytes()).unwrap_or(i64::MAX))?;

        let name = "millrace_plugin_instance_starts";
        let help = "Plugin instances that were started.";
        let counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(self.0.starts.load(Ordering::Relaxed)).encode(counter)
    }
}

//! The resource usage of the process, for `/metrics` and for the other nodes.

use std::fmt;

use millrace_model::observe::report::Usage;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

/// Returns the current usage. A value that the system does not report is 0.
pub(super) fn usage() -> Usage {
    Usage {
        cpu_micros: cpu_micros(),
        memory_bytes: resident_bytes().unwrap_or(0),
        open_files: millrace_platform::open_files().unwrap_or(0),
        open_files_max: getrlimit(Resource::Nofile).current.unwrap_or(0),
        ..Usage::default()
    }
}

fn cpu_micros() -> u64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let micros = time.tv_sec * 1_000_000 + time.tv_nsec / 1_000;
    u64::try_from(micros).unwrap_or(0)
}

fn resident_bytes() -> Option<u64> {
    Some(millrace_platform::usage(std::process::id())?.resident_bytes)
}

/// The process metrics under their customary Prometheus names, read at each scrape.
#[derive(Debug)]
pub(super) struct Process;

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Build information.";
        let mut build =
            encoder.encode_descriptor("millrace_build", help, None, MetricType::Info)?;
        build.encode_info(&[("version", env!("CARGO_PKG_VERSION"))])?;

        let usage = usage();
        #[expect(
            clippy::cast_precision_loss,
            reason = "a process of 2^52 microseconds is not one of ours"
        )]
        let seconds = usage.cpu_micros as f64 / 1e6;
        let name = "process_cpu_seconds";
        let help = "CPU time of the process, user and system.";
        let mut cpu = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        cpu.encode_counter::<NoLabelSet, _, u64>(&seconds, None)?;

        for (name, help, value) in [
            (
                "process_resident_memory_bytes",
                "Resident memory of the process.",
                usage.memory_bytes,
            ),
            (
                "process_open_fds",
                "Open file descriptors, including connections.",
                usage.open_files,
            ),
            (
                "process_max_fds",
                "Limit on open file descriptors.",
                usage.open_files_max,
            ),
        ] {
            let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            gauge.encode_gauge(&value)?;
        }
        Ok(())
    }
}

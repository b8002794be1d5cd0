//! Detects a data directory on a file system that does not keep data, although syncs succeed.

use std::fmt;
use std::path::Path;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use crate::test_host;

/// Such file systems: the number that `statfs` reports, the name, and when the data is lost.
const EPHEMERAL: [(u32, &str, &str); 3] = [
    (0x0102_1994, "tmpfs", "at a reboot"),
    (0x8584_58f6, "ramfs", "at a reboot"),
    (0x794c_7630, "overlayfs", "when the container is removed"),
];

/// The name of the file system of the data, if it is ephemeral.
#[derive(Debug)]
pub(super) struct Filesystem(Option<&'static str>);

impl Filesystem {
    /// Looks at the log and the tables, which may be mounts of their own, and logs a warning.
    pub(super) fn inspect(data: &Path) -> Self {
        let ephemeral = |part: &&str| {
            // The width and sign of this field differ between architectures.
            let magic = rustix::fs::statfs(data.join(part)).ok()?.f_type as u32;
            EPHEMERAL.into_iter().find(|(known, ..)| *known == magic)
        };
        let entry = ["log", "tables"].iter().find_map(ephemeral);
        let Some((_, name, when)) = entry else {
            return Self(None);
        };
        if test_host::has_ideal_disk() {
            return Self(None);
        }

        tracing::warn!(
            data = %data.display(),
            "the data directory is on {name}, so all data is lost {when}: use a disk or a volume"
        );
        Self(Some(name))
    }
}

impl Collector for Filesystem {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "millrace_data_ephemeral";
        let help = "Whether the data directory is on a non-persistent file system.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (_, name, _) in EPHEMERAL {
            let labels = [("filesystem", name)];
            let mut gauge = family.encode_family(&labels)?;
            gauge.encode_gauge(&u64::from(self.0 == Some(name)))?;
        }
        Ok(())
    }
}

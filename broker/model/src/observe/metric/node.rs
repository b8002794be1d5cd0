//! The series of nodes.

use super::Encoding::{Millionths, Until, Whole};
use super::Kind::State;
use super::Unit::{Bytes, Count, Flag, Ratio, Seconds};
use super::{Metric, impl_stats};
use crate::messaging::totals::{numbers, sums};

numbers! {
    /// The stats of a node.
    NodeStats {
        /// 1 while it responds.
        up,
        /// 1 while it is ready to serve.
        ready,
        /// The used share of the disk that holds its log, in millionths.
        disk_used,
        /// The offset of its clock from that of the requesting node, in microseconds.
        clock_offset,
        /// When its first certificate expires, in seconds since 1970; 0 without one.
        certificate_ends,
        /// The recent CPU usage of its process, in millionths of a core.
        cpu,
        /// The resident memory of the process, in bytes.
        memory,
        /// Open files and connections as a share of the limit, in millionths.
        files,
        /// The recent mean duration of a log sync, in microseconds; 0 if there was none.
        sync_micros,
        /// 1 while it runs but needs an operator. The receiver of a report adds it.
        #[serde(skip)]
        sick,
        /// The time as of which scrubs have left it clean, in seconds since 1970; 0 if there is
        /// none. The receiver of a report adds it.
        #[serde(skip)]
        clean_as_of,
        /// 1 while it has missed the deadline of scrubs. The receiver of a report adds it.
        #[serde(skip)]
        scrub_overdue,
    }
}

impl NodeStats {
    /// The value of `disk_used` while a node refuses events for lack of space.
    pub const DISK_FULL: u64 = 1_000_000;
}

type Row = Metric<NodeStats>;

impl_stats! { NodeStats, "node", [
    ("up", "1 if the node responds to other nodes, otherwise 0."),
    ("ready", "1 if the node is ready to serve requests, otherwise 0."),
    ("disk_free_ratio", "Free share of the disk that holds the log."),
    ("clock_offset_seconds", "Offset of the node's clock from that of the leader of group 0."),
    ("cpu_cores", "Recent CPU usage of the node's process, in cores."),
    ("memory_bytes", "Resident memory of the process."),
    ("open_files_ratio", "Open files and connections, as a share of the limit."),
    ("sync_seconds", "Recent average duration of a log sync; 0 if there was none."),
    ("sick", "1 if the node runs but is full, slow, damaged, cut off or rolled back, otherwise 0."),
    ("clean_as_of_seconds", "Time before which nothing deleted is in the node's files, in seconds since 1970; 0 without a scrub."),
    ("scrub_overdue", "1 if the node has missed the deadline of scrubs, otherwise 0."),
], [
    Row::new("up", State, Flag, Whole, |stats| stats.up, "1 if the node responds, otherwise 0").export("up", "", ""),
    Row::new("ready", State, Flag, Whole, |stats| stats.ready, "1 if the node is ready to serve requests, otherwise 0").export("ready", "", ""),
    Row::new("disk_free_ratio", State, Ratio, Millionths, |stats| 1_000_000_u64.saturating_sub(stats.disk_used), "Free share of the disk that holds the log").export("disk_free_ratio", "", ""),
    Row::new("clock_offset_seconds", State, Seconds, Millionths, |stats| stats.clock_offset, "Offset of the node's clock from that of the reporting node").export("clock_offset_seconds", "", ""),
    Row::new("certificate_seconds", State, Seconds, Until, |stats| stats.certificate_ends, "Time until the node's first certificate expires; null if it has none"),
    Row::new("cpu_cores", State, Count, Millionths, |stats| stats.cpu, "Recent CPU usage of the node's process, in cores").export("cpu_cores", "", ""),
    Row::new("memory_bytes", State, Bytes, Whole, |stats| stats.memory, "Resident memory of the process").export("memory_bytes", "", ""),
    Row::new("open_files_ratio", State, Ratio, Millionths, |stats| stats.files, "Open files and connections, as a share of the limit").export("open_files_ratio", "", ""),
    Row::new("sync_seconds", State, Seconds, Millionths, |stats| stats.sync_micros, "Recent average duration of a log sync; 0 if there was none").export("sync_seconds", "", ""),
    Row::new("sick", State, Flag, Whole, |stats| stats.sick, "1 if the node runs but is full, slow, damaged, cut off or rolled back, otherwise 0").export("sick", "", ""),
    Row::new("clean_as_of_seconds", State, Seconds, Whole, |stats| stats.clean_as_of, "Time before which nothing deleted is in the node's files, in seconds since 1970; 0 without a scrub").export("clean_as_of_seconds", "", ""),
    Row::new("scrub_overdue", State, Flag, Whole, |stats| stats.scrub_overdue, "1 if the node has missed the deadline of scrubs, otherwise 0").export("scrub_overdue", "", ""),
]}

//! The series of nodes.

use super::Form::{Millionths, Until, Whole};
use super::Kind::State;
use super::Unit::{Bytes, Count, Flag, Ratio, Seconds};
use super::{Metric, counted};
use crate::totals::{numbers, sums};

numbers! {
    /// What a node tells of itself.
    NodeFigures {
        /// 1 while it answers.
        up,
        /// 1 while it is ready to serve.
        ready,
        /// How full the disk of its log is, in millionths.
        disk_used,
        /// How far its clock is from that of whoever asked, in microseconds.
        clock_offset,
        /// When the first of its certificates ends, in seconds since 1970; 0 without one.
        certificate_ends,
        /// How many cores its process kept busy lately, in millionths.
        cpu,
        /// Memory of the process that is in RAM, in bytes.
        memory,
        /// How many files and connections of those that may be open are, in millionths.
        files,
        /// How long a sync of the log took lately on average, in microseconds; 0 when there was
        /// none.
        sync_micros,
    }
}

type Row = Metric<NodeFigures>;

counted! { NodeFigures, "node", [
    ("up", "1 while the node answers the others, else 0."),
    ("ready", "1 while the node is ready to serve, else 0."),
    ("disk_free_ratio", "How much of the disk is free that has the log."),
    ("clock_offset_seconds", "How far the clock of the node is from that of the one that leads group 0."),
    ("cpu_cores", "Cores that the process of the node kept busy lately."),
    ("memory_bytes", "Memory of the process that is in RAM."),
    ("open_files_ratio", "How many files and connections of those that may be open are."),
    ("sync_seconds", "How long a sync of the log took lately on average; 0 when there was none."),
], [
    Row::new("up", State, Flag, Whole, |it| it.up, "1 while the node answers, else 0").export("up", "", ""),
    Row::new("ready", State, Flag, Whole, |it| it.ready, "1 while the node is ready to serve, else 0").export("ready", "", ""),
    Row::new("disk_free_ratio", State, Ratio, Millionths, |it| 1_000_000_u64.saturating_sub(it.disk_used), "How much of the disk is free that has the log").export("disk_free_ratio", "", ""),
    Row::new("clock_offset_seconds", State, Seconds, Millionths, |it| it.clock_offset, "How far the clock of the node is from that of the one that tells it").export("clock_offset_seconds", "", ""),
    Row::new("certificate_seconds", State, Seconds, Until, |it| it.certificate_ends, "Time until the first certificate of the node ends; null without one"),
    Row::new("cpu_cores", State, Count, Millionths, |it| it.cpu, "Cores that the process of the node kept busy lately").export("cpu_cores", "", ""),
    Row::new("memory_bytes", State, Bytes, Whole, |it| it.memory, "Memory of the process that is in RAM").export("memory_bytes", "", ""),
    Row::new("open_files_ratio", State, Ratio, Millionths, |it| it.files, "How many files and connections of those that may be open are").export("open_files_ratio", "", ""),
    Row::new("sync_seconds", State, Seconds, Millionths, |it| it.sync_micros, "How long a sync of the log took lately on average; 0 when there was none").export("sync_seconds", "", ""),
]}

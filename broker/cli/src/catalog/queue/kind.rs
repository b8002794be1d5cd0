//! The kinds of queue, which differ in their delivery order.

use clap::ValueEnum;
use serde::Serialize;

use crate::failure;

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum QueueKind {
    /// Approximately in arrival order
    Standard,
    /// In order per `partitionkey`: each event waits until the previous one is acknowledged
    Fifo,
    /// Round-robin across keys, so that a busy key does not delay the others
    Fair,
    /// Highest `priority` (0 to 31) first
    Priority,
}

/// Notes that the suffix `.fifo`, which makes an SQS queue ordered, has no effect here.
pub(super) fn note_fifo_suffix(name: &str, kind: Option<QueueKind>) {
    if name.ends_with(".fifo") && !matches!(kind, Some(QueueKind::Fifo)) {
        failure::note("the .fifo suffix does not enable ordering: use --kind fifo");
    }
}

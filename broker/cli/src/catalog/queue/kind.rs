//! Which events of a queue come first.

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

/// SQS knows FIFO queues by their names. Here the name changes nothing, which is worth a note.
pub(super) fn look_at_name(name: &str, kind: Option<QueueKind>) {
    if name.ends_with(".fifo") && !matches!(kind, Some(QueueKind::Fifo)) {
        failure::note("the .fifo suffix does not enable ordering: use --kind fifo");
    }
}

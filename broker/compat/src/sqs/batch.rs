//! Validates the entry ids of SQS batches, and collects the result of each entry.

use serde::Serialize;

use crate::aws::batch::{ENTRIES_MAX, is_valid_id};
use crate::aws::fault::{Fault, Kind};

/// The results of a batch.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct BatchResult<T> {
    pub(crate) successful: Vec<T>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) failed: Vec<Failed>,
}

/// A successful entry whose result is only its id.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Id {
    pub(crate) id: String,
}

/// An entry that failed.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Failed {
    id: String,
    sender_fault: bool,
    code: &'static str,
    message: String,
}

impl Failed {
    pub(crate) fn new(id: String, fault: Fault) -> Self {
        Self {
            id,
            sender_fault: fault.is_sender_fault(),
            code: fault.kind.code,
            message: fault.message,
        }
    }
}

/// Splits the results into successful and failed entries.
pub(crate) fn partition<T>(results: impl IntoIterator<Item = Result<T, Failed>>) -> BatchResult<T> {
    let mut successful = Vec::new();
    let mut failed = Vec::new();
    for result in results {
        match result {
            Ok(outcome) => successful.push(outcome),
            Err(outcome) => failed.push(outcome),
        }
    }
    BatchResult { successful, failed }
}

/// Checks the ids of a batch. `entry` is the name of its entries in error messages. Fails if the
/// batch is empty or too long, or an id is invalid or repeated.
pub(crate) fn check(entry: &str, ids: &[&str]) -> Result<(), Fault> {
    if ids.is_empty() {
        let message = format!("There should be at least one {entry} in the request.");
        return Err(Fault::new(&Kind::EMPTY_BATCH, message));
    }
    if !ids.iter().all(|id| is_valid_id(id)) {
        let message = "A batch entry id can only contain alphanumeric characters, hyphens and \
                       underscores. It can be at most 80 letters long.";
        return Err(Fault::new(&Kind::BATCH_ID, message));
    }
    if ids.len() > ENTRIES_MAX {
        let message = format!(
            "Maximum number of entries per request are {ENTRIES_MAX}. You have sent {}.",
            ids.len()
        );
        return Err(Fault::new(&Kind::BATCH_TOO_MANY, message));
    }

    // The search takes quadratic time, so the length is checked first.
    if let Some(index) = (0..ids.len()).find(|index| ids[..*index].contains(&ids[*index])) {
        let message = format!("Id {} repeated.", ids[index]);
        return Err(Fault::new(&Kind::BATCH_IDS_REPEAT, message));
    }
    Ok(())
}

//! Merges the refusals made before a command with its outcome, into one result for each event.

use millrace_model::log::command::Deduplication;
use millrace_model::log::outcome::Accepted;
use millrace_model::router::Explained;
use millrace_model::{DeduplicationKey, Refusal};

use super::{EventResult, Request, Slot};
use crate::ServiceError;
use crate::messaging::ordered::not_attempted;

/// The part of an event's result that is known before the command is committed.
#[derive(Default)]
pub(crate) struct PendingResult {
    /// Set if the event was refused, and so is not in the command.
    pub(crate) refused: Option<ServiceError>,
    pub(crate) explained: Vec<Explained>,
    pub(crate) parked: usize,
}

/// Returns the pending results of events that need no plan, which only the checks can refuse.
pub(crate) fn pending(request: &Request) -> Vec<PendingResult> {
    let entry = |slot: &Slot| PendingResult {
        refused: match slot {
            Slot::Passed(_) => None,
            Slot::Refused(refused) => Some(refused.error.clone()),
        },
        ..PendingResult::default()
    };
    request.slots.iter().map(entry).collect()
}

/// Builds the deduplication record of a request with `key`, including the events refused so far.
pub(crate) fn deduplication(
    key: DeduplicationKey,
    window_ms: u64,
    pending: &[PendingResult],
    is_ordered: bool,
) -> Deduplication {
    let declined = (0..).zip(pending).filter_map(|(place, entry)| {
        let error = entry.refused.as_ref()?;
        Some((place, error.to_declined().shortened()))
    });
    let mut declined: Vec<_> = declined.collect();
    if is_ordered {
        for (_, reason) in declined.iter_mut().skip(1) {
            *reason = not_attempted().to_declined();
        }
    }
    Deduplication {
        key,
        window_ms,
        declined,
    }
}

/// Returns the results of a request whose events were all refused.
pub(crate) fn refused(pending: Vec<PendingResult>) -> Result<Vec<EventResult>, ServiceError> {
    results(pending, Vec::new(), false)
}

/// Merges `pending` with the command's `results` into one result for each event.
///
/// `is_whole` is set for a request with an idempotency key. `results` then covers every event, and
/// takes precedence because it may come from an earlier attempt. Otherwise it covers only the
/// events in the command.
pub(crate) fn results(
    pending: Vec<PendingResult>,
    results: Vec<Result<Accepted, Refusal>>,
    is_whole: bool,
) -> Result<Vec<EventResult>, ServiceError> {
    let is_reported = |entry: &&PendingResult| is_whole || entry.refused.is_none();
    if pending.iter().filter(is_reported).count() != results.len() {
        return Err(ServiceError::bug(
            "the number of results differs from the number of events",
        ));
    }
    let mut results = results.into_iter();
    let result = |entry: PendingResult| match entry.refused {
        Some(error) if !is_whole => EventResult {
            result: Err(error),
            explained: entry.explained,
            parked: 0,
        },
        _ => merged(
            results
                .next()
                .expect("the number of results was checked above"),
            entry,
        ),
    };
    Ok(pending.into_iter().map(result).collect())
}

/// Builds the result of one event. This attempt's explanation is added only if it agrees with the
/// outcome, which may come from an earlier attempt.
fn merged(result: Result<Accepted, Refusal>, entry: PendingResult) -> EventResult {
    let was_declined = matches!(result, Err(Refusal::EarlyRejection(_)));
    let event = EventResult::of(result);
    if was_declined != entry.refused.is_some() {
        return event;
    }
    EventResult {
        explained: entry.explained,
        parked: entry.parked,
        ..event
    }
}

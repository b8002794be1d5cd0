//! Batches that stop at their first refused event: those of links, and those with `is_ordered`.

use bytes::Bytes;
use millrace_model::log::command::{Publish, Transfer, Transferred, TypedCommand};
use millrace_model::{Command, Feature, GroupId, Proposal};

use super::event::{CheckedEvent, Options, Refused};
use crate::base::feature::check_feature;
use crate::context::Context;
use crate::context::commit::GroupResult;
use crate::{EventResult, ServiceError};

/// Refuses `is_ordered` while the cluster lacks the command for it.
pub(super) fn check(context: &Context, options: Options) -> Result<(), ServiceError> {
    if !options.is_ordered {
        return Ok(());
    }
    check_feature(&context.full_catalog(), Feature::Links, "`ordered`")
}

/// Extends the first refusal to all later events, so that none overtakes the refused one.
pub(super) fn keep_order(events: &mut [Result<CheckedEvent, Refused>]) {
    for index in 1..events.len() {
        if let Err(Refused { error, .. }) = &events[index - 1] {
            let id = match &events[index] {
                Ok(checked) => Some(checked.event.id.clone()),
                Err(refused) => refused.id.clone(),
            };
            let error = error.clone();
            events[index] = Err(Refused { id, error });
        }
    }
}

/// Commits events up to the first one that their group refuses.
pub(super) async fn commit(
    context: &Context,
    group: GroupId,
    events: Transferred,
    payloads: Vec<Bytes>,
) -> GroupResult<<Publish as TypedCommand>::Outcome> {
    let command = Command::Transfer(Box::new(Transfer { head: None, events }));
    context
        .commit_any(group, Proposal { command, payloads }, Publish::from_outcome)
        .await
}

/// Counts the events of an ordered request that follow its first refusal.
pub(super) fn unattempted(options: Options, results: &[EventResult]) -> usize {
    if !options.is_ordered {
        return 0;
    }
    results
        .iter()
        .filter(|event| event.result.is_err())
        .skip(1)
        .count()
}

/// Replaces the copies of the first refusal with `not_attempted`, since those events were not
/// tried.
pub(super) fn mark_unattempted(results: &mut [EventResult]) {
    for event in results
        .iter_mut()
        .filter(|event| event.result.is_err())
        .skip(1)
    {
        event.result = Err(not_attempted());
        event.explained.clear();
    }
}

pub(super) const NOT_ATTEMPTED: &str = "not_attempted";

pub(super) fn not_attempted() -> ServiceError {
    let detail = "an earlier event of this ordered batch was refused: send this one again";
    ServiceError::problem("", NOT_ATTEMPTED, detail)
}

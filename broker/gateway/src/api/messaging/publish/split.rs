//! Stores a split body, and builds its response.

use millrace_service::{Published, SplitRecords as _, SplitTarget};

use super::response::{Target, respond_to_split};
use super::summary::{Flags, Summary};
use crate::api::messaging::decode::Records;
use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::Response;

/// Stores the records of a split body in parts, and builds the response. That lists every record
/// only if there is one part, and no summary was asked for.
pub(crate) async fn store_split(
    call: &mut Call,
    target: SplitTarget<'_>,
    records: &Records,
    flags: Flags,
) -> Result<Response, Failure> {
    let service = call.service().clone();
    let principal = call.principal;
    let messaging = service.messaging();
    let mut options = records.options();
    options.is_ordered = flags.is_ordered;

    let is_summary = flags.is_summary || !records.is_one_part();
    let mut summary = Summary::of_split(records.count());
    let mut only_part = None;
    let mut collect = |first_index: usize, mut published: Published| {
        if let SplitTarget::Topic { topic, .. } = target {
            published = messaging.redact_published(principal, topic, published);
        }
        summary.add(&published, |index| records.position(first_index + index));
        if !is_summary {
            only_part = Some(published);
        }
    };

    let stored = messaging.store_split(target, records, options, &mut call.permit, &mut collect);
    if let Err(mut error) = stored.await {
        if let SplitTarget::Topic { topic, .. } = target {
            messaging.redact_refusal(principal, topic, &mut error);
        }
        let failure = Failure::from(error);
        return Err(if is_summary {
            failure.shortened()
        } else {
            failure
        });
    }

    if let SplitTarget::Topic { topic, .. } = target
        && let Some(code) = summary.permanent_refusal()
    {
        messaging.note_lost_request(topic, code);
    }

    let kind = match target {
        SplitTarget::Topic { .. } => Target::Topic,
        SplitTarget::Queue(_) => Target::Queue,
    };
    Ok(match only_part {
        Some(published) => respond_to_split(&published, records, kind),
        None => summary.response(),
    })
}

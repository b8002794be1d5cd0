//! How a publish or send differs when its events come from a link.

use bytes::Bytes;
use millrace_model::command::{EventOptions, Once, Paired, Publish, Transfer, Transferred};
use millrace_model::link::BatchHead;
use millrace_model::{Command, GroupId, Proposal};

use super::event::Refused;
use crate::context::Context;
use crate::context::commit::GroupResult;

/// What makes the events of a link arrive once. It replaces the destination's own deduplication,
/// which would drop equal events that were sent hours apart and arrive together.
#[derive(Debug)]
pub(crate) enum Origin {
    /// The position in an outbound link's stream.
    Stream(BatchHead),
    /// A key for each pulled message.
    Pulled(Vec<Once>),
}

impl Origin {
    /// The options of the event at index `at`.
    pub(crate) fn options(origin: Option<&Self>, at: usize, usual: EventOptions) -> EventOptions {
        let once = match origin {
            None => return usual,
            Some(Self::Stream(_)) => None,
            Some(Self::Pulled(keys)) => Some(keys[at]),
        };
        EventOptions { once, ..usual }
    }

    pub(crate) async fn commit(
        &self,
        context: &Context,
        group: GroupId,
        events: Transferred,
        payloads: Vec<Bytes>,
    ) -> GroupResult<<Publish as Paired>::Outcome> {
        let head = match self {
            Self::Stream(head) => Some(head.clone()),
            Self::Pulled(_) => None,
        };
        let command = Command::Transfer(Box::new(Transfer { head, events }));
        context
            .commit_any(group, Proposal { command, payloads }, Publish::told)
            .await
    }
}

/// Extends the first refusal to all later events, so that none overtakes the refused one.
pub(crate) fn keep_order<T>(events: &mut [Result<T, Refused>]) {
    for at in 1..events.len() {
        if let Err(refused) = &events[at - 1] {
            events[at] = Err(refused.clone());
        }
    }
}

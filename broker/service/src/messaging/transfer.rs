//! Adapts a publish or send to events that come from a link.

use bytes::Bytes;
use millrace_model::config::link::BatchHead;
use millrace_model::log::command::{
    EventDeduplication, EventOptions, Publish, Pull, PullKind, PullOrigin, Transfer, Transferred,
    TypedCommand,
};
use millrace_model::{Command, EntryMetadata, Feature, GroupId, Proposal, Stamp, Timestamp};

use crate::context::Context;
use crate::context::commit::GroupResult;

/// The identity of a link's events, by which each is stored once. It replaces the destination's own
/// deduplication, which would drop equal events that were sent hours apart and arrive together.
#[derive(Debug)]
pub(crate) enum Origin {
    /// The position in an outbound link's stream.
    Stream(BatchHead),
    /// Messages that a queue has accepted before. Their delay and expiry are not checked again.
    Pulled(Pulls),
}

#[derive(Debug)]
pub(crate) struct Pulls {
    /// See [`Pull::link`].
    pub(crate) link: Option<u64>,
    /// See [`Pull::kind`].
    pub(crate) kind: PullKind,
    /// Whether they are dead letters on their way back, which a queue takes at any size.
    pub(crate) is_redrive: bool,
    pub(crate) items: Vec<PulledItem>,
    pub(crate) now: Timestamp,
}

#[derive(Debug)]
pub(crate) struct PulledItem {
    pub(crate) once: EventDeduplication,
    pub(crate) origin: PullOrigin,
    /// Its earlier receives, if they count here.
    pub(crate) receives: u32,
    /// When the `ttl_seconds` of its queue end, if its age counts here.
    pub(crate) ttl_ends: Option<Timestamp>,
}

impl Origin {
    pub(crate) fn pulls(origin: Option<&Self>) -> Option<&Pulls> {
        match origin? {
            Self::Pulled(pulls) => Some(pulls),
            Self::Stream(_) => None,
        }
    }

    /// Adapts the `usual` options of the event with this index to its origin.
    pub(crate) fn options(
        origin: Option<&Self>,
        index: usize,
        usual: EventOptions,
    ) -> EventOptions {
        match origin {
            None => usual,
            Some(Self::Stream(_)) => EventOptions {
                once: None,
                ..usual
            },
            Some(Self::Pulled(pulls)) => EventOptions {
                once: Some(pulls.items[index].once),
                deliver_at: None,
                ..usual
            },
        }
    }

    /// Commits `events`. `indexes` are their positions among the pulled messages.
    pub(crate) async fn commit(
        &self,
        context: &Context,
        group: GroupId,
        events: Transferred,
        indexes: impl Iterator<Item = usize>,
        payloads: Vec<Bytes>,
    ) -> GroupResult<<Publish as TypedCommand>::Outcome> {
        let transfer = |head, events| Command::Transfer(Box::new(Transfer { head, events }));
        let command = match (self, events) {
            (Self::Stream(head), events) => transfer(Some(head.clone()), events),
            (Self::Pulled(pulls), events) if context.format().has(Feature::AccountableLinks) => {
                Command::Pull(Box::new(Pull {
                    link: pulls.link,
                    kind: pulls.kind,
                    origins: indexes
                        .map(|index| pulls.items[index].origin.clone())
                        .collect(),
                    events,
                }))
            }
            // A transfer would repeat a partition's refusal of one key for all later keys.
            (Self::Pulled(_), Transferred::Send(send)) if send.partitions.is_some() => send.into(),
            (Self::Pulled(_), events) => transfer(None, events),
        };
        context
            .commit_any(group, Proposal { command, payloads }, Publish::from_outcome)
            .await
    }
}

impl Pulls {
    /// Adapts the metadata of the message with this index. An expiry time in the past is dropped:
    /// the source still held the message, so it had cleared that time. Dead letters never expire.
    pub(crate) fn adapt(&self, index: usize, metadata: &mut EntryMetadata) {
        let item = &self.items[index];
        let applies = |expiry: &Timestamp| *expiry > self.now && item.origin.letter.is_none();
        metadata.expires_at = metadata.expires_at.or(item.ttl_ends).filter(applies);

        if let Stamp::Random(value) = metadata.stamp
            && item.receives > 0
        {
            metadata.stamp = Stamp::Received(value, item.receives);
        }
    }
}

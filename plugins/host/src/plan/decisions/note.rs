//! [`DecisionNote`]: a subscription's decision, for the topic's record and for explanations.

use millrace_model::messaging::decision::{self, Detail, Verdict as Outcome};
use millrace_model::messaging::output::UNTOUCHED;
use millrace_model::router::Explained;
use millrace_model::{Name, QueueId};

use crate::output::draft::RoutedEvent;
use crate::output::targets::Target;
use crate::plan::planner::EventAtSubscription;

/// A subscription's decision about an event.
#[derive(Clone, Copy)]
pub(super) struct DecisionNote<'n> {
    pub(super) outcome: Outcome,
    pub(super) to: &'n [&'n Target],
    /// Payload and delay for each target. Empty when all get the unchanged event.
    pub(super) payloads: &'n [(u32, Option<u64>)],
    /// The hash of each delivery into a queue, for the delivery record. Empty in the same case.
    pub(super) message_hashes: &'n [u64],
    /// As [`decision::Edited::details`].
    pub(super) details: &'n [Detail],
    pub(super) reason: Option<&'n str>,
    /// Bytes of the changed forms.
    pub(super) edited_bytes: usize,
}

impl<'n> DecisionNote<'n> {
    pub(super) fn of(outcome: Outcome, reason: Option<&'n str>) -> Self {
        Self {
            outcome,
            to: &[],
            payloads: &[],
            message_hashes: &[],
            details: &[],
            reason,
            edited_bytes: 0,
        }
    }

    /// The note as a decision for the topic to keep.
    pub(super) fn decision(
        self,
        here: EventAtSubscription<'_>,
        has_details: bool,
    ) -> decision::Decision {
        let topic_id = |target: &&Target| match target {
            Target::Topic(id, _) => Some(*id),
            _ => None,
        };
        let topics: Vec<_> = self.to.iter().filter_map(topic_id).collect();

        // Even empty details are worth keeping: they show that a plugin asked for no delay.
        let is_changed = self.edited_bytes > 0 || self.message_hashes.iter().any(|hash| *hash > 0);
        let is_detailed = has_details && here.fuel > 0 && !self.to.is_empty();
        let is_edited = is_changed || is_detailed || !self.details.is_empty();

        let saturate = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        let mut decision = decision::Decision {
            subscription: here.ready.subscription.id,
            outcome: self.outcome,
            deliveries: saturate((self.to.len() - topics.len()) as u64),
            topics,
            fuel: saturate(here.fuel.div_ceil(decision::Decision::FUEL_UNIT)),
            edited: is_edited.then(|| decision::Edited {
                bytes: saturate(self.edited_bytes as u64),
                content_hashes: self.message_hashes.to_vec(),
                details: has_details.then(|| self.details.to_vec()),
                provenance: None,
            }),
            reason: self.reason.map(decision::Decision::reason),
        };

        if has_details {
            inherit(&mut decision, here.routed);
        }
        decision
    }

    /// The note as an explanation for a publisher to the topic `published_to`.
    pub(super) fn explained(
        self,
        here: EventAtSubscription<'_>,
        published_to: &Name,
        plugin: Option<String>,
    ) -> Explained {
        let topic = here.route.topic();
        Explained {
            topic: (topic != published_to).then(|| topic.to_string()),
            name: here.ready.subscription.name.to_string(),
            outcome: self.outcome,
            to: self
                .to
                .iter()
                .map(|target| target.name().to_string())
                .collect(),
            forms: match self.payloads {
                [] => vec![here.routed.payload_and_delay(); self.to.len()],
                payloads => payloads.to_vec(),
            },
            fuel: here.fuel,
            plugin: if self.outcome == Outcome::Filtered {
                None
            } else {
                plugin
            },
            config_digest: None,
            lookups: Vec::new(),
            reason: self.reason.or(self.outcome.reason()).map(str::to_owned),
        }
    }
}

/// Records the content and delay that plugins of earlier topics gave to a decision's messages.
fn inherit(decision: &mut decision::Decision, routed: &RoutedEvent) {
    if decision.deliveries == 0 || (routed.content == UNTOUCHED && routed.delay_ms.is_none()) {
        return;
    }

    let mut messages = decision.messages((0..decision.deliveries).map(|_| (QueueId(0), 0)));
    for message in &mut messages {
        if message.content_hash == UNTOUCHED {
            message.content_hash = routed.content;
        }
        message.detail.delay_ms = message.detail.delay_ms.or(routed.delay_ms);
    }
    decision.set_messages(&messages);
}

/// Approximate memory of an explanation, in bytes.
pub(super) fn bytes(explained: &Explained) -> usize {
    let texts = [&explained.topic, &explained.plugin, &explained.reason];
    let texts = texts.into_iter().flatten().chain(&explained.to);
    let text_bytes: usize = texts.map(|text| size_of::<String>() + text.len()).sum();
    let payload_bytes = size_of_val(&explained.forms[..]);
    size_of::<Explained>() + explained.name.len() + text_bytes + payload_bytes
}

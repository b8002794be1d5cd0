//! The decisions of subscriptions about an event. A topic retains them as long as the event.

use serde::{Deserialize, Serialize};

use crate::base::id::{QueueId, Revision, SubscriptionId, TopicId};
use crate::limit;
use crate::time::Timestamp;

/// The maximum number of delivery times stored for an event.
const TIMES_MAX: usize = 16;

/// How the stored reason of a held event ends.
const HOLDING: &str = " in place of an output";

/// One subscription's decision about an event that matched its filter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The outcome: delivered, dropped or parked.
    pub outcome: Verdict,
    /// How many of the event's deliveries into queues are this subscription's: the next ones, in
    /// the order of the plan.
    pub deliveries: u32,
    /// The topics that the event was forwarded to.
    pub topics: Vec<TopicId>,
    /// The plugin's instructions for the event, in units of [`Decision::FUEL_UNIT`]. For a call
    /// with several events, this event's share.
    pub fuel: u32,
    /// The forms of the deliveries; `None` if all are the unchanged event.
    #[serde(with = "detailed")]
    pub edited: Option<Edited>,
    /// A human-readable reason, if the outcome does not explain itself.
    pub reason: Option<String>,
}

/// Changed forms that a plugin made of an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edited {
    /// Their bytes.
    pub bytes: u32,
    /// The form of each delivery, in order: the hash of its content, or at format 1 of its bytes
    /// (see the module `output`). 0, or none, stands for the unchanged event.
    #[serde(rename = "forms")]
    pub content_hashes: Vec<u64>,
    /// More about each delivery, in order; those beyond the end have the default. `None` at
    /// format 1.
    #[serde(skip)]
    pub details: Option<Vec<Detail>>,
    /// Set by a resend, and by a redo unless the publish made the whole decision. Needs `details`,
    /// and [`Feature::Repairs`](crate::Feature).
    #[serde(skip)]
    pub provenance: Option<Box<Provenance>>,
}

/// When a decision was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Decided {
    /// With the event's acceptance.
    #[default]
    AtPublish,
    /// By a cursor, a redrive or `plugin redo` at this revision. These continue an event's path.
    Later(Revision),
    /// By a redo at this revision, which planned the whole path again.
    InRedo(Revision),
}

/// Which routing has made the messages of a decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// When it was made.
    pub decided: Decided,
    /// The queues that redos have corrected since, while they left others, with their revisions.
    /// A resend counts as such a redo if its messages differ.
    pub corrected: Vec<(QueueId, Revision)>,
    /// The last [`limit::RESENDS_KEPT_MAX`] resends of its messages, oldest first.
    pub resends: Vec<Resent>,
}

/// A resend of the messages that one subscription has made of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resent {
    /// The id of the run, which sends no event twice.
    pub run: u64,
    /// The queue.
    pub queue: QueueId,
    /// When the messages were sent.
    pub at: Timestamp,
}

/// The data that a topic records of a delivery besides its position and form.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detail {
    /// The delay that the plugin asked for, in milliseconds.
    pub delay_ms: Option<u64>,
    /// The number in its id if the event was split; 0 if it has the id of the event.
    pub piece: u32,
    /// Whether it was recorded at format 1: its form is a hash of bytes, and its delay is unknown.
    pub is_format_1: bool,
    /// Which decision it belongs to.
    pub status: RecordedStatus,
}

/// The relation of a recorded delivery to the last decision about its event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordedStatus {
    /// It belongs to that decision.
    #[default]
    Current,
    /// It was made before the event was replayed or resent.
    Replayed,
    /// A redo found it wrong, and could not retract it.
    Superseded,
    /// A redo is retracting it from another group, so it may be gone without having been consumed.
    Retracting,
}

impl RecordedStatus {
    /// Whether a redo that finds the delivery wrong reports it even if it cannot retract it.
    #[must_use]
    pub fn is_uncounted(self) -> bool {
        matches!(self, Self::Current | Self::Retracting)
    }
}

/// A nested struct cannot grow, so later fields are further variants of the `Option` around it.
mod detailed {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Detail, Edited, Provenance};

    #[derive(Serialize, Deserialize)]
    enum Encoded<E, D, P> {
        None,
        Some(E),
        Detailed(E, D),
        Rewritten(E, D, P),
    }

    pub(super) fn serialize<S: Serializer>(
        edited: &Option<Edited>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let encoded = match edited {
            None => Encoded::None,
            Some(edited) => match (&edited.details, &edited.provenance) {
                (None, _) => Encoded::Some(edited),
                (Some(details), None) => Encoded::Detailed(edited, details),
                (Some(details), Some(provenance)) => {
                    Encoded::Rewritten(edited, details, provenance)
                }
            },
        };
        encoded.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Edited>, D::Error> {
        let encoded = Encoded::<Edited, Vec<Detail>, Box<Provenance>>::deserialize(deserializer)?;
        Ok(match encoded {
            Encoded::None => None,
            Encoded::Some(edited) => Some(edited),
            Encoded::Detailed(edited, details) => Some(Edited {
                details: Some(details),
                ..edited
            }),
            Encoded::Rewritten(edited, details, provenance) => Some(Edited {
                details: Some(details),
                provenance: Some(provenance),
                ..edited
            }),
        })
    }
}

impl Decision {
    /// WebAssembly instructions of one unit of fuel.
    pub const FUEL_UNIT: u64 = 256;

    /// The form of the delivery at `place`, as [`Edited::content_hashes`] has it.
    #[must_use]
    pub fn content_hash(&self, place: usize) -> u64 {
        let content_hashes = self
            .edited
            .as_ref()
            .map_or(&[][..], |edited| &edited.content_hashes);
        content_hashes.get(place).copied().unwrap_or(0)
    }

    /// Which routing has made its messages, if a redo has recorded that.
    #[must_use]
    pub fn provenance(&self) -> Option<&Provenance> {
        self.edited.as_ref()?.provenance.as_deref()
    }

    /// A reason, cut to [`limit::DECISION_REASON_BYTES_MAX`].
    #[must_use]
    pub fn reason(text: &str) -> String {
        text[..text.floor_char_boundary(limit::DECISION_REASON_BYTES_MAX)].to_owned()
    }

    /// The reason of a decision that was not made by the version which the share of the published
    /// event selects. An explanation could not infer that version otherwise.
    #[must_use]
    pub fn reason_of_version(number: u64, reason: Option<&str>) -> String {
        format!("version {number}: {}", reason.unwrap_or("handled it"))
    }

    /// The reason for an event that a plugin with timers has kept. `action` is what the plugin did.
    #[must_use]
    pub fn reason_of_holding(action: &str) -> String {
        format!("the plugin {action}{HOLDING}")
    }

    /// The outcome for readers: `Held` if the decision has a [`Self::reason_of_holding`].
    #[must_use]
    pub fn shown_outcome(&self) -> Verdict {
        let reason = self.reason.as_deref().unwrap_or_default();
        match self.outcome {
            Verdict::Dropped if reason.ends_with(HOLDING) => Verdict::Held,
            outcome => outcome,
        }
    }

    /// The number in a [`Self::reason_of_version`].
    #[must_use]
    pub fn version(&self) -> Option<u64> {
        let rest = self.reason.as_deref()?.strip_prefix("version ")?;
        rest.split_once(": ")?.0.parse().ok()
    }
}

/// The outcome of one subscription for one event. Topics keep it, so variants are only ever added
/// at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It was delivered.
    Delivered,
    /// It does not match the filter.
    Filtered,
    /// The plugin dropped it.
    Dropped,
    /// It waits in the parked list.
    Parked,
    /// The publish was refused.
    Rejected,
    /// The subscription processes retained events, and has not reached this one.
    Waiting,
    /// The subscription processes retained events, and has skipped this one.
    Skipped,
    /// A plugin with timers has kept it, and can deliver it later as part of another event. Topics
    /// store this as `Dropped`: see [`Decision::shown_outcome`].
    Held,
}

impl Verdict {
    /// The default human-readable reason.
    #[must_use]
    pub fn reason(self) -> Option<&'static str> {
        (self == Self::Dropped).then_some("the plugin dropped it")
    }

    /// The name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Filtered => "filtered",
            Self::Dropped => "dropped",
            Self::Parked => "parked",
            Self::Rejected => "rejected",
            Self::Waiting => "waiting",
            Self::Skipped => "skipped",
            Self::Held => "held",
        }
    }
}

/// All decisions about one event, and the resulting deliveries.
///
/// A sequence is 0 if another data group assigned it, after the event was relayed there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decisions {
    /// The catalog revision that they were made against.
    pub revision: Revision,
    /// The decisions of the subscriptions that matched the event, in the order in which it reached
    /// them: the first [`limit::DECISIONS_KEPT_MAX`].
    #[serde(rename = "made")]
    pub decisions: Vec<Decision>,
    /// The queue and entry sequence of each delivery, up to the same limit.
    pub entries: Vec<(QueueId, u64)>,
    /// The sequence of the event in the parked list of each subscription that parked it.
    pub parked: Vec<u64>,
    /// The plugin version of the redo that made them, as `name@version`; from format 2 on with `#`
    /// and the digest of its configuration. `None` means the subscription's version at `revision`.
    /// The redo of a change writes `@` and the revision whose routing it ran.
    pub redone_by: Option<String>,
    /// The latest times, besides the publish, at which deliveries into other groups may have been
    /// made, oldest first. A search for such a message uses them.
    pub times: Vec<Timestamp>,
}

/// One subscription's decision and deliveries for an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventOutputs {
    /// The decision.
    pub decision: Decision,
    /// Its deliveries, as in [`Decisions::entries`].
    pub entries: Vec<(QueueId, u64)>,
    /// The sequence in its parked list, if it parked the event.
    pub parked: Option<u64>,
    /// As [`Decisions::redone_by`].
    pub redone_by: Option<String>,
    /// As [`Decisions::times`].
    pub times: Vec<Timestamp>,
}

impl Decisions {
    /// The revision whose routing the redo of a change ran, if one has replaced the record.
    #[must_use]
    pub fn corrected_at(&self) -> Option<Revision> {
        let number = self.redone_by.as_ref()?.strip_prefix('@')?;
        number.parse().ok().map(Revision)
    }

    /// Removes what tells of the event's content: the reasons and the hashes of the outputs.
    pub fn forget_content(&mut self) {
        for decision in &mut self.decisions {
            decision.reason = None;
            if let Some(edited) = &mut decision.edited {
                edited.content_hashes.clear();
            }
        }
    }

    /// Whether it is at its limit, so that decisions or deliveries may be missing.
    #[must_use]
    pub fn may_be_cut(&self) -> bool {
        self.decisions.len().max(self.entries.len()) >= limit::DECISIONS_KEPT_MAX
    }

    /// An empty record for the redo of a change, which runs the routing of `revision`.
    #[must_use]
    pub fn corrected(revision: Revision) -> Self {
        Self {
            redone_by: Some(format!("@{}", revision.0)),
            ..Self::default()
        }
    }

    /// Each decision with its own deliveries and its place in the parked list, in order.
    pub fn each(&self) -> impl Iterator<Item = (&Decision, &[(QueueId, u64)], Option<u64>)> {
        let mut remaining_entries = &self.entries[..];
        let mut parked_sequences = self.parked.iter().copied();
        self.decisions.iter().map(move |decision| {
            // If an event has many deliveries, only the first ones are kept.
            let count = remaining_entries.len().min(decision.deliveries as usize);
            let (entries, rest) = remaining_entries.split_at(count);
            remaining_entries = rest;

            let parked = if decision.outcome == Verdict::Parked {
                parked_sequences.next()
            } else {
                None
            };
            (decision, entries, parked)
        })
    }

    /// The outputs of one subscription, if it matched the event.
    #[must_use]
    pub fn outputs_of(&self, subscription: SubscriptionId) -> Option<EventOutputs> {
        let (decision, entries, parked) = self
            .each()
            .find(|(decision, ..)| decision.subscription == subscription)?;
        Some(EventOutputs {
            decision: decision.clone(),
            entries: entries.to_vec(),
            parked,
            redone_by: self.redone_by.clone(),
            times: self.times.clone(),
        })
    }

    /// Records the time of decisions that were made after the publish, if they lead to another
    /// group.
    pub fn note_time(&mut self, at: Timestamp) {
        let leads_away = self.entries.iter().any(|(_, sequence)| *sequence == 0);
        if leads_away && self.times.last() != Some(&at) {
            self.times.push(at);
            let excess = self.times.len().saturating_sub(TIMES_MAX);
            self.times.drain(..excess);
        }
    }

    /// The invariant that the decisions break, if any.
    #[must_use]
    pub fn violation(&self) -> Option<&'static str> {
        let deliveries = self.decisions.iter().map(|made| made.deliveries as usize);
        if deliveries.sum::<usize>().min(limit::DECISIONS_KEPT_MAX) != self.entries.len() {
            return Some("its decisions have more or fewer deliveries than it has");
        }
        let parks = self
            .decisions
            .iter()
            .filter(|made| made.outcome == Verdict::Parked);
        (parks.count() != self.parked.len()).then_some("its decisions have other parks than it has")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decision_without_details_has_the_bytes_of_format_1() {
        let decision = |edited| Decision {
            subscription: SubscriptionId(1),
            outcome: Verdict::Delivered,
            deliveries: 1,
            topics: vec![],
            fuel: 3,
            edited,
            reason: None,
        };
        let edited = |details| Edited {
            bytes: 9,
            content_hashes: vec![7],
            details,
            provenance: None,
        };
        let detailed = Some(edited(Some(vec![Detail::default()])));
        let rewritten = detailed.clone().map(|detailed| Edited {
            provenance: Some(Box::new(Provenance {
                decided: Decided::InRedo(Revision(5)),
                corrected: vec![(QueueId(6), Revision(8))],
                resends: Vec::new(),
            })),
            ..detailed
        });
        for (edited, bytes) in [
            (None, &[0][..]),
            (Some(edited(None)), &[1, 9, 1, 7]),
            (detailed, &[2, 9, 1, 7, 1, 0, 0, 0, 0]),
            (rewritten, &[3, 9, 1, 7, 1, 0, 0, 0, 0, 2, 5, 1, 6, 8, 0]),
        ] {
            let (decision, bytes) = (decision(edited), [&[1, 0, 1, 0, 3], bytes, &[0]].concat());
            assert_eq!(postcard::to_vec(&decision).as_ref(), Ok(&bytes));
            assert_eq!(postcard::from_bytes(&bytes), Ok(decision));
        }
    }

    #[test]
    fn each_decision_has_its_own_places() {
        let decision = |subscription, outcome, deliveries| Decision {
            subscription: SubscriptionId(subscription),
            outcome,
            deliveries,
            topics: vec![],
            fuel: 0,
            edited: None,
            reason: None,
        };
        let decisions = Decisions {
            decisions: vec![
                decision(1, Verdict::Parked, 0),
                decision(2, Verdict::Delivered, 2),
                decision(3, Verdict::Parked, 0),
                decision(4, Verdict::Delivered, 2),
            ],
            entries: vec![(QueueId(1), 5), (QueueId(2), 6), (QueueId(1), 7)],
            parked: vec![8, 9],
            ..Decisions::default()
        };
        let made = |subscription| decisions.outputs_of(SubscriptionId(subscription));
        let places = |subscription| made(subscription).map(|made| (made.entries, made.parked));
        assert_eq!(
            places(2),
            Some((vec![(QueueId(1), 5), (QueueId(2), 6)], None))
        );
        assert_eq!(places(3), Some((vec![], Some(9))));
        assert_eq!(
            places(4),
            Some((vec![(QueueId(1), 7)], None)),
            "the rest is not kept"
        );
        assert_eq!(places(5), None);
    }
}

//! Turns the parts of an event into its correction and its new record.

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::log::command::{Delivery, EventCorrection};
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::{Event, Feature, QueueId, limit};

use super::draft::Draft;
use super::{Examined, Writer};
use crate::rollout::repair::effect::Left;
use crate::rollout::repair::parts::{Missing, Part, Wrong};
use crate::rollout::repair::record;
use crate::rollout::repair::rewrite::Rewriter;

/// A correction that is ready to commit.
#[derive(Default)]
pub(super) struct Prepared {
    pub(super) command: EventCorrection,
    pub(super) payloads: Vec<Bytes>,
    /// The wrong messages that wait in other groups.
    pub(super) remote: Vec<(QueueId, u64)>,
    /// Whether a wrong message could not be retracted.
    pub(super) is_repeated: bool,
}

impl Writer<'_> {
    /// Returns `None` if nothing is to be corrected.
    pub(super) fn prepare(self, draft: &mut Draft<'_>) -> Option<Prepared> {
        if draft.parts.is_empty() {
            return None;
        }

        let examined = draft.examined;
        let mut prepared = Prepared::default();
        let mut rewriter = Rewriter::new(self.scope, &examined.difference);
        for part in &draft.parts {
            for wrong in &part.wrong {
                self.retract(part, wrong, &mut prepared, &mut rewriter);
            }
            for index in &part.unparked {
                let entry = &examined.difference.entries[*index];
                if !examined.difference.discarded.contains(index) {
                    let place = entry.parked.map(|sequence| (entry.author(), sequence));
                    prepared.command.unparked.extend(place);
                }
                rewriter.unpark(*index);
            }
        }
        for missing in draft.parts.iter().flat_map(|part| &part.missing) {
            match missing.twin {
                Some(place) => rewriter.revive(missing.subscription, place),
                None => self.send(examined, missing, &mut prepared, &mut rewriter),
            }
        }

        let (entries, indexes) = rewriter.finish(&draft.unfinished);
        let rows = entries.iter().map(|entry| entry.messages.len().max(1));
        if rows.sum::<usize>() >= limit::DECISIONS_KEPT_MAX {
            draft.leave_where(|_| Some(Left::Unknown(UnknownReason::IncompleteRecord)));
            return None;
        }

        let stored = &examined.record.decisions;
        let replaced = prepared.remote.iter().copied();
        prepared.command = EventCorrection {
            sequence: examined.sequence(),
            record: record::write(entries, stored, &self.scope.catalog),
            expected: stored.clone(),
            payloads: prepared.payloads.len() as u32,
            entries: indexes,
            replaced: replaced.filter(|(id, _)| self.may_overfill(*id)).collect(),
            ..prepared.command
        };
        Some(prepared)
    }

    fn retract(
        self,
        part: &Part,
        wrong: &Wrong,
        prepared: &mut Prepared,
        rewriter: &mut Rewriter<'_>,
    ) {
        let placement = &self.scope.catalog.placement;
        let on_record = match wrong.waits_at() {
            Some(place) if part.is_replaced_in_place(place) => None,
            Some(place) if placement.queue(place.0) == self.topic.group => {
                prepared.command.retracted.push(place);
                None
            }
            Some((queue, sequence)) => {
                prepared.remote.push((queue, sequence));
                Some(RecordedDelivery {
                    queue,
                    sequence,
                    ..wrong.message.with_status(RecordedStatus::Retracting)
                })
            }
            None => {
                prepared.is_repeated |= part.sent().next().is_some();
                Some(wrong.message.with_status(RecordedStatus::Superseded))
            }
        };
        rewriter.replace(wrong.subscription, wrong.place, on_record);
    }

    fn send(
        self,
        examined: &Examined,
        missing: &Missing,
        prepared: &mut Prepared,
        rewriter: &mut Rewriter<'_>,
    ) {
        let deliveries = &mut prepared.command.deliveries;
        let mut message = missing.wanted.message;
        let mut body = missing.wanted.body.clone();

        // The id of an output depends on its position. So a missing one can have the id of another
        // that stays, and a consumer would drop it as a duplicate.
        if rewriter.has_id_of(missing.subscription, &message)
            && let Some(Ok(mut renamed)) = body.clone().map(Event::from_stored)
        {
            renamed.id = self.new_id(examined, missing);
            renamed.text = None;
            body = Some(renamed.stored());
            message.detail.piece = u32::MAX;
        }

        // Several queues often get the same body. Payloads count the bodies from 1.
        let bodies = &mut prepared.payloads;
        let payload = body.map_or(0, |body| {
            let existing = bodies.iter().position(|other| *other == body);
            1 + existing.unwrap_or_else(|| {
                bodies.push(body);
                bodies.len() - 1
            })
        });

        // Up to format 6, a delay counts from the commit.
        let mut start = self.rollout.context.clock().now();
        if self.scope.catalog.has(Feature::Repairs) {
            start = examined.record.event.accepted_at;
        }

        if let Some(sequence) = missing.replaces {
            message.sequence = sequence;
            prepared.command.in_place.push((deliveries.len(), sequence));
        }
        deliveries.push(Delivery {
            payload: payload as u32,
            delay_ms: Some(missing.wanted.due.since(start)),
            ..missing.wanted.delivery
        });
        rewriter.add(missing.subscription, message);
    }

    fn new_id(self, examined: &Examined, missing: &Missing) -> String {
        let name = &self.scope.history.timelines[missing.subscription].name;
        let redo = match self.scope.change() {
            Some(change) => format!("change{}", change.number),
            None => format!("revision{}", self.scope.catalog.revision.0),
        };
        let piece = missing.wanted.message.detail.piece;
        format!("{}#{}/{redo}-{piece}", examined.event.id, name.path())
    }
}

//! Retracts wrong messages from other groups.
//!
//! A message in another group is first marked in its event's record, together with the sending of
//! the right ones. Only then is it deleted. So an interruption loses nothing, and the next redo
//! finishes the deletion. Meanwhile its queue is withheld from consumers, or they could get both.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use millrace_model::config::queue::Overflow;
use millrace_model::log::command::{EventCorrection, RestoreOrder, Withhold};
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::rollout::change::ChangeRedoStep;
use millrace_model::{Proposal, QueueId};
use tokio::time::Instant;

use super::Writer;
use crate::ServiceError;
use crate::rollout::repair::record::{self, Entry};
use crate::rollout::wrong_messages::WrongMessage;

/// How long a queue stays withheld if the redo does not release it, as after a crash.
const WITHHOLD_MS: u64 = 10_000;

/// The work of one page in other groups.
#[derive(Default)]
pub(super) struct Remote {
    /// The events with messages that are being retracted, each with those that this page has
    /// marked.
    pub(super) marked: BTreeMap<u64, Vec<(QueueId, u64)>>,
    /// The places of the messages that are about to be deleted.
    pub(super) leaving: BTreeSet<(QueueId, u64)>,
    withheld: BTreeSet<QueueId>,
    withheld_since: Option<Instant>,
}

impl Remote {
    /// Takes the leaving messages out of `orders`. They are deleted by sequence, so they must not
    /// move first.
    pub(super) fn keep_in_place(&self, orders: &mut [RestoreOrder]) {
        for RestoreOrder { queue, later, .. } in orders {
            later.retain(|sequence| !self.leaving.contains(&(*queue, *sequence)));
        }
    }
}

impl Writer<'_> {
    /// Keeps consumers from those of the queues `ids` that are in other groups, and checks that the
    /// wrong messages still wait there.
    pub(super) async fn withhold(
        self,
        ids: BTreeSet<QueueId>,
        wrong: &mut [WrongMessage],
        remote: &mut Remote,
    ) -> Result<(), ServiceError> {
        let catalog = &self.scope.catalog;
        let mut queues = Vec::from_iter(ids.into_iter().filter_map(|id| catalog.queue(id)));
        queues.retain(|queue| {
            catalog.placement.queue(queue.id) != self.topic.group && !self.scope.request.dry_run
        });

        remote.withheld_since.get_or_insert_with(Instant::now);
        remote.withheld.extend(queues.iter().map(|queue| queue.id));
        try_join_all(
            queues
                .iter()
                .map(|queue| self.set_withheld(queue.id, WITHHOLD_MS)),
        )
        .await?;
        for queue in queues {
            self.rollout.confirm_waiting(queue, wrong).await?;
        }
        Ok(())
    }

    /// A queue that cannot be released now ends the wait by itself.
    pub(super) async fn release(self, remote: &Remote) {
        join_all(
            remote
                .withheld
                .iter()
                .map(|queue| self.set_withheld(*queue, 0)),
        )
        .await;
    }

    async fn set_withheld(self, queue: QueueId, ms: u64) -> Result<(), ServiceError> {
        let group = self.scope.catalog.placement.queue(queue);
        self.rollout
            .context
            .commit(group, Proposal::bare(Withhold { queue, ms }))
            .await??;
        Ok(())
    }

    /// Returns whether a queue may briefly have both a wrong message and its replacement beyond its
    /// limit. One that drops its oldest would lose others for that.
    pub(super) fn may_overfill(self, queue: QueueId) -> bool {
        self.scope
            .catalog
            .queue(queue)
            .is_some_and(|queue| queue.settings.config.overflow != Overflow::DropOldest)
    }

    /// Returns the places of the messages that are being retracted.
    pub(super) fn marks(self, entries: &[Entry]) -> impl Iterator<Item = (QueueId, u64)> {
        let covered = entries
            .iter()
            .filter(move |entry| self.scope.history.affected_index(entry.author()).is_some());
        let marked = covered
            .flat_map(|entry| &entry.messages)
            .filter(|message| message.detail.status == RecordedStatus::Retracting);
        marked.map(|message| (message.queue, message.sequence))
    }

    /// Deletes the marked messages of some events from `first` on, and removes these from `remote`.
    pub(super) async fn retract_marked(
        self,
        first: u64,
        remote: &mut Remote,
        step: &mut ChangeRedoStep,
    ) -> Result<(), ServiceError> {
        let mut events = Vec::new();
        for stored in self.records(first).await? {
            if let Some(fresh) = remote.marked.remove(&stored.event.sequence)
                && !stored.event.is_erased()
                && let Some(entries) = record::read(&stored.decisions)
            {
                events.push((stored, entries, fresh));
            }
        }
        // The topic may have dropped the event meanwhile.
        let orphans = remote.marked.remove(&first).unwrap_or_default();

        let places = events
            .iter()
            .flat_map(|(_, entries, _)| self.marks(entries))
            .chain(orphans);
        let deletions = places.map(async |(id, sequence)| {
            let count = match self.scope.catalog.queue(id) {
                Some(queue) => {
                    self.rollout
                        .retract_message(queue.name.as_str(), sequence)
                        .await?
                }
                None => 0,
            };
            Ok::<_, ServiceError>(((id, sequence), count > 0))
        });
        let deleted = BTreeMap::from_iter(try_join_all(deletions).await?);
        for ((queue, _), _) in deleted.iter().filter(|(_, is_deleted)| **is_deleted) {
            self.row(step, *queue).retracted += 1;
        }

        // While the queues are withheld, only another redo or a purge can have been faster.
        let has_lapsed = remote
            .withheld_since
            .is_some_and(|since| since.elapsed() >= Duration::from_millis(WITHHOLD_MS));
        let mut corrections = Vec::new();
        for (stored, mut entries, mut consumed) in events {
            // An older mark may be that of a message which was deleted before.
            consumed.retain(|place| has_lapsed && deleted.get(place) == Some(&false));
            step.repeated += u64::from(!consumed.is_empty());
            for entry in &mut entries {
                entry.messages.retain_mut(|message| {
                    let place = (message.queue, message.sequence);
                    if consumed.contains(&place) {
                        message.detail.status = RecordedStatus::Superseded;
                    }
                    message.detail.status != RecordedStatus::Retracting
                        || !deleted.contains_key(&place)
                });
            }

            corrections.push(EventCorrection {
                sequence: stored.event.sequence,
                record: record::write(entries, &stored.decisions, &self.scope.catalog),
                expected: stored.decisions,
                ..EventCorrection::default()
            });
        }
        self.commit(corrections, Vec::new(), Vec::new(), Vec::new())
            .await
            .map(drop)
    }
}

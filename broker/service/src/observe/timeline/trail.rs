//! Follows the messages of one event through the histories of a queue, its dead-letter queues and
//! the targets of their redrives.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use millrace_model::auth::access::{AccessRequest, Action, Resource};
use millrace_model::catalog::Queue;
use millrace_model::messaging::exit::{ExitFilter, ExitOutcome, ExitRecord};
use millrace_model::messaging::timeline::{HistoryGap, NamedExit};
use millrace_model::{Catalog, Feature, Origin, QueueId, Timestamp, limit};
use tokio::time::Instant;

use crate::messaging::exits::Namer;
use crate::messaging::exits::reader::{ExitCursor, ExitReader};
use crate::observe::follow::SKEW_MS;
use crate::{Observe, Principal};

/// The most exits that are read from one queue.
const EXITS_MAX: usize = 4 * limit::DECISIONS_KEPT_MAX;

/// The recorded exits of the messages that were delivered to one queue.
#[derive(Default)]
pub(super) struct Trail {
    /// Oldest first.
    pub(super) exits: Vec<NamedExit>,
    /// How many of them have ended a message that the topic has on record.
    pub(super) final_exits: usize,
    /// Whether a queue on the way can restore an acked message.
    pub(super) can_rewind: bool,
    pub(super) gap: Option<HistoryGap>,
    /// Since when all histories on the way are complete.
    pub(super) complete_since: Option<Timestamp>,
}

impl Trail {
    fn note_gap(&mut self, gap: HistoryGap) {
        self.gap.get_or_insert(gap);
    }
}

/// Reads the exits of one event.
pub(super) struct Tracker<'a> {
    pub(super) observe: Observe<'a>,
    pub(super) principal: Principal,
    pub(super) catalog: &'a Catalog,
    pub(super) origin: Origin,
    pub(super) accepted_at: Timestamp,
    pub(super) deadline: Instant,
}

impl Tracker<'_> {
    /// Follows the messages that were delivered to `first`. With `expected`, the search of that
    /// queue ends once so many have ended there.
    pub(super) async fn follow(&self, first: &Queue, expected: Option<usize>) -> Trail {
        let mut trail = Trail::default();
        if !self.catalog.has(Feature::History) {
            trail.note_gap(HistoryGap::UpgradeFirst);
            return trail;
        }

        // Other queues can have the event too, and share a dead-letter queue with this one. So an
        // exit counts only if its message came from a queue on the way.
        let mut unclaimed = BTreeMap::<QueueId, Vec<ExitRecord>>::new();
        let mut on_the_way = BTreeSet::from([first.id]);
        let mut redriven_at = BTreeMap::from([(first.id, Timestamp(0))]);
        let mut namer = Namer::new(self.observe.auth(), self.principal, self.catalog);
        let mut pending = vec![first.id];

        while let Some(id) = pending.pop() {
            let Some(queue) = self.catalog.whole_queue(id) else {
                trail.note_gap(HistoryGap::QueueDeleted);
                continue;
            };
            if let Entry::Vacant(unread) = unclaimed.entry(queue.id) {
                let expected = if id == first.id { expected } else { None };
                unread.insert(self.read(queue, expected, &mut trail).await);
            }
            on_the_way.insert(queue.id);

            let is_own = |exit: &mut ExitRecord| match exit.links.from {
                Some((source, _)) => on_the_way.contains(&source),
                None => redriven_at
                    .get(&queue.id)
                    .is_some_and(|at| exit.enqueued_at >= *at),
            };
            let exits = unclaimed.get_mut(&queue.id).expect("it was just read");
            for exit in Vec::from_iter(exits.extract_if(.., is_own)) {
                trail.final_exits += usize::from(ends_recorded_message(&exit));
                trail.exits.push(namer.name(queue, &exit));

                let Some(target) = exit.links.to else {
                    continue;
                };
                let whole = self.catalog.whole_queue(target);
                let target = whole.map_or(target, |whole| whole.id);
                if exit.outcome == ExitOutcome::Redriven {
                    redriven_at.entry(target).or_insert(exit.position.at);
                }
                pending.push(target);
            }
        }

        trail.exits.sort_by_key(|exit| (exit.at, exit.enqueued_at));
        trail
    }

    /// Reads the event's exits from one queue, and notes in `trail` why some may be missing.
    async fn read(
        &self,
        queue: &Queue,
        mut expected: Option<usize>,
        trail: &mut Trail,
    ) -> Vec<ExitRecord> {
        let peek = AccessRequest::new(Action::Peek, Resource::Queue(queue.name.as_str()));
        if queue.name.account().is_some() || !self.observe.auth().may_do(self.principal, peek) {
            trail.note_gap(HistoryGap::Forbidden);
            return Vec::new();
        }
        if queue.settings.config.rewind_seconds > 0 {
            trail.can_rewind = true;
            expected = None;
        }

        let Some(mut reader) = self.open(queue).await else {
            trail.note_gap(HistoryGap::Incomplete);
            return Vec::new();
        };
        trail.complete_since = trail.complete_since.max(reader.complete_since);
        if reader.complete_since.is_none() {
            trail.note_gap(HistoryGap::HistoryOff);
        } else if !reader.covers(self.accepted_at) {
            trail.note_gap(HistoryGap::BeforeHistory);
        }

        let mut exits = Vec::new();
        let mut final_exits = 0;
        while exits.len() < EXITS_MAX
            && let Ok(Some(exit)) = reader.next(Some(self.deadline)).await
        {
            exits.push(exit);
            if exit.links.from.is_none() && ends_recorded_message(&exit) {
                final_exits += 1;
            }
            if Some(final_exits) == expected {
                return exits;
            }
        }

        if reader.cursor().is_some() || reader.is_purging {
            trail.note_gap(HistoryGap::Incomplete);
        }
        exits
    }

    /// Returns `None` if the time is over, or a group does not respond.
    async fn open(&self, queue: &Queue) -> Option<ExitReader<'_>> {
        if Instant::now() >= self.deadline {
            return None;
        }

        let Origin { topic, sequence } = self.origin;
        let filter = ExitFilter {
            events: Some((topic, sequence..sequence + 1)),
            ..ExitFilter::default()
        };
        let from = ExitCursor::at(Timestamp(self.accepted_at.0.saturating_sub(SKEW_MS)));
        let context = self.observe.context;
        let opening = ExitReader::open(context, queue, (filter, from), limit::PAGE_ITEMS_MAX);
        opening.await.ok()
    }
}

/// A redo removes the message that it retracts from the topic's record.
fn ends_recorded_message(exit: &ExitRecord) -> bool {
    exit.outcome.is_final() && exit.outcome != ExitOutcome::Retracted
}

//! Compares an event's record with the routing in force, at the subscriptions that a mistake has
//! altered.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::unknown::UnknownReason;
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::{Decision, GroupId, QueueId, QueueKind};

use super::access::Rights;
use super::effect::{Altered, Left};
use super::outputs::Reader;
use super::parts::{self, Missing, Part, Place, Share, Wrong, is_equal};
use super::record::Entry;
use super::today::{Planned, Wanted};

/// What is wrong with one event.
#[derive(Default)]
pub(super) struct Difference {
    /// The record, whose contents at affected subscriptions are resolved to hashes.
    pub(super) entries: Vec<Entry>,
    /// The decisions of the routing in force.
    pub(super) decisions: Vec<Decision>,
    pub(super) parts: Vec<Part>,
    /// The entries whose parks are no longer in their lists.
    pub(super) discarded: BTreeSet<usize>,
    /// The subscriptions that keep some queues as they are, even if all parts are corrected.
    pub(super) partly_spared: BTreeSet<usize>,
    /// How many messages the routing in force sends to each queue.
    pub(super) copies: BTreeMap<QueueId, usize>,
    /// Why the event is not wholly corrected, apart from the parts that are held.
    pub(super) left: BTreeSet<Left>,
}

/// One event, and the redo that compares it.
#[derive(Clone, Copy)]
pub(super) struct Comparer<'c> {
    pub(super) reader: Reader<'c>,
    pub(super) rights: &'c Rights,
    /// The group of its topic.
    pub(super) home: GroupId,
    pub(super) paused: &'c [usize],
    pub(super) altered: &'c BTreeMap<usize, Altered>,
}

impl<'c> Comparer<'c> {
    pub(super) fn compare(
        self,
        mut entries: Vec<Entry>,
        planned: Planned,
    ) -> Result<Difference, Left> {
        let history = &self.reader.scope.history;

        // With `on_failure: skip`, a failure looks like the wish to deliver nothing.
        let mut failed = planned.failed.iter().filter_map(|id| history.index_of(*id));
        if failed.any(|failed| {
            self.altered
                .keys()
                .any(|later| history.leads_to(failed, *later))
        }) {
            return Err(Left::Fails);
        }

        // "Untouched" would be ambiguous once an earlier subscription is on record with an edit.
        for entry in &mut entries {
            if history.affected_index(entry.author()).is_some() {
                for message in &mut entry.messages {
                    message.content_hash = self.reader.stored.resolve(message.content_hash);
                }
            }
        }

        let mut difference = Difference::default();
        let mut shares = BTreeMap::new();
        for (&subscription, altered) in self.altered {
            let (share, is_whole) = self.share(subscription, altered, &entries, &planned);
            if !is_whole {
                difference.partly_spared.insert(subscription);
            }
            shares.insert(subscription, share);
        }
        let unmet = shares.iter().filter(|(_, share)| share.is_unmet);
        let unmet = Vec::from_iter(unmet.map(|(subscription, _)| *subscription));

        let mut parts = parts::divide(shares);
        self.add_parks(&mut parts, &entries, &unmet);
        for part in &mut parts {
            add_replayed_copies(part, &entries);
            part.held = self.obstacle(part, &entries).or(part.held);
        }
        difference
            .left
            .extend(self.account_for_unmet(&unmet, &mut parts));

        for (decision, messages) in planned.decisions {
            for wanted in messages {
                *difference.copies.entry(wanted.message.queue).or_default() += 1;
            }
            difference.decisions.push(decision);
        }
        Ok(Difference {
            entries,
            parts,
            ..difference
        })
    }

    /// Says why an event lacks deliveries that the `unmet` subscriptions should have made, unless
    /// a held part does.
    fn account_for_unmet(self, unmet: &[usize], parts: &mut [Part]) -> Option<Left> {
        let unreplaced = Some(Left::Unknown(UnknownReason::Unreplaced));
        let scope = self.reader.scope;
        let has_successor = |index: &usize| scope.has_successor(*index);
        if scope.renews_all() || !unmet.iter().any(has_successor) {
            // With `from`, a successor takes part in the redo.
            let is_explained =
                unmet.iter().all(has_successor) || parts.iter().any(|part| part.held == unreplaced);
            return (!is_explained).then_some(Left::Unknown(UnknownReason::OtherRouting));
        }

        // A successor can replace these messages, so nobody should be advised to delete them.
        let renamed = Some(Left::Renamed);
        for part in parts.iter_mut().filter(|part| part.held == unreplaced) {
            part.held = renamed;
        }
        renamed
    }

    /// Returns the wrong and the missing messages of a subscription, and whether it has no others.
    fn share(
        self,
        subscription: usize,
        altered: &'c Altered,
        entries: &[Entry],
        planned: &Planned,
    ) -> (Share<'c>, bool) {
        let history = &self.reader.scope.history;
        let is_own = |id| history.index_of(id) == Some(subscription);
        let own = planned.decisions.iter();
        let own = own.filter(|(decision, _)| is_own(decision.subscription));
        let mut wanted = Vec::from_iter(own.flat_map(|(_, messages)| messages));
        let wanted_count = wanted.len();
        keep_altered(&mut wanted, altered);
        let is_whole = altered.spared.is_empty() && wanted.len() == wanted_count;
        let is_unmet = wanted.len() < altered.wanted.len();

        let mut messages = Part::default();
        let mut earlier = Vec::new();
        for (entry_index, entry) in entries.iter().enumerate() {
            for (index, message) in entry.messages.iter().enumerate() {
                if !is_own(entry.author()) || altered.spared.contains(&message.queue) {
                    continue;
                }
                match message.detail.status {
                    RecordedStatus::Current => {
                        let wrong = self.wrong(subscription, (entry_index, index), entries);
                        messages.wrong.push(wrong);
                    }
                    RecordedStatus::Superseded => earlier.push(((entry_index, index), message)),
                    RecordedStatus::Replayed | RecordedStatus::Retracting => {}
                }
            }
        }

        for wanted in wanted {
            let mut recorded = messages.wrong.iter();
            let equal = recorded
                .position(|had| !had.is_misplaced && is_equal(&had.message, &wanted.message));
            if let Some(index) = equal {
                if !self.must_follow(wanted, &messages) {
                    messages.wrong.remove(index);
                    continue;
                }
                messages.wrong[index].is_misplaced = true;
            }

            let twin = earlier
                .iter()
                .position(|(_, had)| equal.is_none() && is_equal(had, &wanted.message));
            messages.missing.push(Missing {
                subscription,
                wanted: wanted.clone(),
                twin: twin.map(|index| earlier.remove(index).0),
                replaces: None,
                is_ordered: false,
            });
        }

        let scope = self.reader.scope;
        let is_succeeded = scope.renews_all() && scope.has_successor(subscription);
        let mut share = Share {
            altered,
            messages,
            is_unmet,
            is_retired: history.timelines[subscription].present().is_none() && !is_succeeded,
        };
        share.disown();
        (share, is_whole)
    }

    /// Returns whether an earlier output with the same FIFO key is about to be sent.
    fn must_follow(self, output: &Wanted, earlier: &Part) -> bool {
        let key = |wanted: &Wanted| (wanted.message.queue, wanted.delivery.marks.lane);
        let queue = self.reader.scope.catalog.queue(output.message.queue);
        queue.is_some_and(|queue| queue.settings.config.kind == QueueKind::Fifo)
            && earlier
                .sent()
                .any(|missing| key(&missing.wanted) == key(output))
    }

    fn wrong(self, subscription: usize, place: Place, entries: &[Entry]) -> Wrong {
        let message = entries[place.0].messages[place.1];
        let comparable = self.reader.message(&message, self.reader.stored);

        // The content differs from the rehearsal's if the rule writes the time.
        let lanes = self.altered[&subscription].lanes.iter();
        let in_queue = lanes.filter(|(planned, _)| planned.queue == comparable.queue);
        let lane = in_queue.max_by_key(|(planned, _)| *planned == comparable);
        Wrong {
            subscription,
            place,
            message,
            lane: lane.map(|(_, lane)| *lane),
            is_disowned: false,
            is_consented: self.rights.destroyed.contains(&message.queue),
            is_misplaced: false,
            found: None,
        }
    }

    /// Joins each park with the parts behind it, since the event is only given up for all of them.
    fn add_parks(self, parts: &mut Vec<Part>, entries: &[Entry], unmet: &[usize]) {
        let scope = self.reader.scope;
        for (index, entry) in entries.iter().enumerate() {
            let parking = scope.history.index_of(entry.author());
            let (Some(parking), Some(sequence)) = (parking, entry.parked) else {
                continue;
            };
            if !self.altered.contains_key(&parking) {
                continue;
            }

            let is_behind = |subscription| scope.history.leads_to(parking, subscription);
            let mut joined = Part {
                unparked: vec![index],
                ..Part::default()
            };
            for part in parts.extract_if(.., |part| part.subscriptions().any(is_behind)) {
                joined.absorb(part);
            }

            // A redrive from another group leaves no record, so the event may have been delivered.
            let placement = &scope.catalog.placement;
            let is_stored = scope.is_stored(entry.author());
            if sequence == 0 || (is_stored && placement.subscription(entry.author()) != self.home) {
                joined.held = Some(Left::Unknown(UnknownReason::ParkedElsewhere));
            } else if unmet.iter().copied().any(is_behind) {
                joined.held = Some(Left::Unknown(UnknownReason::OtherRouting));
            }
            parts.push(joined);
        }
    }

    /// Returns why a part must not be corrected now, or by this caller.
    fn obstacle(self, part: &Part, entries: &[Entry]) -> Option<Left> {
        let scope = self.reader.scope;
        let parking = part.unparked.iter();
        let parking = parking.filter_map(|index| scope.history.index_of(entries[*index].author()));
        let subscriptions = BTreeSet::from_iter(part.subscriptions().chain(parking));
        let queues = BTreeSet::from_iter(part.wrong.iter().map(|wrong| wrong.message.queue));

        // Another account has only allowed the topic to send, so nothing is read or deleted there.
        let mut stored = queues.iter().filter_map(|id| scope.catalog.queue(*id));
        if stored.any(|queue| !scope.is_own(&queue.name)) {
            return Some(Left::Unknown(UnknownReason::OtherAccount));
        }
        if !subscriptions.is_subset(&self.rights.subscriptions)
            || !queues.is_disjoint(&self.rights.protected)
        {
            return Some(Left::Unknown(UnknownReason::Forbidden));
        }

        let is_paused = self.paused.iter().any(|paused| {
            let mut later = subscriptions.iter();
            later.any(|later| scope.history.leads_to(*paused, *later))
        });
        (is_paused && part.held.is_none()).then_some(Left::Fails)
    }
}

/// Leaves a subscription's messages for the queues that the mistake has altered. A queue that it has
/// got since counts only if it must have taken the place of one of them.
fn keep_altered(wanted: &mut Vec<&Wanted>, altered: &Altered) {
    let is_used = |queue: &QueueId| wanted.iter().any(|wanted| wanted.message.queue == *queue);
    let has_successor = !altered.wanted.iter().all(is_used) && altered.spared.iter().all(is_used);
    let takes_new_queues =
        has_successor || (altered.spared.is_empty() && altered.wanted.is_empty());

    wanted.retain(|wanted| {
        let queue = wanted.message.queue;
        altered.queues.contains(&queue) || (takes_new_queues && !altered.spared.contains(&queue))
    });
}

/// Adds the copies that replays have made of a part's wrong messages.
fn add_replayed_copies(part: &mut Part, entries: &[Entry]) {
    let mut copies = BTreeMap::new();
    for wrong in part.wrong.iter().filter(|wrong| !wrong.is_misplaced) {
        for (index, message) in entries[wrong.place.0].messages.iter().enumerate() {
            if message.detail.status == RecordedStatus::Replayed
                && is_equal(message, &wrong.message)
            {
                let place = (wrong.place.0, index);
                let message = *message;
                copies.insert(
                    place,
                    Wrong {
                        place,
                        message,
                        ..wrong.clone()
                    },
                );
            }
        }
    }
    part.wrong.extend(copies.into_values());
}

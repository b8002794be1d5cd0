//! Samples a topic's retained events, to compare the old and new routing on them.
//!
//! The sample has the newest events. It then goes back for more that reach the change, and beyond
//! those for rare types. Each *window* of sequences is read oldest first, as plugin state needs.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use millrace_model::catalog::Topic;
use millrace_model::log::query::EventsWanted;
use millrace_model::{Event, Timestamp, limit};

use crate::messaging::retained::SequenceRange;
use crate::rollout::rehearse::rehearsal::reach::Reach;
use crate::{Messaging, ServiceError};

/// How many events that reach the change are wanted by default.
const WANTED_DEFAULT: u64 = 10_000;
/// The most events that are read for a sample.
const SCANNED_MAX: u64 = 1_000_000;
/// The most events that are planned and miss the change, for each that is wanted.
const MISSES_PER_EVENT: u64 = 5;
/// A type with fewer events in the sample is rare.
const TYPE_EVENTS: u64 = 100;
/// The most types that are told apart, and the most events that are added for them.
const TYPES_MAX: usize = 1_000;
const RARE_MAX: u64 = 10_000;

/// An event of the sample.
pub(super) struct Sampled {
    pub(super) sequence: u64,
    pub(super) accepted_at: Timestamp,
    pub(super) event: Event,
    pub(super) stored: Bytes,
    /// Whether it was only taken for its type.
    pub(super) is_rare: bool,
    pub(super) stored_by: StoredBy,
}

/// Which admission ran when an event was published.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum StoredBy {
    /// The one in force, or an unknown one.
    Current,
    /// None had run, so the event is as it was published.
    Nothing,
    Replaced,
}

pub(super) struct Sample {
    reach: Reach,
    wanted: u64,
    /// The oldest sequence that may be read.
    floor: u64,
    /// The first of the newest events, which are all taken.
    newest_from: u64,
    window_start: u64,
    /// The unread part of the window.
    unread: Range<u64>,
    types: HashMap<String, u64>,
    rare_left: u64,
    /// The events that were read and wait to be compared.
    pub(super) pending: VecDeque<Sampled>,
    /// The events taken, apart from rare ones, and those of them that have missed the change.
    taken: u64,
    pub(super) missed: u64,
    /// The events that were left out because no filter lets them reach the change.
    pub(super) filtered: u64,
    /// The erased events in the windows that were read.
    pub(super) erased: u64,
}

impl Sample {
    /// With `is_ordered`, the newest events are one window.
    pub(super) fn new(
        reach: Reach,
        range: SequenceRange,
        last: Option<u64>,
        is_ordered: bool,
    ) -> Self {
        let wanted = last.unwrap_or(WANTED_DEFAULT);
        let end = range.last + 1;
        let newest_from = end.saturating_sub(wanted).max(range.first);
        let window_start = if is_ordered { newest_from } else { end };
        Self {
            reach,
            wanted,
            floor: end.saturating_sub(SCANNED_MAX.max(wanted)).max(range.first),
            newest_from,
            window_start,
            unread: window_start..end,
            types: HashMap::new(),
            rare_left: if last.is_none() { RARE_MAX } else { 0 },
            pending: VecDeque::new(),
            taken: 0,
            missed: 0,
            filtered: 0,
            erased: 0,
        }
    }

    pub(super) fn is_window_read(&self) -> bool {
        self.unread.is_empty()
    }

    pub(super) fn is_at_newest(&self) -> bool {
        self.window_start >= self.newest_from
    }

    fn is_full(&self) -> bool {
        self.taken - self.missed >= self.wanted || self.missed / MISSES_PER_EVENT >= self.wanted
    }

    /// Goes on to the next older window. Returns false if the sample is complete.
    pub(super) fn next_window(&mut self) -> bool {
        let end = self.window_start;
        let floor = if end > self.newest_from {
            self.newest_from
        } else {
            self.floor
        };
        self.window_start = end.saturating_sub(limit::PAGE_ITEMS_MAX.into()).max(floor);
        self.unread = self.window_start..end;
        !self.unread.is_empty() && (!self.is_full() || self.rare_left > 0)
    }

    /// Reads the next page of the window.
    pub(super) async fn read(
        &mut self,
        messaging: Messaging<'_>,
        topic: &Topic,
    ) -> Result<(), ServiceError> {
        let count = (self.unread.end - self.unread.start).min(limit::PAGE_ITEMS_MAX.into());
        let wanted = EventsWanted::From(self.unread.start);
        let mut page = messaging
            .read_with_erased(topic, wanted, count as u32)
            .await?;
        page.items
            .retain(|(kept, _)| self.unread.contains(&kept.sequence));
        self.unread.start = page
            .items
            .last()
            .map_or(self.unread.end, |(kept, _)| kept.sequence + 1);

        for (kept, stored) in page.items {
            if kept.is_erased() {
                self.erased += 1;
                continue;
            }

            let is_rare = self.is_full();
            if let Ok(event) = Event::from_stored(stored.clone())
                && self.takes(&event, is_rare)
            {
                self.pending.push_back(Sampled {
                    sequence: kept.sequence,
                    accepted_at: kept.accepted_at,
                    event,
                    stored,
                    is_rare,
                    stored_by: StoredBy::Current,
                });
            }
        }
        Ok(())
    }

    fn takes(&mut self, event: &Event, only_if_rare: bool) -> bool {
        let has_room = self.types.len() < TYPES_MAX;
        let is_rare = self
            .types
            .get(&event.kind)
            .map_or(has_room, |count| *count < TYPE_EVENTS);
        if only_if_rare && (!is_rare || self.rare_left == 0) {
            return false;
        }

        let may_reach = self.reach.may_take(event);
        if !may_reach && !self.is_at_newest() {
            self.filtered += 1;
            return false;
        }

        if may_reach && is_rare {
            *self.types.entry(event.kind.clone()).or_default() += 1;
        }
        if only_if_rare {
            self.rare_left -= 1;
        } else {
            self.taken += 1;
        }
        true
    }
}

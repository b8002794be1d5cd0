//! The model of retained events. The machine may choose, within bounds, when to drop events. So the
//! model follows it, and asserts those bounds.

use millrace_machine::{Machine, MemoryTables};
use millrace_model::config::topic::Retention;
use millrace_model::log::outcome::Accepted;
use millrace_model::log::query::{RetainedEventRef, RetainedEvents};
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::totals::TopicTotals;
use millrace_model::observe::metric::TopicState;
use millrace_model::{
    Feature, Origin, PayloadRef, Query, QueryResponse, Refusal, Timestamp, TopicId,
};

use super::{Naive, is_new};

/// Returns how long an expired event may stay, because events are dropped in batches.
fn grace_ms(ms: u64) -> u64 {
    (ms / 64).clamp(1, 60_000)
}

#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    last: u64,
    retention: Retention,
    events: Vec<RetainedEventRef>,
    totals: TopicTotals,
    /// Whether disk space was freed since the last comparison.
    freed_space: bool,
    /// Whether the size limit was exceeded since the last comparison.
    was_over: bool,
    /// Events accepted up to this time have been past the retention.
    too_old: Timestamp,
}

impl Topic {
    /// Appends an event, and returns its sequence.
    pub(super) fn accept(&mut self, at: Timestamp, payload: PayloadRef) -> u64 {
        self.last += 1;
        if self.retention.bytes > 0 {
            self.events.push(RetainedEventRef {
                sequence: self.last,
                accepted_at: at,
                payload,
            });
        }
        self.was_over |= self.bytes() > self.retention.bytes;
        self.last
    }

    pub(super) fn keep(&mut self, at: Timestamp, retention: Retention) {
        self.grow_old(at);
        self.retention = retention;
        self.was_over |= self.bytes() > retention.bytes;
        if retention.bytes == 0 {
            self.events.clear();
        }
    }

    fn grow_old(&mut self, at: Timestamp) {
        let old = self
            .retention
            .ms
            .map(|ms| Timestamp(at.0.saturating_sub(ms)));
        self.too_old = self.too_old.max(old.unwrap_or_default());
    }

    fn bytes(&self) -> u64 {
        let lens = self.events.iter().map(|event| event.payload.len);
        lens.map(u64::from).sum()
    }

    /// Drops the events that the machine has dropped, and asserts that this was allowed.
    fn follow_machine(&mut self, at: Timestamp, first: u64) {
        self.grow_old(at);
        let bytes = self.retention.bytes;
        while self.events.first().is_some_and(|it| it.sequence < first) {
            let oldest = self.events[0];
            let is_old = oldest.accepted_at <= self.too_old;
            let is_over = self.was_over && self.bytes() > bytes - bytes / 64;
            let may_go = is_old || is_over || self.freed_space;
            assert!(may_go, "{oldest:?} went early");
            // Events of one log entry may be dropped together.
            let together = oldest.payload.index;
            let goes = |it: &RetainedEventRef| it.payload.index == together && it.sequence < first;
            self.events.retain(|it| !goes(it));
        }
        (self.freed_space, self.was_over) = (false, false);
    }

    /// Asserts that no event is kept too long. Only valid when no tick is due.
    fn assert_bounded(&self, at: Timestamp) {
        let Retention { ms, bytes } = self.retention;
        assert!(self.bytes() <= bytes, "{self:?}");
        if let (Some(ms), Some(oldest)) = (ms, self.events.first()) {
            let end = oldest.accepted_at.plus_ms(ms + grace_ms(ms));
            assert!(at <= end, "{oldest:?} is still there at {at:?}");
        }
    }
}

impl Naive {
    /// Returns the origin of the messages of a topic's next event.
    pub(super) fn next_origin(&self, topic: TopicId) -> Option<Origin> {
        let state = self.topics.get(&topic).cloned().unwrap_or_default();
        let sequence = state.last + 1;
        let has_origin = state.retention.bytes > 0 && self.format.has(Feature::Repairs);
        has_origin.then_some(Origin { topic, sequence })
    }

    /// Counts a request that published some of these events.
    pub(super) fn note_publish(
        &mut self,
        id: TopicId,
        events: &[(&Result<Accepted, Refusal>, PayloadRef)],
        is_batch: bool,
    ) {
        let new = events.iter().filter(|(result, _)| is_new(result));
        let lens: Vec<u64> = new.map(|(_, payload)| payload.len.into()).collect();
        if !lens.is_empty() {
            let totals = &mut self.topics.entry(id).or_default().totals;
            totals.publish(lens.len() as u64, lens.iter().sum(), is_batch);
        }
    }

    /// Allows any topic to drop its oldest events.
    pub(super) fn free_disk_space(&mut self) {
        let topics = self.topics.values_mut();
        topics.for_each(|topic| topic.freed_space = true);
    }

    /// Compares a topic's retained events. `is_idle` means that no tick is due.
    pub(crate) fn follow_topic(&mut self, id: TopicId, kept: &RetainedEvents, is_idle: bool) {
        let topic = self.topics.entry(id).or_default();
        topic.follow_machine(self.at, kept.first);
        assert_eq!(topic.events, kept.events, "the events of topic {id}");
        assert_eq!(topic.last, kept.last);
        if is_idle {
            topic.assert_bounded(self.at);
        }
    }

    /// Asserts that the machine has the same statistics for a topic.
    pub(crate) fn check_totals(&self, machine: &Machine<MemoryTables>, id: TopicId) {
        let own = self.topics.get(&id).cloned().unwrap_or_default();
        let stats = machine.topic_stats(id).unwrap_or_default();
        let state = TopicState {
            published: own.last,
            retained: own.events.len() as u64,
            retained_bytes: own.bytes(),
        };
        assert_eq!((stats.state, stats.totals), (state, own.totals));
    }

    /// Asserts that each sequence in an event's decisions holds that event, or nothing.
    pub(crate) fn check_decisions(
        &self,
        machine: &Machine<MemoryTables>,
        topic: TopicId,
        event: &RetainedEventRef,
    ) {
        let sequence = event.sequence;
        let query = Query::Decisions { topic, sequence };
        let QueryResponse::Decisions(Some(all)) = machine.query(&query).unwrap() else {
            panic!("a kept event has decisions");
        };
        for (at, decisions) in all.iter().enumerate() {
            assert_eq!(decisions.violation(), None);
            let entries = decisions.entries.iter().filter_map(|(queue, sequence)| {
                let entries = &self.queues.get(queue)?.entries;
                let entry = entries.iter().find(|entry| entry.sequence == *sequence);
                entry.map(|entry| entry.payload.index)
            });
            let parks = decisions.decisions.iter();
            let parks = parks.filter(|made| made.outcome == Verdict::Parked);
            let parked = parks.zip(&decisions.parked).filter_map(|(made, sequence)| {
                let (_, events) = self.parked.get(&made.subscription)?;
                let parked = events.iter().find(|parked| parked.sequence == *sequence);
                parked.map(|parked| parked.payload.index)
            });
            // A redrive may have changed the event, in a later entry of the log.
            let own =
                |index| index == event.payload.index || (at > 0 && index > event.payload.index);
            assert!(entries.chain(parked).all(own), "{event:?} {decisions:?}");
        }
    }

    /// Returns the payloads of all retained events.
    pub(super) fn kept(&self) -> impl Iterator<Item = PayloadRef> {
        let events = self.topics.values().flat_map(|topic| &topic.events);
        events.map(|event| event.payload)
    }
}

//! Reads and searches the events that a topic retains.

use std::time::Duration;

use bytes::Bytes;
use millrace_model::catalog::{Topic, TopicRoute};
use millrace_model::jobs::cursor::Start;
use millrace_model::log::query::{EventState, EventsWanted, RetainedEventRef, RetainedEvents};
use millrace_model::{Feature, GroupId, Query, Refusal, Timestamp, Unavailable, limit};
use serde::Deserialize;
use tokio::time::Instant;

use crate::auth::access::{Action, Resource};
use crate::base::backoff::wait;
use crate::base::lookup;
use crate::context::locate::MOVE_MAX;
use crate::limits::memory::{ReservedPage, response_bytes, truncate_to_response_limit};
use crate::{Messaging, Principal, ServiceError};

/// The maximum number of attempts to read events that the topic is dropping meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// How long one request searches for an id.
const SEARCH_MAX: Duration = Duration::from_secs(2);

/// Selects retained events of a topic.
#[derive(Clone, Copy, Debug)]
pub enum EventSelection<'a> {
    /// From this sequence on, oldest first.
    From(u64),
    /// Accepted at this time or later, oldest first.
    Since {
        /// The earliest time of acceptance.
        at: Timestamp,
        /// The lowest sequence.
        from: u64,
    },
    /// The events with this id, newest first.
    WithId {
        /// The id.
        id: &'a str,
        /// Only smaller sequences.
        before: u64,
    },
}

/// One of the two groups of a moving topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The source group, which has all events up to the start of the move.
    Old,
    /// The target group, which has the newest events.
    New,
}

/// An inclusive range of event sequences. It is empty if `first` exceeds `last`.
#[derive(Clone, Copy)]
pub(crate) struct SequenceRange {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

/// Returns the checksum by which a topic indexes an event's id.
pub(crate) fn id_crc(id: &str) -> [u8; 4] {
    crc32c::crc32c(id.as_bytes()).to_be_bytes()
}

impl Messaging<'_> {
    /// Lists retained events of a topic. A search for an id ends at the first page with a match, or
    /// when its time is up; [`ReservedPage::next`] is the position to continue from.
    ///
    /// # Errors
    /// `topic_not_found`, `invalid_name`, `overloaded`, or an availability error.
    pub async fn topic_events(
        self,
        principal: Principal,
        topic: &str,
        wanted: EventSelection<'_>,
        limit: u32,
    ) -> Result<ReservedPage<RetainedEventRef>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Topic(topic))
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let topic = &lookup::topic(&catalog, topic)?.topic;

        let wanted = match wanted {
            EventSelection::From(sequence) => EventsWanted::From(sequence),
            EventSelection::Since { at, from: 0 } => EventsWanted::Since(at),
            EventSelection::Since { at, from } => {
                let first = self
                    .read_retained(topic, EventsWanted::Since(at), 1)
                    .await?;
                match first.items.first() {
                    Some((event, _)) => EventsWanted::From(from.max(event.sequence)),
                    None => return Ok(first),
                }
            }
            EventSelection::WithId { id, before } => {
                return self.search(topic, id, before, limit).await;
            }
        };
        self.read_retained(topic, wanted, limit).await
    }

    /// Returns the sequences of all retained events, on both sides of a move.
    pub(crate) async fn retained_range(self, topic: &Topic) -> Result<SequenceRange, ServiceError> {
        let no_events = EventsWanted::From(u64::MAX);
        let (group, old) = self.page_from_side(topic, no_events, 1, Side::Old).await?;
        if group == topic.group && topic.moving.is_none() {
            return Ok(SequenceRange {
                first: old.first,
                last: old.last,
            });
        }

        let (_, new) = self.page_from_side(topic, no_events, 1, Side::New).await?;
        Ok(SequenceRange {
            first: old.first.min(new.first),
            last: new.last,
        })
    }

    /// Reads a page from one side of a moving topic, without waiting for the copy. Returns it with
    /// its group.
    pub(crate) async fn page_from_side(
        self,
        topic: &Topic,
        wanted: EventsWanted,
        limit: u32,
        side: Side,
    ) -> Result<(GroupId, RetainedEvents), ServiceError> {
        if !self.context.format().has(Feature::MoveQueries) {
            return self.located_page(topic, wanted, limit).await;
        }

        let until = Instant::now() + MOVE_MAX;
        let mut attempt = 0;
        let mut group = self.group_of(topic, side).await?;
        loop {
            let query = Query::EventsSoFar {
                topic: topic.id,
                wanted,
                limit,
            };
            match self.context.read(group, query).await? {
                Err(Refusal::TopicMoving) if Instant::now() < until => {}
                page => return Ok((group, page?)),
            }

            // The topic has left that group: wait, and look it up again.
            attempt += 1;
            wait(attempt).await;
            let catalog = self.context.fresh().await?;
            let route = lookup::topic(&catalog, topic.name.as_str())?;
            group = self.group_of(&route.topic, side).await?;
        }
    }

    /// Returns the group that has one side of a topic.
    async fn group_of(self, topic: &Topic, side: Side) -> Result<GroupId, ServiceError> {
        match (topic.arriving_from(), side) {
            (Some(from), Side::Old) => return Ok(from),
            // Until the new group has adopted the move, it shows the topic as empty.
            (Some(_), Side::New) => {
                let log = self.context.log();
                log.adopted(topic.group, self.context.revision()).await?;
            }
            (None, _) => {}
        }
        Ok(topic.group)
    }

    /// Reads up to `limit` retained events, without their payloads.
    pub(crate) async fn retained_page(
        self,
        topic: &Topic,
        wanted: EventsWanted,
        limit: u32,
    ) -> Result<RetainedEvents, ServiceError> {
        Ok(self.located_page(topic, wanted, limit).await?.1)
    }

    /// Reads a page, and returns it with its group. Follows the topic if it has moved.
    async fn located_page(
        self,
        topic: &Topic,
        wanted: EventsWanted,
        limit: u32,
    ) -> Result<(GroupId, RetainedEvents), ServiceError> {
        let query = Query::Events {
            topic: topic.id,
            wanted,
            limit,
        };
        if topic.arriving_from().is_none() {
            match self.context.read(topic.group, query.clone()).await? {
                Err(Refusal::TopicMoving) => {}
                page => return Ok((topic.group, page?)),
            }
        }

        let catalog = Box::pin(self.context.fresh_for_topic(topic.name.as_str())).await?;
        let group = lookup::topic(&catalog, topic.name.as_str())?.topic.group;
        Ok((group, self.context.read(group, query).await??))
    }

    /// Reads the newest `count` retained events, oldest first. During a move, these are the last
    /// ones before it began.
    pub(crate) async fn newest_events(
        self,
        topic: &Topic,
        count: u32,
    ) -> Result<ReservedPage<RetainedEventRef>, ServiceError> {
        let no_events = EventsWanted::From(u64::MAX);
        let (_, end) = self.page_from_side(topic, no_events, 1, Side::Old).await?;
        let wanted = EventsWanted::From((end.last + 1).saturating_sub(count.into()));
        let (group, page) = self.page_from_side(topic, wanted, count, Side::Old).await?;
        match self.with_events(group, wanted, page).await {
            // The events were dropped meanwhile, by the end of a move or by retention.
            Err(ServiceError::Unavailable(Unavailable::Fault(_))) => {
                self.read_retained(topic, wanted, count).await
            }
            listed => listed.map(without_erased),
        }
    }

    /// Returns one retained event.
    ///
    /// # Errors
    /// As [`Self::topic_events`], and `event_not_kept`.
    pub async fn topic_event(
        self,
        principal: Principal,
        name: &str,
        sequence: u64,
    ) -> Result<ReservedPage<RetainedEventRef>, ServiceError> {
        let page = self.topic_events(principal, name, EventSelection::From(sequence), 1);
        let page = page.await?;
        let first = page.items.first().map(|(event, _)| event.sequence);
        if first == Some(sequence) {
            return Ok(page);
        }

        let catalog = self.context.fresh_for_topic(name).await?;
        let topic = &lookup::topic(&catalog, name)?.topic;
        let position = self.retained_page(topic, EventsWanted::From(sequence), 1);
        let position = position.await?.events.pop();

        let detail = match first {
            _ if position.is_some_and(|event| event.sequence == sequence) => {
                format!("event {sequence} of topic {name} was erased")
            }
            Some(first) => format!("the oldest event that topic {name} retains is {first}"),
            None => format!("topic {name} retains no event at or after {sequence}"),
        };
        Err(ServiceError::problem("", "event_not_kept", detail))
    }

    /// Searches for an id, from the newest event to the oldest.
    async fn search(
        self,
        topic: &Topic,
        id: &str,
        mut before: u64,
        limit: u32,
    ) -> Result<ReservedPage<RetainedEventRef>, ServiceError> {
        let until = Instant::now() + SEARCH_MAX;
        let id_crc = id_crc(id);
        loop {
            let wanted = EventsWanted::WithId { id_crc, before };
            let mut listed = self.read_retained(topic, wanted, limit).await?;
            // Other ids can have the same checksum.
            listed.items.retain(|(_, event)| has_id(event, id));
            match listed.next {
                Some(next) if listed.items.is_empty() && Instant::now() < until => before = next,
                _ => return Ok(listed),
            }
        }
    }

    /// Reads up to `limit` retained events with their payloads, as many as fit into one response.
    /// Skips erased events, so that only the last page, or that of a search for an id, is empty.
    pub(crate) async fn read_retained(
        self,
        topic: &Topic,
        mut wanted: EventsWanted,
        limit: u32,
    ) -> Result<ReservedPage<RetainedEventRef>, ServiceError> {
        loop {
            let page = without_erased(self.read_with_erased(topic, wanted, limit).await?);
            let is_search = matches!(wanted, EventsWanted::WithId { .. });
            match page.next {
                Some(last) if page.items.is_empty() && !is_search => {
                    wanted = EventsWanted::From(self.skip_erased(topic, last + 1).await?);
                }
                _ => return Ok(page),
            }
        }
    }

    /// Returns those of up to a page of events that are erased.
    pub(crate) async fn erased_among(
        self,
        name: &str,
        sequences: Vec<u64>,
    ) -> Result<Vec<u64>, ServiceError> {
        if sequences.is_empty() {
            return Ok(sequences);
        }
        let catalog = self.context.fresh_for_topic(name).await?;
        let topic = &lookup::topic(&catalog, name)?.topic;

        let query = Query::EventStates {
            topic: topic.id,
            sequences: sequences.clone(),
        };
        let states: Vec<EventState> = self.context.read(topic.group, query).await??;
        let with_states = sequences.into_iter().zip(states);
        let erased = with_states.filter(|(_, state)| *state == EventState::Erased);
        Ok(erased.map(|(sequence, _)| sequence).collect())
    }

    /// Returns the first sequence from `from` on that is not erased, or the end of a page.
    async fn skip_erased(self, topic: &Topic, from: u64) -> Result<u64, ServiceError> {
        let wanted = EventsWanted::From(from);
        let page = self.retained_page(topic, wanted, limit::PAGE_ITEMS_MAX);
        let events = page.await?.events;

        let end = events.last().map_or(from, |last| last.sequence + 1);
        let intact = events.iter().find(|event| !event.is_erased());
        Ok(intact.map_or(end, |event| event.sequence))
    }

    /// As [`Self::read_retained`], but without gaps: an erased event has an empty payload.
    pub(crate) async fn read_with_erased(
        self,
        topic: &Topic,
        wanted: EventsWanted,
        limit: u32,
    ) -> Result<ReservedPage<RetainedEventRef>, ServiceError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let (group, page) = self.located_page(topic, wanted, limit).await?;
            match self.with_events(group, wanted, page).await {
                // The topic may have dropped some of them meanwhile.
                Err(ServiceError::Unavailable(Unavailable::Fault(_))) if attempt < ATTEMPTS_MAX => {
                }
                listed => return listed,
            }
        }
    }

    /// Reads the events of a page.
    async fn with_events(
        self,
        group: GroupId,
        wanted: EventsWanted,
        page: RetainedEvents,
    ) -> Result<ReservedPage<RetainedEventRef>, ServiceError> {
        let RetainedEvents {
            mut events, next, ..
        } = page;
        let is_truncated = truncate_to_response_limit(&mut events, |event| event.payload);
        let last = events.last().map(|event| event.sequence);
        let next = match wanted {
            _ if is_truncated => last,
            EventsWanted::WithId { .. } => next,
            EventsWanted::From(_) | EventsWanted::Since(_) | EventsWanted::Following(_) => {
                next.and(last)
            }
        };

        let bytes = response_bytes(events.iter().map(|event| event.payload));
        let charge = self.context.charge(bytes).await?;
        let texts = self.retained_texts(group, &events).await?;
        Ok(ReservedPage {
            items: events.into_iter().zip(texts).collect(),
            next,
            bytes,
            charge,
        })
    }

    /// Reads the payload of each event. That of an erased one is empty.
    pub(crate) async fn retained_texts(
        self,
        group: GroupId,
        events: &[RetainedEventRef],
    ) -> Result<Vec<Bytes>, ServiceError> {
        let intact = events.iter().filter(|event| !event.is_erased());
        let places = intact.map(|event| event.payload).collect();
        let mut stored = self
            .context
            .log()
            .payloads(group, places)
            .await?
            .into_iter();

        let texts = events.iter().map(|event| {
            if event.is_erased() {
                return Bytes::new();
            }
            stored.next().unwrap_or_default()
        });
        Ok(texts.collect())
    }

    /// Returns the range from the event that `from` selects to the last event of the topic.
    pub(crate) async fn resolve_start(
        self,
        route: &TopicRoute,
        from: Start,
    ) -> Result<SequenceRange, ServiceError> {
        let wanted = from
            .time
            .map_or(EventsWanted::From(u64::MAX), EventsWanted::Since);
        let page = self.retained_page(&route.topic, wanted, 1).await?;
        let first = page.events.first().map(|event| event.sequence);
        let first = from.sequence.or(first).unwrap_or(page.last + 1);
        Ok(SequenceRange {
            first,
            last: page.last,
        })
    }
}

fn without_erased(mut page: ReservedPage<RetainedEventRef>) -> ReservedPage<RetainedEventRef> {
    page.items.retain(|(event, _)| !event.is_erased());
    page
}

fn has_id(stored: &[u8], id: &str) -> bool {
    #[derive(Deserialize)]
    struct Identified {
        id: String,
    }
    serde_json::from_slice::<Identified>(stored).is_ok_and(|event| event.id == id)
}

//! Finds the selected events of a topic, and erases them.

use bytes::Bytes;
use millrace_model::auth::access::Action;
use millrace_model::catalog::Topic;
use millrace_model::log::command::EraseEvents;
use millrace_model::log::query::{EventsWanted, MessageHolder, RetainedEventRef};
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::erasure::{EVENTS_MAX, ErasedCounts, LeftReason, PlaceKind};
use millrace_model::{Decisions, Event, Query, limit};

use super::places::Place;
use super::selection::Finding;
use super::{Erasure, Progress};
use crate::ServiceError;
use crate::base::lookup;
use crate::messaging::plugin_state::is_stateful;

/// Selecting more than one in this many of a topic's events needs a second consent.
const BROAD_DIVISOR: u64 = 10;

/// The most ids that a position lists.
const HELD_IDS_MAX: usize = 5_000;

impl Erasure<'_> {
    /// Examines the next page of a topic.
    pub(super) async fn search_topic(&mut self, place: &Place) -> Result<Progress, ServiceError> {
        if !place.is_readable() {
            self.step
                .left
                .push(place.leftover(LeftReason::NotSearched, None));
            return Ok(Progress::Done);
        }
        place.group()?;
        let topic = lookup::topic(&self.catalog, place.name.as_str())?
            .topic
            .clone();

        let wanted = match self.selection.next_sequence(self.position.from) {
            None => return Ok(Progress::Done),
            Some(0) => EventsWanted::Since(self.selection.times.start),
            Some(from) => EventsWanted::From(from),
        };
        let page = self
            .messaging
            .read_with_erased(&topic, wanted, limit::PAGE_ITEMS_MAX);
        let page = page.await?;

        let stateful = self.stateful_subscriptions(&topic);
        if place.is_selected && topic.settings.config.retention_bytes == 0 {
            self.step.unretained_topics.insert(topic.name.to_string());
        }

        let mut next = page.next;
        let mut selected_or_erased = Vec::new();
        for (event, text) in &page.items {
            if event.accepted_at >= self.selection.times.end {
                next = None;
                break;
            }
            self.step.scanned += 1;
            if event.is_erased() {
                selected_or_erased.push(*event);
                continue;
            }

            match self.selection.examine(event.sequence, text) {
                Finding::Selected if !place.is_selected => {
                    let source = place.leftover(LeftReason::Source, Some(event.sequence));
                    self.step.left.push(source);
                }
                Finding::Nothing => {}
                Finding::Left(LeftReason::Mention) if !place.is_selected => {}
                // It may yet be selected by its origin, so `fed` reports it.
                Finding::Left(_) if self.follows_later(&topic, text) => {}
                Finding::Selected => {
                    selected_or_erased.push(*event);
                    if !stateful.is_empty() {
                        self.note_held(place, text);
                    }
                }
                Finding::Left(reason) => {
                    self.step
                        .left
                        .push(place.leftover(reason, Some(event.sequence)));
                }
            }
        }
        if place.is_selected && !selected_or_erased.is_empty() {
            self.note_events(&topic, &selected_or_erased).await?;
            self.note_untraced_outputs(&stateful);
        }

        let Some(last) = next else {
            self.check_share(&topic).await?;
            return Ok(Progress::Done);
        };
        self.position.from = last + 1;
        Ok(Progress::Unfinished)
    }

    pub(super) fn stateful_subscriptions(&self, topic: &Topic) -> Vec<Place> {
        let route = &self.catalog.topics[&topic.name];
        let stateful = route.asynchronous_subscriptions().filter(|subscription| {
            let config = &subscription.settings.config;
            config.canary.is_some() || is_stateful(&self.catalog, config.stages())
        });

        stateful
            .map(|subscription| Place::of_subscription(PlaceKind::State, route, subscription))
            .map(|place| self.for_reading(place, Action::Peek))
            .collect()
    }

    /// Reports that only mentions find what these subscriptions have made of the events. Erased
    /// events count too, so that a repeat says the same.
    pub(super) fn note_untraced_outputs(&mut self, stateful: &[Place]) {
        if self.selection.is_by_sequence() {
            return;
        }
        let leftovers = stateful
            .iter()
            .map(|place| place.leftover(LeftReason::Untraced, None));
        self.step.left.extend(leftovers);
    }

    /// Notes the id of an event that a plugin may have kept. Its later outputs have no origin.
    pub(super) fn note_held(&mut self, place: &Place, stored: &Bytes) {
        let Ok(event) = Event::from_stored(stored.clone()) else {
            return;
        };
        if self.position.held_ids.len() >= HELD_IDS_MAX {
            self.step
                .left
                .push(place.leftover(LeftReason::TooManyHeld, None));
            return;
        }

        let quoted = serde_json::Value::from(event.id.as_str()).to_string();
        self.position
            .held_ids
            .insert(quoted[1..quoted.len() - 1].to_owned());
        self.step.held_ids.insert(event.id);
    }

    /// Adds the selected events to the position, and notes where they and the erased ones went.
    pub(super) async fn note_events(
        &mut self,
        topic: &Topic,
        events: &[RetainedEventRef],
    ) -> Result<(), ServiceError> {
        let Some(first) = events.first() else {
            return Ok(());
        };

        let selected = events.iter().filter(|event| !event.is_erased());
        let sequences = self.position.events.entry(topic.id).or_default();
        sequences.extend(selected.map(|event| event.sequence));
        let lists = self.position.events.values();
        if lists.map(std::collections::BTreeSet::len).sum::<usize>() > EVENTS_MAX {
            let detail = format!(
                "the selection has more than {EVENTS_MAX} events: erase one period at a time"
            );
            return Err(ServiceError::problem("", "limit_reached", detail));
        }

        // Rows record delays from the same format on at which messages name their events.
        let context = self.messaging.context;
        let query = Query::Delays {
            topic: topic.id,
            from: first.sequence,
            limit: 1,
        };
        let delays: Vec<(u64, Option<u64>)> = context.read(topic.group, query).await??;
        let lack_origins = delays.is_empty();

        let has_accounts = !context.full_catalog().accounts.is_empty();
        if !lack_origins && !has_accounts && self.catalog.links.is_empty() {
            return Ok(());
        }
        for event in events {
            let query = Query::Decisions {
                topic: topic.id,
                sequence: event.sequence,
            };
            let record: Option<Vec<Decisions>> = context.read(topic.group, query).await??;
            for part in record.iter().flatten() {
                self.note_deliveries(event, part, lack_origins);
            }
        }
        Ok(())
    }

    /// Notes the deliveries that a search of the account's own places by origin would not find.
    fn note_deliveries(&mut self, event: &RetainedEventRef, part: &Decisions, lacks_origin: bool) {
        let whole = self.messaging.context.full_catalog();
        let mut entries = part.entries.iter();
        for decision in &part.decisions {
            // The lists of the own account have their stages anyway.
            if decision.outcome == Verdict::Parked && !whole.accounts.is_empty() {
                let list = MessageHolder::Parked(decision.subscription);
                self.position.foreign.insert(list);
            }

            let edited = decision.edited.as_ref();
            let is_untraced = lacks_origin && edited.is_some_and(|edited| edited.bytes > 0);
            for (id, _) in entries.by_ref().take(decision.deliveries as usize) {
                let Some(queue) = self.catalog.whole_queue(*id) else {
                    let foreign = whole.whole_queue(*id);
                    let holder = foreign.map(|queue| MessageHolder::Queue(queue.id));
                    self.position.foreign.extend(holder);
                    continue;
                };

                if is_untraced {
                    self.position.untraced.insert(queue.id);
                }
                if let Some(link) = &queue.owner
                    && !event.is_erased()
                {
                    self.step.links.insert(link.to_string());
                }
            }
        }
    }

    /// Reports a filter that selects much of a topic, and refuses it without consent.
    async fn check_share(&mut self, topic: &Topic) -> Result<(), ServiceError> {
        let selected = self.position.events.get(&topic.id);
        let selected = selected.map_or(0, |sequences| sequences.len() as u64);
        if selected == 0 || self.selection.is_by_sequence() {
            return Ok(());
        }

        let range = self.messaging.retained_range(topic).await?;
        let retained = (range.last + 1).saturating_sub(range.first);
        if selected * BROAD_DIVISOR <= retained {
            return Ok(());
        }
        if self.request.dry_run || self.request.allow_broad {
            self.step.broad_topics.push(topic.name.to_string());
            return Ok(());
        }

        let detail = format!(
            "the selection matches {selected} of the {retained} events that topic {} retains, \
             which is more than a tenth; nothing was erased",
            topic.name
        );
        Err(ServiceError::problem("", "erasure_too_broad", detail))
    }

    /// Erases the next of a topic's selected events.
    pub(super) async fn erase_events(&mut self, place: &Place) -> Result<Progress, ServiceError> {
        let topic = lookup::topic(&self.catalog, place.name.as_str())?.topic.id;
        let selected = self.position.events.get(&topic).into_iter();
        let remaining = selected.flat_map(|sequences| sequences.range(self.position.from..));
        let sequences = Vec::from_iter(remaining.copied().take(limit::PAGE_ITEMS_MAX as usize));
        let Some(&last) = sequences.last() else {
            return Ok(Progress::Done);
        };

        let count = sequences.len();
        let fed = self.position.fed.get(&topic);
        let is_derived = |sequence: &&u64| fed.is_some_and(|fed| fed.derived.contains(sequence));
        let derived = sequences.iter().filter(is_derived).count() as u64;
        if !self.request.dry_run {
            let group = place.group()?;
            self.audit(place, count).await?;
            let erase = EraseEvents { topic, sequences };
            self.messaging.context.commit_bare(group, erase).await??;
        }

        self.step.erased.push(ErasedCounts {
            kind: place.kind,
            name: place.label(),
            matching: count as u64 - derived,
            derived,
            unprocessed: 0,
        });
        self.position.from = last.saturating_add(1);
        Ok(Progress::Unfinished)
    }
}

//! Follows an erasure into the topics that queues have fed.
//!
//! An event that a push has published names the event that its message was made from. It is erased
//! with that event, and its own messages and pushes are followed in turn. Pushes go on meanwhile,
//! so the erasure ends with another look at what these topics have gained.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::auth::access::Action;
use millrace_model::catalog::Topic;
use millrace_model::event::message::FEED_QUEUE;
use millrace_model::log::query::{EventState, EventsWanted, MessageHolder, RetainedEventRef};
use millrace_model::messaging::erasure::LeftReason;
use millrace_model::messaging::feed::{self, SourceEvent};
use millrace_model::{Event, Name, Origin, TopicId, limit};

use super::messages::{ROUNDS_MAX, Sources};
use super::places::{Access, Place, Stages, dead_letter_chain};
use super::position::Stage;
use super::selection::Finding;
use super::{Erasure, LEFTOVERS_MAX, Progress};
use crate::ServiceError;
use crate::base::lookup;

/// A retained event that a push has published.
struct Pushed {
    position: RetainedEventRef,
    text: Bytes,
    event: Event,
    origin: Option<Origin>,
}

impl Erasure<'_> {
    /// Adds the fed topics that the caller may read, and those behind the topics that it names.
    pub(super) fn add_fed_topics(&self, stages: &mut Stages) {
        if !self.follows_events() {
            return;
        }

        let behind = self.topics_behind();
        for route in self
            .catalog
            .topics
            .values()
            .filter(|route| route.topic.is_fed)
        {
            let topic = &route.topic;
            let mut place =
                self.for_erasing(Place::of_topic(route), self.selects_topic(&topic.name));
            place.is_behind_topic = behind.contains(&topic.name);
            if place.access == Access::Erase {
                stages.insert(Stage::EraseEvents(topic.id), Some(place.clone()));
            } else {
                place = self.for_reading(place, Action::Peek);
            }

            if place.is_readable() || place.is_behind_topic {
                stages.insert(Stage::Follow(topic.id), Some(place));
                stages.extend([(Stage::EndFollow, None), (Stage::EndPass, None)]);
            }
        }
    }

    /// Returns the topics that pushes now feed with the events of those that the request names.
    fn topics_behind(&self) -> BTreeSet<&Name> {
        let mut behind = BTreeSet::new();
        let mut pending = Vec::from_iter(&self.request.topics);
        while let Some(topic) = pending.pop() {
            let queues = self.catalog.reachable(topic).into_iter();
            for queue in queues.flat_map(|queue| dead_letter_chain(&self.catalog, queue)) {
                let fed_topic = queue.settings.config.fed_topic();
                pending.extend(fed_topic.filter(|topic| behind.insert(*topic)));
            }
        }
        behind
    }

    /// Examines the next page of a fed topic.
    pub(super) async fn follow_pushes(&mut self, place: &Place) -> Result<Progress, ServiceError> {
        if !place.is_readable() {
            let unsearched = place.leftover(LeftReason::NotSearched, None);
            self.step.left.push(unsearched);
            return Ok(Progress::Done);
        }
        place.group()?;
        let topic = Arc::clone(&lookup::topic(&self.catalog, place.name.as_str())?.topic);
        if place.is_behind_topic && topic.settings.config.retention_bytes == 0 {
            self.step.unretained_topics.insert(topic.name.to_string());
        }

        let wanted = match self.position.fed.entry(topic.id).or_default().from {
            0 => EventsWanted::Since(self.selection.times.start),
            from => EventsWanted::From(from),
        };
        let reading = self
            .messaging
            .read_with_erased(&topic, wanted, limit::PAGE_ITEMS_MAX);
        let page = reading.await?;
        self.step.scanned += page.items.len() as u64;

        let found = self.select_pushed(place, &topic, &page.items).await?;
        // A repeat must follow the events that an earlier run has erased.
        let positions = page.items.iter().map(|(position, _)| *position);
        let erased = positions.filter(|position| place.is_behind_topic && position.is_erased());
        let mut followed = Vec::from_iter(found.iter().copied().chain(erased));
        followed.sort_by_key(|position| position.sequence);
        if !followed.is_empty() {
            self.note_events(&topic, &followed).await?;
            self.note_untraced_outputs(&self.stateful_subscriptions(&topic));
        }

        let fed = self.position.fed.entry(topic.id).or_default();
        fed.is_reached |= !followed.is_empty();
        if let Some((last, _)) = page.items.last() {
            fed.from = last.sequence + 1;
        }
        if !found.is_empty() {
            self.search_again_behind(topic.id);
        }
        Ok(match page.next {
            Some(_) => Progress::Unfinished,
            None => Progress::Done,
        })
    }

    /// Returns the pushed events of a page that must be erased and are not selected yet.
    async fn select_pushed(
        &mut self,
        place: &Place,
        topic: &Topic,
        items: &[(RetainedEventRef, Bytes)],
    ) -> Result<Vec<RetainedEventRef>, ServiceError> {
        let mut sources = Sources::new();
        let pushed = Vec::from_iter(
            items
                .iter()
                .filter_map(|item| self.parse(item, &mut sources)),
        );
        let origins = Vec::from_iter(pushed.iter().filter_map(|pushed| pushed.origin));
        let states = self.origin_states(&origins, &sources).await?;
        let fed = self.position.fed.entry(topic.id).or_default();
        fed.sources.extend(sources.keys());

        let is_stateful = !self.stateful_subscriptions(topic).is_empty();
        let mut found = Vec::new();
        for pushed in &pushed {
            let sequence = pushed.position.sequence;
            let was_selected = self.position.selects(Origin {
                topic: topic.id,
                sequence,
            });
            let state = pushed.origin.and_then(|origin| states.get(&origin));
            let is_derived = state == Some(&EventState::Erased)
                || pushed
                    .origin
                    .is_some_and(|origin| self.position.selects(origin));
            let finding = self.examine_pushed(place, pushed);

            if finding == Finding::Selected && state == Some(&EventState::Retained) {
                self.position.fed_from.extend(pushed.origin);
            }
            let reason = match finding {
                _ if was_selected => continue,
                Finding::Nothing if !is_derived => continue,
                Finding::Left(LeftReason::Mention)
                    if !is_derived && self.defer(topic, sequence) =>
                {
                    continue;
                }
                Finding::Left(reason) if !is_derived => reason,
                _ if place.access != Access::Erase => LeftReason::Forbidden,
                _ => {
                    if finding != Finding::Selected {
                        let fed = self.position.fed.entry(topic.id).or_default();
                        fed.derived.insert(sequence);
                    }
                    if is_stateful {
                        self.note_held(place, &pushed.text);
                    }
                    found.push(pushed.position);
                    continue;
                }
            };
            self.step.left.push(place.leftover(reason, Some(sequence)));
        }
        Ok(found)
    }

    /// Keeps a mention until all origins are known, if the position has room for it.
    fn defer(&mut self, topic: &Topic, sequence: u64) -> bool {
        let mentions = &mut self.position.fed.entry(topic.id).or_default().mentions;
        let has_room = mentions.len() < LEFTOVERS_MAX;
        if has_room {
            mentions.insert(sequence);
        }
        has_room
    }

    /// Whether [`Self::follow_pushes`] applies the selection to this event of a selected topic.
    pub(super) fn follows_later(&self, topic: &Topic, text: &Bytes) -> bool {
        let is_pushed = |event: Event| event.extension(FEED_QUEUE).is_some();
        topic.is_fed
            && self.selects_topic(&topic.name)
            && Event::from_stored(text.clone()).is_ok_and(is_pushed)
    }

    /// Parses an event if a push has published it, and adds the topic of its origin to `sources`.
    fn parse(&self, item: &(RetainedEventRef, Bytes), sources: &mut Sources) -> Option<Pushed> {
        let (position, text) = item.clone();
        let event = Event::from_stored(text.clone()).ok()?;
        event.extension(FEED_QUEUE)?;

        let mut origin = None;
        if let Some(source) = SourceEvent::of(&event)
            && let Some(route) = self.catalog.topics.get(&source.topic)
            && route.topic.settings.created_at == source.created_at
        {
            sources.insert(route.topic.id, Arc::clone(&route.topic));
            origin = Some(Origin {
                topic: route.topic.id,
                sequence: source.sequence,
            });
        }
        Some(Pushed {
            position,
            text,
            event,
            origin,
        })
    }

    /// Applies the selection to a pushed event. A filter on data also meets the request of a reply.
    fn examine_pushed(&mut self, place: &Place, pushed: &Pushed) -> Finding {
        let RetainedEventRef {
            sequence,
            accepted_at,
            ..
        } = pushed.position;
        let is_in_scope = place.is_selected || place.is_behind_topic;
        if !is_in_scope
            || self.selection.is_by_sequence()
            || !self.selection.times.contains(&accepted_at)
        {
            return Finding::Nothing;
        }

        let mut finding = self.selection.examine(sequence, &pushed.text);
        if finding != Finding::Selected
            && let Some(request) = feed::request_of(&pushed.event)
            && self.selection.examine(sequence, &request.stored()) == Finding::Selected
        {
            finding = Finding::Selected;
        }

        match finding {
            Finding::Selected if !place.is_selected => Finding::Left(LeftReason::Mention),
            finding => finding,
        }
    }

    /// Starts over in the topics that were searched before `source` had its new selected events.
    fn search_again_behind(&mut self, source: TopicId) {
        for (id, fed) in &mut self.position.fed {
            if *id != source && fed.sources.contains(&source) {
                fed.from = 0;
                fed.sources.clear();
                self.position.must_follow_again = true;
            }
        }
    }

    pub(super) fn end_follow(&mut self, stages: &Stages) -> Progress {
        if std::mem::take(&mut self.position.must_follow_again) {
            self.position.go_to(Stage::Follow(TopicId(0)));
            return Progress::Unfinished;
        }

        for (id, fed) in &mut self.position.fed {
            let Some(Some(place)) = stages.get(&Stage::Follow(*id)) else {
                continue;
            };
            let mentions = std::mem::take(&mut fed.mentions);
            for sequence in mentions.difference(&fed.derived) {
                let mention = place.leftover(LeftReason::Mention, Some(*sequence));
                self.step.left.push(mention);
            }
        }

        // A resend of an event that stays would publish the erased one again.
        let catalog = Arc::clone(&self.catalog);
        for origin in std::mem::take(&mut self.position.fed_from) {
            let mut topics = catalog.topics.values().map(|route| &route.topic);
            if !self.position.selects(origin)
                && let Some(topic) = topics.find(|topic| topic.id == origin.topic)
            {
                self.leave_source(topic, origin);
            }
        }

        let has_events = self
            .position
            .events
            .values()
            .any(|events| !events.is_empty());
        if self.position.passes > 0 && !has_events {
            self.position.go_to(Stage::End);
            return Progress::Unfinished;
        }
        Progress::Done
    }

    /// Starts another search of the topics that queues publish to. A push may have published a
    /// message there just before that message was erased.
    pub(super) fn end_pass(&mut self, stages: &Stages) -> Progress {
        if self.request.dry_run {
            return Progress::Done;
        }

        // The selected events are erased by now, and must not be counted again.
        let erased = std::mem::take(&mut self.position.events);
        if self.position.passes >= ROUNDS_MAX {
            let topics = erased.into_iter().filter(|(_, events)| !events.is_empty());
            let places = topics.filter_map(|(id, _)| stages.get(&Stage::Follow(id))?.as_ref());
            let unsettled = places.map(|place| place.leftover(LeftReason::Unsettled, None));
            self.step.left.extend(unsettled);
            return Progress::Done;
        }

        self.position.passes += 1;
        self.position.rounds = 0;
        self.position.go_to(Stage::Follow(TopicId(0)));
        Progress::Unfinished
    }

    /// Adds the states of events in the fed topics that are reached, but are no `sources`.
    pub(super) async fn add_fed_states(
        &self,
        origins: &[Origin],
        sources: &Sources,
        states: &mut BTreeMap<Origin, EventState>,
    ) -> Result<(), ServiceError> {
        let is_reached = |id: &TopicId| {
            let fed = self.position.fed.get(id);
            fed.is_some_and(|fed| fed.is_reached) && !sources.contains_key(id)
        };
        if !origins.iter().any(|origin| is_reached(&origin.topic)) {
            return Ok(());
        }

        let topics = self.catalog.topics.values().map(|route| &route.topic);
        let reached = topics.filter(|topic| is_reached(&topic.id));
        let reached = reached.map(|topic| (topic.id, Arc::clone(topic))).collect();
        states.extend(self.origin_states(origins, &reached).await?);
        Ok(())
    }

    /// Reports erased messages that a push may have been publishing at that moment.
    pub(super) fn note_pushing(&mut self, place: &Place, holder: MessageHolder, erased: u64) {
        let queue = self.catalog.queues.get(&place.name);
        let push = queue.and_then(|queue| queue.settings.config.push.as_deref());
        let feeds = push.is_some_and(|push| push.fed_topic().is_some() && !push.paused);
        if feeds && erased > 0 && matches!(holder, MessageHolder::Queue(_)) {
            let pushing = place.leftover(LeftReason::Pushing, None);
            self.step.left.push(pushing);
        }
    }
}

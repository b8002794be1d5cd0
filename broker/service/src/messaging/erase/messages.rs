//! Finds the selected and the derived messages of queues and parked lists, and erases them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::Topic;
use millrace_model::log::command::EraseMessages;
use millrace_model::log::query::{EventState, HeldMessage, HeldPage, MessageHolder};
use millrace_model::messaging::erasure::{ErasedCounts, LeftReason, Leftover, PlaceKind};
use millrace_model::{Origin, PayloadRef, Query, QueueId, Refusal, TopicId, Unavailable, limit};

use super::places::{Access, Place};
use super::position::{QueueStage, Stage};
use super::selection::{Finding, refers_to};
use super::{Erasure, Progress};
use crate::ServiceError;
use crate::auth::access::Resource;
use crate::limits::memory::truncate_to_response_limit;
use crate::messaging::scan::{PAGE_ENTRIES, RETRIES_MAX};
use crate::messaging::transactions::held_events;

/// The maximum number of passes over the queues.
pub(super) const ROUNDS_MAX: u32 = 3;

/// The topics whose events a request follows.
pub(super) type Sources = BTreeMap<TopicId, Arc<Topic>>;

/// The messages that one command erases.
#[derive(Default)]
struct Batch {
    messages: Vec<(u64, PayloadRef)>,
    matching: u64,
}

struct Page {
    /// Each message with its event, which is empty if the content plays no part.
    messages: Vec<(HeldMessage, Bytes)>,
    is_last: bool,
}

impl Erasure<'_> {
    /// Examines the next messages of a place, and erases those that it must.
    pub(super) async fn erase_messages(
        &mut self,
        place: &Place,
        holder: MessageHolder,
    ) -> Result<Progress, ServiceError> {
        let mut batch = Batch::default();
        let mut from = self.position.from;
        let mut is_last = false;
        let mut sources = None;
        while !is_last && batch.messages.len() < limit::PAGE_ITEMS_MAX as usize {
            let page = self.read_page(place, holder, from).await?;
            is_last = page.is_last;
            let Some((last, _)) = page.messages.last() else {
                break;
            };

            from = last.sequence + 1;
            let sources = sources.get_or_insert_with(|| self.sources(place));
            self.examine_page(place, &page, sources, &mut batch).await?;
            if self.is_over() {
                break;
            }
        }

        // A message that has escaped may be at the end of the same place now.
        let has_erased_all = self.commit(place, holder, batch).await?;
        self.position.from = from;
        Ok(if is_last && has_erased_all {
            Progress::Done
        } else {
            Progress::Unfinished
        })
    }

    /// Returns the topics whose events the request follows into a place.
    fn sources(&self, place: &Place) -> Sources {
        // A topic behind a topic retains nothing: its messages name the events of the first one.
        let upstream = self.upstream_topics();
        let is_behind = place.is_behind_topic || place.is_selected;
        let leads_to_place = |topic: &Topic| is_behind && upstream.contains(&topic.id);

        let follows_all = self.request.topics.is_empty();
        let topics = self.catalog.topics.values().map(|route| &route.topic);
        let is_source = |topic: &&Arc<Topic>| {
            let is_by_content = !self.selection.is_by_sequence();
            self.selects_topic(&topic.name)
                || (is_by_content && (follows_all || leads_to_place(topic)))
        };
        topics
            .filter(is_source)
            .map(|topic| (topic.id, Arc::clone(topic)))
            .collect()
    }

    async fn read_page(
        &self,
        place: &Place,
        holder: MessageHolder,
        from: u64,
    ) -> Result<Page, ServiceError> {
        let is_by_sequence = self.selection.is_by_sequence();
        let mut from = Some(from);
        if is_by_sequence && place.is_selected {
            from = from.and_then(|from| self.selection.next_sequence(from));
        }
        let Some(from) = from else {
            let messages = Vec::new();
            return Ok(Page {
                messages,
                is_last: true,
            });
        };

        let has_texts = !self.selection.mentions.is_empty() || !self.position.held_ids.is_empty();
        let has_content_test = !is_by_sequence || has_texts;
        let reads_events = place.is_readable() && has_content_test;
        let mut retries = 0;
        loop {
            let mut messages = self.held(place, holder, from, PAGE_ENTRIES).await?.messages;
            let mut is_last = messages.len() < PAGE_ENTRIES as usize;

            let mut events = vec![Bytes::new(); messages.len()];
            if reads_events && !messages.is_empty() {
                is_last &= !truncate_to_response_limit(&mut messages, |message| message.payload);
                let places = messages.iter().map(|message| message.payload).collect();
                match self
                    .messaging
                    .context
                    .log()
                    .payloads(place.group()?, places)
                    .await
                {
                    // A message may have been deleted since the page was read.
                    Err(Unavailable::Fault(_)) if retries < RETRIES_MAX => {
                        retries += 1;
                        continue;
                    }
                    read => events = read?,
                }
            }

            let messages = messages.into_iter().zip(events).collect();
            return Ok(Page { messages, is_last });
        }
    }

    async fn held(
        &self,
        place: &Place,
        holder: MessageHolder,
        from: u64,
        limit: u32,
    ) -> Result<HeldPage, ServiceError> {
        let query = Query::Held {
            holder,
            from,
            limit,
        };
        let page = self.messaging.context.read(place.group()?, query).await?;
        Ok(page.map_err(as_move)?)
    }

    /// Returns the states of those events that belong to `sources`.
    pub(super) async fn origin_states(
        &self,
        origins: &[Origin],
        sources: &Sources,
    ) -> Result<BTreeMap<Origin, EventState>, ServiceError> {
        let mut by_topic = BTreeMap::<_, BTreeSet<u64>>::new();
        for origin in origins {
            by_topic
                .entry(origin.topic)
                .or_default()
                .insert(origin.sequence);
        }

        let mut states = BTreeMap::new();
        for (id, sequences) in by_topic {
            let Some(topic) = sources.get(&id) else {
                continue;
            };
            if topic.moving.is_some() {
                return Err(Refusal::TopicMoving.into());
            }

            let query = Query::EventStates {
                topic: id,
                sequences: sequences.iter().copied().collect(),
            };
            let found: Vec<EventState> = self.messaging.context.read(topic.group, query).await??;
            let origins = sequences.into_iter().map(|sequence| Origin {
                topic: id,
                sequence,
            });
            states.extend(origins.zip(found));
        }
        Ok(states)
    }

    async fn examine_page(
        &mut self,
        place: &Place,
        page: &Page,
        sources: &Sources,
        batch: &mut Batch,
    ) -> Result<(), ServiceError> {
        let origins = Vec::from_iter(
            page.messages
                .iter()
                .filter_map(|(message, _)| message.origin),
        );
        let mut states = self.origin_states(&origins, sources).await?;
        self.add_fed_states(&origins, sources, &mut states).await?;
        self.step.scanned += page.messages.len() as u64;
        if place.is_selected && !place.is_readable() {
            self.step
                .left
                .push(place.leftover(LeftReason::NotSearched, None));
        }

        let mut has_untraced = false;
        for (message, event) in &page.messages {
            let source = message
                .origin
                .and_then(|origin| Some((origin, *states.get(&origin)?)));
            let is_derived = source.is_some_and(|(origin, state)| {
                state == EventState::Erased || self.position.selects(origin)
            });
            let has_source = source.is_some_and(|(origin, _)| sources.contains_key(&origin.topic));
            let finding = self.examine_message(place, message, event, has_source);
            let sequence = Some(message.sequence);

            let reason = match (place.access, finding) {
                (_, Finding::Nothing) if !is_derived => {
                    has_untraced |= message.origin.is_none();
                    if let Some((origin, EventState::Dropped)) = source
                        && let Some(topic) = sources.get(&origin.topic)
                    {
                        self.note_unretained(topic, message);
                    }
                    continue;
                }
                (Access::Read(reason) | Access::Trace(reason), _) => reason,
                (Access::Erase, Finding::Left(reason)) if !is_derived => reason,
                (Access::Erase, _) => {
                    batch.messages.push((message.sequence, message.payload));
                    batch.matching += u64::from(finding == Finding::Selected);
                    if let Some((origin, EventState::Retained)) = source
                        && !is_derived
                        && let Some(topic) = sources.get(&origin.topic)
                    {
                        self.leave_source(topic, origin);
                    }
                    continue;
                }
            };
            self.step.left.push(place.leftover(reason, sequence));
        }

        let is_queue = place.kind == PlaceKind::Queue;
        if has_untraced && is_queue && self.untraced_queues().contains(&place.name) {
            self.step
                .left
                .push(place.leftover(LeftReason::Untraced, None));
        }
        Ok(())
    }

    /// Reports a topic that no longer has a message's source event. If a plugin edited the message,
    /// the filter may not match it.
    fn note_unretained(&mut self, topic: &Topic, message: &HeldMessage) {
        let is_searched = !self.selection.is_by_sequence()
            && self.selects_topic(&topic.name)
            && self.selection.times.contains(&message.since);
        if !is_searched || self.step.unretained_topics.contains(topic.name.as_str()) {
            return;
        }

        let resource = Resource::Topic(topic.name.as_str());
        if self.messaging.auth().may_get(self.principal, resource) {
            self.step.unretained_topics.insert(topic.name.to_string());
        }
    }

    /// Applies the selection to a message. `has_source` says whether it comes from a followed topic.
    fn examine_message(
        &mut self,
        place: &Place,
        message: &HeldMessage,
        event: &Bytes,
        has_source: bool,
    ) -> Finding {
        let is_from_other_topic = message.origin.is_some() && !has_source;
        let is_in_scope = place.is_selected || !is_from_other_topic;
        if !place.is_readable() || !is_in_scope || !self.selection.times.contains(&message.since) {
            return Finding::Nothing;
        }

        // The sequences of a topic say nothing about those of a queue.
        let mut finding = Finding::Nothing;
        if place.is_selected || !self.selection.is_by_sequence() {
            finding = self.selection.examine(message.sequence, event);
        } else if self.selection.mentions.are_in(event) {
            finding = Finding::Left(LeftReason::Mention);
        }

        if place.access == Access::Read(LeftReason::Transaction) && !self.selection.is_by_sequence()
        {
            for inner in held_events(event) {
                if finding == Finding::Nothing {
                    finding = self.selection.examine(message.sequence, &inner);
                }
            }
        }

        let detail = message.detail.as_deref().unwrap_or_default();
        let has_held_event =
            || message.origin.is_none() && refers_to(&self.position.held_ids, event);
        match finding {
            Finding::Selected if !place.is_selected && !has_source => {
                Finding::Left(LeftReason::Mention)
            }
            Finding::Nothing
                if self.selection.mentions.are_in(detail.as_bytes()) || has_held_event() =>
            {
                Finding::Left(LeftReason::Mention)
            }
            finding => finding,
        }
    }

    /// Reports an event from which a redo, resend or replay could make an erased message again.
    pub(super) fn leave_source(&mut self, topic: &Topic, origin: Origin) {
        let auth = self.messaging.auth();
        let resource = Resource::Topic(topic.name.as_str());
        let is_visible = auth.may_get(self.principal, resource);
        self.step.left.push(Leftover {
            kind: PlaceKind::Topic,
            name: is_visible.then(|| topic.name.to_string()),
            reason: LeftReason::Source,
            sequence: is_visible.then_some(origin.sequence),
            key: None,
        });
    }

    /// Erases and counts a batch. Returns whether all of its messages were still in their place.
    async fn commit(
        &mut self,
        place: &Place,
        holder: MessageHolder,
        batch: Batch,
    ) -> Result<bool, ServiceError> {
        let Batch { messages, matching } = batch;
        let found = messages.len() as u64;
        if found == 0 {
            return Ok(true);
        }

        let mut erased = found;
        if !self.request.dry_run {
            self.audit(place, messages.len()).await?;
            let erase = EraseMessages { holder, messages };
            let outcome = self.messaging.context.commit_bare(place.group()?, erase);
            erased = outcome.await?.map_err(as_move)?;
            self.note_pushing(place, holder, erased);
        }

        let matching = matching.min(erased);
        let is_acked = matches!(holder, MessageHolder::Rewindable(_));
        self.step.erased.push(ErasedCounts {
            kind: place.kind,
            name: place.label(),
            matching,
            derived: erased - matching,
            unprocessed: if is_acked { 0 } else { erased },
        });
        Ok(erased == found)
    }

    pub(super) async fn begin_round(
        &mut self,
        stages: &BTreeMap<Stage, Option<Place>>,
    ) -> Result<Progress, ServiceError> {
        self.position.marks.clear();
        for (id, depth, place) in partitions(stages) {
            let returned = self.returned(place, id).await?;
            self.position.marks.insert(id, (depth, returned));
        }
        Ok(Progress::Done)
    }

    /// Begins another pass if a message may have gone to a place that this one had passed.
    pub(super) async fn end_round(
        &mut self,
        stages: &BTreeMap<Stage, Option<Place>>,
    ) -> Result<Progress, ServiceError> {
        let mut unsettled = Vec::new();
        for (id, depth, place) in partitions(stages) {
            let returned = self.returned(place, id).await?;
            if self.position.marks.get(&id) != Some(&(depth, returned)) {
                unsettled.push(place.leftover(LeftReason::Unsettled, None));
            }
        }

        self.position.rounds = self.position.rounds.saturating_add(1);
        // A dry run would count the same messages again.
        let can_repeat = !self.request.dry_run && self.position.rounds < ROUNDS_MAX;
        if !unsettled.is_empty() && can_repeat {
            self.position.go_to(Stage::BeginRound);
            return Ok(Progress::Unfinished);
        }
        self.step.left.extend(unsettled);
        Ok(Progress::Done)
    }

    async fn returned(&self, place: &Place, id: QueueId) -> Result<u64, ServiceError> {
        let page = self
            .held(place, MessageHolder::Queue(id), u64::MAX, 1)
            .await?;
        Ok(page.returned)
    }
}

/// Returns each partition among the stages, with its depth.
fn partitions(
    stages: &BTreeMap<Stage, Option<Place>>,
) -> impl Iterator<Item = (QueueId, u32, &Place)> {
    stages.iter().filter_map(|(stage, place)| match stage {
        Stage::Queues(depth, QueueStage::Holder(id, MessageHolder::Queue(_))) => {
            Some((*id, *depth, place.as_ref()?))
        }
        _ => None,
    })
}

/// A queue that its group lacks has moved or is deleted. The client retries with a newer catalog.
fn as_move(refusal: Refusal) -> Refusal {
    match refusal {
        Refusal::QueueNotFound(which) => Refusal::QueueMoving(which),
        other => other,
    }
}

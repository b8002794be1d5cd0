//! Redrives the dead letters of links that the state machine cannot move back: those for a topic,
//! for a queue of another kind, or for one in another group.

use std::sync::Arc;

use millrace_model::catalog::{Link, Queue};
use millrace_model::config::queue::QueueCounters;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::PullKind;
use millrace_model::log::command::Purge;
use millrace_model::log::query::{EntryState, PeekedEntry, States};
use millrace_model::{Catalog, Event, Name, Query, Refusal, limit};

use super::pulled::{Pulled, SourceHistory, letter_name, source_queue};
use crate::auth::access::{Action, Principal, Resource};
use crate::base::error::ServiceError;
use crate::limits::memory::truncate_to_response_limit;
use crate::messaging::Messaging;
use crate::messaging::import::NO_QUEUE;

impl Messaging<'_> {
    /// Sends up to `max` dead letters of `queue` back to their links, and returns their number.
    /// With a `selection`, only those sequences are sent.
    pub(crate) async fn redrive_to_links(
        self,
        principal: Principal,
        queue: &str,
        selection: Option<&[u64]>,
        max: u64,
    ) -> Result<u64, ServiceError> {
        let catalog = self.context.full_catalog();
        let Some(queue) = catalog.queues.get(&*self.context.account().full(queue)) else {
            return Ok(0);
        };

        let context = self.context.unscoped();
        let mut moved = 0;
        for link in links_of(&catalog, &queue.name) {
            if source_queue(&catalog, link).is_none() {
                // An import can give a dead letter any source that is not a queue here, so a
                // redrive to a topic needs the right to publish.
                let (DestinationRef::Topic(topic) | DestinationRef::Queue(topic)) =
                    link.settings.config.local.as_ref();
                let topic = self.context.account().short(topic.as_str());
                self.auth()
                    .authorize(principal, Action::Publish, Resource::Topic(&topic))
                    .await?;
            }

            for partition in queue.partitions() {
                let unscoped = self.with(&context);
                let redrive =
                    unscoped.redrive_to(&catalog, link, partition, selection, max - moved);
                moved += redrive.await?;
            }
        }
        Ok(moved)
    }

    /// Refuses a redrive in the background that could move none of a queue's dead letters.
    pub(crate) fn check_paced_redrive(self, queue: &str) -> Result<(), ServiceError> {
        let catalog = self.context.full_catalog();
        let Some(queue) = catalog.queues.get(&*self.context.account().full(queue)) else {
            return Ok(());
        };

        // The state machine can only move a dead letter to a queue of the same group and kind.
        let is_movable_to = |source: &Arc<Queue>| {
            source.group == queue.group && source.settings.config.kind == queue.settings.config.kind
        };
        let unmovable = links_of(&catalog, &queue.name)
            .find(|link| !source_queue(&catalog, link).is_some_and(is_movable_to));
        let Some(link) = unmovable else {
            return Ok(());
        };

        // The redrive can still move the dead letters that came from queues.
        if catalog.uses.sources_of(&queue.name).next().is_some() {
            return Ok(());
        }
        Err(Refusal::CannotRedrive(format!(
            "the dead letters of link {:?} cannot go back in the background: omit `per_second`",
            link.name
        ))
        .into())
    }

    /// Sends up to `max` dead letters of one partition back to one link, and returns their number.
    async fn redrive_to(
        self,
        catalog: &Catalog,
        link: &Link,
        queue: &Queue,
        selection: Option<&[u64]>,
        max: u64,
    ) -> Result<u64, ServiceError> {
        let source = source_queue(catalog, link);
        let local = link.settings.config.local.as_ref();
        let to = source.map_or(local, |source| DestinationRef::Queue(&source.name));

        // Take the link's dead letters that the state machine cannot move back by itself.
        let source_name = letter_name(link);
        let is_in_other_group = source.is_some_and(|source| source.group != queue.group);
        let is_wanted = |entry: &PeekedEntry| {
            let Some(origin) = &entry.dead_letter else {
                return false;
            };
            entry.state == EntryState::Ready
                && origin.name == source_name
                && (is_in_other_group || origin.queue == NO_QUEUE)
                && selection.is_none_or(|sequences| sequences.contains(&entry.sequence))
        };

        // Bound the scan, since dead letters that are rejected again join the end of the queue.
        let counters = self
            .context
            .read::<QueueCounters>(queue.group, Query::Counters(queue.id));
        let mut unseen = counters.await??.entries();

        // A selection is sorted, so the scan runs from its first to its last sequence.
        let mut after = selection.and_then(|sequences| sequences.first()?.checked_sub(1));
        let mut moved = 0;
        while moved < max
            && unseen > 0
            && selection.is_none_or(|sequences| sequences.last().copied() > after)
        {
            let query = Query::Peek {
                queue: queue.id,
                states: States::ALL,
                after,
                limit: limit::PAGE_ITEMS_MAX,
            };
            let mut entries: Vec<PeekedEntry> = self.context.read(queue.group, query).await??;
            truncate_to_response_limit(&mut entries, |entry| entry.payload);
            entries.truncate(usize::try_from(unseen).unwrap_or(usize::MAX));
            unseen -= entries.len() as u64;
            let Some(last) = entries.last() else { break };
            after = Some(last.sequence);

            for entry in entries.into_iter().filter(is_wanted) {
                if moved == max {
                    break;
                }
                match self.move_letter(link, queue, &entry, to).await? {
                    Some(count) => moved += count,
                    None => return Ok(moved),
                }
            }
        }
        Ok(moved)
    }

    /// Stores a dead letter at `to`, and then deletes it. Returns the number of moved messages,
    /// which is 0 if `to` rejects it again, or `None` if `to` is temporarily unable to accept any.
    async fn move_letter(
        self,
        link: &Link,
        queue: &Queue,
        entry: &PeekedEntry,
        to: DestinationRef<'_>,
    ) -> Result<Option<u64>, ServiceError> {
        let read = self
            .context
            .log()
            .payloads(queue.group, vec![entry.payload]);
        let text = read.await?.pop().unwrap_or_default();

        // The id keeps a repeated redrive from storing the event twice.
        let sequence = entry.sequence;
        let message = Pulled {
            id: &format!("redrive {} {sequence} {}", queue.id, entry.enqueued_at.0),
            event: Event::from_json(text)
                .map_err(|problems| ServiceError::Problems(problems).into()),
            past: SourceHistory::default(),
        };
        let stored = self
            .store_for(link, to, None, vec![message], PullKind::Waiting)
            .await?;
        if let Some(stopped) = stored.stopped {
            return Ok(stopped.is_permanent().then_some(0));
        }

        let purge = Purge {
            queue: queue.id,
            sequence: Some(sequence),
        };
        // If a consumer has leased the dead letter meanwhile, it is not deleted.
        let deleted = self.context.commit_bare(queue.group, purge).await?;
        Ok(Some(deleted.unwrap_or(0)))
    }
}

/// Returns the links that have this dead-letter queue.
fn links_of<'c>(catalog: &'c Catalog, queue: &'c Name) -> impl Iterator<Item = &'c Arc<Link>> {
    let links = catalog.links.values();
    links.filter(move |link| link.settings.config.dead_letter.as_ref() == Some(queue))
}

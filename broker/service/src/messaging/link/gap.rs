//! Finds the events of a topic that the target of its link lacks.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Link, Queue, Topic, TopicRoute};
use millrace_model::jobs::cursor::Start;
use millrace_model::log::query::{DeliveryRecordQuery, DeliveryRecords, RetainedEventRef};
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::{Catalog, Query, Refusal, Stamp, SubscriptionId, Timestamp, limit};

use crate::base::error::ServiceError;
use crate::base::lookup;
use crate::limits::memory::truncate_to_response_limit;
use crate::messaging::Messaging;

/// Tells which entries of a link's buffer were sent after the target's mark. An entry has a
/// sequence in the buffer, and its event has another one in the topic.
struct SentBounds {
    /// The last entry that the target has kept.
    position: u64,
    /// The first entry that is still in the buffer.
    first_unsent_entry: u64,
    /// The last event with an entry that the target has kept.
    last_kept_event: Option<u64>,
    /// The first event that is still in the buffer, or has not reached it.
    first_unsent_event: u64,
}

impl SentBounds {
    /// Returns whether the target has kept an entry of the event with these outputs.
    fn is_kept(&self, outputs: &EventOutputs) -> bool {
        count_entries(outputs, 1..self.position.saturating_add(1)) > 0
    }

    /// Counts the entries of an event that were sent after the target's mark.
    fn count_sent(&self, event: &RetainedEventRef, outputs: &EventOutputs) -> u64 {
        let sent = self.position.saturating_add(1)..self.first_unsent_entry;
        let mut count = count_entries(outputs, sent);

        // During a move, an entry's sequence is recorded as 0. The event's sequence decides then.
        if Some(event.sequence) > self.last_kept_event && event.sequence < self.first_unsent_event {
            count += count_entries(outputs, 0..1);
        }
        count
    }
}

/// Counts the entries whose sequence in the buffer is in `range`.
fn count_entries(outputs: &EventOutputs, range: Range<u64>) -> u64 {
    let entries = outputs.entries.iter();
    entries
        .filter(|(_, sequence)| range.contains(sequence))
        .count() as u64
}

impl Messaging<'_> {
    /// Calls `each` in order for the retained events that were sent after the buffer's sequence
    /// `position`, with the number of such entries. Returns whether the range has holes: events in
    /// between that were sent earlier. Needs an unscoped context.
    ///
    /// # Errors
    /// An availability error, or the link is gone.
    pub async fn each_sent_after(
        self,
        link: &Link,
        buffer: &Queue,
        position: u64,
        mut each: impl FnMut(&RetainedEventRef, &Bytes, u64),
    ) -> Result<bool, ServiceError> {
        let catalog = self.context.fresh().await?;
        let topic = &topic_of(&catalog, link)?.topic;
        let subscription = subscription_of(&catalog, link)?;

        // The cursor is read before the buffer, so an event that enters the buffer meanwhile is not
        // mistaken for sent.
        let end = self
            .cursor_of(topic.group, subscription)
            .await??
            .cursor
            .next;
        let buffered = self.read_buffer(buffer, 0, 1).await?;
        let first_buffered = buffered.first().map(|(entry, _)| entry);
        let mut bounds = SentBounds {
            position,
            first_unsent_entry: first_buffered.map_or(u64::MAX, |entry| entry.sequence),
            last_kept_event: None,
            first_unsent_event: match first_buffered.map(|entry| entry.stamp) {
                Some(Stamp::Retained(sequence)) => sequence,
                _ => end,
            },
        };

        // Search backwards for the last event that the target has kept.
        let first_retained = self.retained_range(topic).await?.first;
        let mut from = end;
        while from > first_retained && bounds.last_kept_event.is_none() {
            from = first_retained.max(from.saturating_sub(limit::PAGE_ITEMS_MAX.into()));
            let page = self.delivery_page(topic, subscription, from).await?;
            let kept = page
                .events
                .iter()
                .rfind(|(_, outputs)| bounds.is_kept(outputs));
            bounds.last_kept_event = kept.map(|(event, _)| event.sequence);
        }

        // Read forwards from that page.
        let mut first_sent = None;
        let mut first_hole = None;
        let mut has_holes = false;
        while from < end {
            let DeliveryRecords { mut events, next } =
                self.delivery_page(topic, subscription, from).await?;
            from = if next > from { next } else { end };

            // A hole is an event that was not sent after `position`, between two that were.
            for (event, outputs) in events
                .iter()
                .filter(|(_, outputs)| !outputs.entries.is_empty())
            {
                if bounds.count_sent(event, outputs) > 0 {
                    has_holes |= first_hole.is_some_and(|hole| hole < event.sequence);
                    first_sent.get_or_insert(event.sequence);
                } else if first_sent.is_some_and(|first| first < event.sequence) {
                    first_hole.get_or_insert(event.sequence);
                }
            }

            // Load as many of the sent events as fit into a response, and continue after those.
            events.retain(|(event, outputs)| {
                event.sequence < end && bounds.count_sent(event, outputs) > 0
            });
            if truncate_to_response_limit(&mut events, |(event, _)| event.payload) {
                from = events.last().map_or(from, |(last, _)| last.sequence + 1);
            }
            let payloads = events.iter().map(|(event, _)| event.payload).collect();
            let texts = self.context.log().payloads(topic.group, payloads).await?;
            for ((event, outputs), text) in events.iter().zip(&texts) {
                each(event, text, bounds.count_sent(event, outputs));
            }
        }
        Ok(has_holes)
    }

    /// Reads one page of the records of what a subscription has delivered, from a topic sequence.
    async fn delivery_page(
        self,
        topic: &Topic,
        subscription: SubscriptionId,
        from: u64,
    ) -> Result<DeliveryRecords, ServiceError> {
        let query = Query::Made(DeliveryRecordQuery {
            topic: topic.id,
            subscription,
            from,
            limit: limit::PAGE_ITEMS_MAX,
        });
        Ok(self.context.read(topic.group, query).await??)
    }

    /// Returns the sequence of the first event that an outbound link's topic accepted after `time`,
    /// or else the topic's next sequence.
    ///
    /// # Errors
    /// As [`Self::each_sent_after`].
    pub async fn first_after(self, link: &Link, time: Timestamp) -> Result<u64, ServiceError> {
        let catalog = self.context.full_catalog();
        let start = Start {
            time: Some(time.plus_ms(1)),
            ..Start::default()
        };
        Ok(self
            .resolve_start(topic_of(&catalog, link)?, start)
            .await?
            .first)
    }
}

fn gone(link: &Link) -> ServiceError {
    Refusal::LinkNotFound(link.name.to_string()).into()
}

fn topic_of<'c>(catalog: &'c Catalog, link: &Link) -> Result<&'c Arc<TopicRoute>, ServiceError> {
    let parts = link.parts().ok_or_else(|| gone(link))?;
    lookup::topic(catalog, parts.topic.as_str())
}

fn subscription_of(catalog: &Catalog, link: &Link) -> Result<SubscriptionId, ServiceError> {
    Ok(catalog.link_parts(link).ok_or_else(|| gone(link))?.0.id)
}

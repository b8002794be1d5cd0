//! Finds the events of a topic that the target of its link lacks.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Link, Queue, TopicRoute};
use millrace_model::jobs::cursor::Start;
use millrace_model::log::query::{KeptEvent, MadeEvents, MadeWanted};
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::{Catalog, Query, Refusal, Stamp, SubscriptionId, Timestamp, limit};

use crate::base::error::ServiceError;
use crate::base::lookup;
use crate::limits::memory::cut;
use crate::messaging::Messaging;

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
        mut each: impl FnMut(&KeptEvent, &Bytes, u64),
    ) -> Result<bool, ServiceError> {
        let catalog = self.context.fresh().await?;
        let (topic, id) = (topic_of(&catalog, link)?, subscription_of(&catalog, link)?);
        let topic = &topic.topic;
        // The cursor is read before the buffer, so an event that enters the buffer meanwhile is not
        // mistaken for sent.
        let end = self.cursor_of(topic.group, id).await??.cursor.next;
        let waiting = self.read_buffer(buffer, 0, 1).await?;
        let waiting = waiting.first().map(|(entry, _)| entry);
        let unsent = match waiting.map(|it| it.stamp) {
            Some(Stamp::Retained(sequence)) => sequence,
            _ => end,
        };
        let waiting = waiting.map_or(u64::MAX, |it| it.sequence);
        let page = async |from| -> Result<MadeEvents, ServiceError> {
            let wanted = MadeWanted {
                topic: topic.id,
                subscription: id,
                from,
                limit: limit::PAGE_ITEMS_MAX,
            };
            Ok(self
                .context
                .read(topic.group, Query::Made(wanted))
                .await??)
        };
        let count = |made: &EventOutputs, range: Range<u64>| {
            let entries = made.entries.iter();
            entries.filter(|(_, it)| range.contains(it)).count() as u64
        };
        let (first, mut from, mut last_kept) = (self.retained_range(topic).await?.first, end, None);
        while from > first && last_kept.is_none() {
            from = first.max(from.saturating_sub(limit::PAGE_ITEMS_MAX.into()));
            let mut events = page(from).await?.events.into_iter();
            let kept = events.rfind(|(_, made)| count(made, 1..position.saturating_add(1)) > 0);
            last_kept = kept.map(|(event, _)| event.sequence);
        }
        // During a move, an entry's sequence is not recorded. Such an entry counts as sent after
        // `position`, unless the target has kept a later one.
        let sent = |event: &KeptEvent, made: &EventOutputs| {
            let unknown = count(made, 0..1)
                * u64::from(Some(event.sequence) > last_kept && event.sequence < unsent);
            count(made, position.saturating_add(1)..waiting) + unknown
        };
        let (mut first_sent, mut hole, mut has_holes) = (None, None, false);
        while from < end {
            let MadeEvents { mut events, next } = page(from).await?;
            from = if next > from { next } else { end };
            for (event, made) in events.iter().filter(|(_, it)| !it.entries.is_empty()) {
                if sent(event, made) > 0 {
                    has_holes |= hole.is_some_and(|it| it < event.sequence);
                    first_sent.get_or_insert(event.sequence);
                } else if first_sent.is_some_and(|it| it < event.sequence) {
                    hole.get_or_insert(event.sequence);
                }
            }
            events.retain(|(event, made)| event.sequence < end && sent(event, made) > 0);
            if cut(&mut events, |(event, _)| event.payload) {
                from = events.last().map_or(from, |(it, _)| it.sequence + 1);
            }
            let places = events.iter().map(|(it, _)| it.payload).collect();
            let texts = self.context.log().payloads(topic.group, places).await?;
            for ((event, made), text) in events.iter().zip(&texts) {
                each(event, text, sent(event, made));
            }
        }
        Ok(has_holes)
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

//! Gives corrections the delay that the publisher of their event has asked for.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_model::log::query::EntryState;
use millrace_model::messaging::decision::Decided;
use millrace_model::{Event, Feature, Query};

use super::draft::Draft;
use super::{Examined, PAGE_EVENTS, Pass, Writer};
use crate::ServiceError;
use crate::rollout::repair::parts::Part;
use crate::rollout::wrong_messages::{WrongMessage, WrongMessages};

/// The delay of each event whose delay is known, in milliseconds.
type Delays = BTreeMap<u64, Option<u64>>;

impl Writer<'_> {
    pub(super) async fn add_publishers_delays(
        self,
        drafts: &mut [Draft<'_>],
        pass: &mut Pass<'_>,
    ) -> Result<(), ServiceError> {
        let mut concerned = Vec::from_iter(drafts.iter_mut().filter(|draft| {
            let parts = draft.parts.iter().filter(|part| part.held.is_none());
            let mut sent = parts.flat_map(Part::sent);
            sent.any(|missing| missing.wanted.takes_publishers_delay)
        }));
        let Some(first) = concerned.first().map(|draft| draft.examined.sequence()) else {
            return Ok(());
        };

        let mut delays = self.recorded_delays(first).await?;
        let events = concerned.iter().map(|draft| draft.examined);
        let older = events.filter(|examined| !delays.contains_key(&examined.sequence()));
        let older = Vec::from_iter(older);
        delays.extend(self.witnessed_delays(&older, pass).await?);

        for draft in &mut concerned {
            let accepted_at = draft.examined.record.event.accepted_at;
            let delay_ms = delays.get(&draft.examined.sequence());
            draft.has_unknown_delay = delay_ms.is_none();

            for missing in draft.parts.iter_mut().flat_map(|part| &mut part.missing) {
                if let Some(Some(delay_ms)) = delay_ms
                    && missing.wanted.takes_publishers_delay
                {
                    missing.wanted.due = accepted_at.plus_ms(*delay_ms);
                }
            }
        }
        Ok(())
    }

    /// Reads the delays that publishers gave the events of a page.
    pub(in crate::rollout::repair) async fn recorded_delays(
        self,
        from: u64,
    ) -> Result<Delays, ServiceError> {
        if !self.scope.catalog.has(Feature::Repairs) {
            return Ok(Delays::new());
        }
        let query = Query::Delays {
            topic: self.topic.id,
            from,
            limit: PAGE_EVENTS,
        };
        let context = self.rollout.context;
        let delays: Vec<(u64, Option<u64>)> = context.read(self.topic.group, query).await??;
        Ok(delays.into_iter().collect())
    }

    /// Takes the delays of events from before format 7 from the messages that their publish made.
    /// If none of those is still delayed, the delay has passed.
    async fn witnessed_delays(
        self,
        events: &[&Examined],
        pass: &mut Pass<'_>,
    ) -> Result<Delays, ServiceError> {
        let mut witnesses = WrongMessages::default();
        for examined in events {
            let entries = examined.difference.entries.iter();
            let published = entries.filter(|entry| entry.provenance.decided == Decided::AtPublish);
            let messages = published.flat_map(|entry| &entry.messages).copied();
            let undelayed = messages.filter(|message| message.detail.delay_ms.is_none());
            witnesses.add_recorded(&examined.record, &examined.event, undelayed);
        }

        let catalog = &self.scope.catalog;
        let search = &mut pass.searches.witnesses;
        self.rollout
            .find_waiting(catalog, self.topic.id, None, &mut witnesses, search)
            .await?;

        let mut delays = Delays::new();
        for witness in &witnesses.all {
            if witness.is_unknown() || matches!(delays.get(&witness.event), Some(Some(_))) {
                continue;
            }
            let delay_ms = self.delay_of(witness);
            if delay_ms.is_none() || !self.has_own_time(witness).await? {
                delays.insert(witness.event, delay_ms);
            }
        }
        Ok(delays)
    }

    /// Returns the delay that a message still has from its publish, unless that is its queue's.
    fn delay_of(self, witness: &WrongMessage) -> Option<u64> {
        let entry = witness.entry.as_ref()?;
        if entry.state != EntryState::Delayed || entry.receive_count > 0 {
            return None;
        }

        let delay_ms = entry.visible_at?.since(entry.enqueued_at);
        let queue = self.scope.catalog.queue(witness.message.queue)?;
        (delay_ms != queue.settings.config.delay_seconds * 1_000).then_some(delay_ms)
    }

    /// Returns whether a plugin has given a message the attribute `deliverat`.
    async fn has_own_time(self, witness: &WrongMessage) -> Result<bool, ServiceError> {
        let place = witness.waits_at;
        let queue = place.and_then(|(id, _)| self.scope.catalog.queue(id));
        let (Some(queue), Some(entry)) = (queue, &witness.entry) else {
            return Ok(false);
        };

        let has_time = |_: &Bytes, event: &Event| event.deliver_at().is_some();
        let entries = [entry];
        let read = self.rollout.read_messages(queue.group, &entries, has_time);
        Ok(read.await?.into_values().any(|has_time| has_time))
    }
}

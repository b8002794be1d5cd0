//! Finds the selected messages that still exist, which a resend must not double.

use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::ports::Relay;

use super::{Draft, Sender};
use crate::ServiceError;
use crate::rollout::wrong_messages::{Search, WrongMessages};

impl Sender<'_> {
    /// Removes the messages that wait, are leased or are dead letters from the drafts.
    pub(super) async fn skip_existing(
        &self,
        drafts: &mut [Draft<'_>],
        search: &mut Search,
    ) -> Result<(), ServiceError> {
        let mut sought = WrongMessages::default();
        for draft in drafts.iter().filter(|draft| !draft.places.is_empty()) {
            let entries = &draft.candidate.entries;
            let places = draft.places.iter();
            let messages = places.map(|(entry, index)| entries[*entry].messages[*index]);
            sought.add_recorded(&draft.candidate.record, &draft.stored().event, messages);
        }
        if sought.all.is_empty() {
            return Ok(());
        }

        self.await_deliveries().await?;
        let catalog = &self.run.scope.catalog;
        let topic = self.writer.topic.id;
        self.writer
            .rollout
            .find_waiting(catalog, topic, None, &mut sought, search)
            .await?;

        let mut results = sought.all.iter();
        for Draft { places, tally, .. } in drafts {
            places.retain(|_| {
                let message = results.next().expect("each was searched for");
                let entry = message.entry.as_ref();
                if entry.is_some_and(|entry| entry.dead_letter.is_some()) {
                    tally.dead_letters += 1;
                } else if message.exists() {
                    tally.waiting += 1;
                } else if message.is_unknown() {
                    tally.leave(UnknownReason::SearchIncomplete);
                } else {
                    return true;
                }
                false
            });
        }
        Ok(())
    }

    /// Waits for the messages on their way from the topic's group, which would look consumed.
    async fn await_deliveries(&self) -> Result<(), ServiceError> {
        let log = self.writer.rollout.context.log();
        let groups = log.data_groups();
        if groups.len() == 1 {
            return Ok(());
        }

        let topic = self.writer.topic;
        let homes = topic.left.iter().chain([&topic.group]);
        for home in homes.filter(|home| groups.contains(home)) {
            let relay = Relay::To {
                direct: Vec::new(),
                forwarded: vec![Arc::clone(&self.run.queue)],
            };
            log.relayed(*home, relay).await?;
        }
        Ok(())
    }
}

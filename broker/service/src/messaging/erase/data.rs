//! Searches plugin state, timers, lookups and schedules for mentions. These have no origin, and can
//! hold the data of several people, so an erasure only lists them.

use millrace_model::base::row;
use millrace_model::config::lookup::LookupTable;
use millrace_model::messaging::erasure::{LeftReason, Leftover, PlaceKind};
use millrace_model::messaging::state::{Entry, StateSelection};
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::{GroupId, Query, Refusal, SubscriptionId, limit};

use super::places::Place;
use super::selection::refers_to;
use super::{Erasure, Progress};
use crate::ServiceError;

impl Erasure<'_> {
    /// Examines the next page of a subscription's values or timers, expired ones included.
    pub(super) async fn search_state(
        &mut self,
        place: &Place,
        subscription: SubscriptionId,
    ) -> Result<Progress, ServiceError> {
        let entries = self.read_state(place, subscription).await?;
        let Some((last_key, _)) = entries.last() else {
            return Ok(Progress::Done);
        };
        if !place.is_readable() {
            self.step
                .left
                .push(place.leftover(LeftReason::NotSearched, None));
            return Ok(Progress::Done);
        }

        let mentions = &self.selection.mentions;
        for (key, value) in &entries {
            let has_event = refers_to(&self.position.held_ids, &value.bytes);
            if has_event || mentions.are_in(key.as_bytes()) || mentions.are_in(&value.bytes) {
                self.step.left.push(Leftover {
                    key: Some(key.clone()),
                    ..place.leftover(LeftReason::Mention, None)
                });
            }
        }

        self.step.scanned += entries.len() as u64;
        self.position.after_key = Some(last_key.clone());
        Ok(Progress::Unfinished)
    }

    async fn read_state(
        &self,
        place: &Place,
        subscription: SubscriptionId,
    ) -> Result<Vec<Entry>, ServiceError> {
        let group = place.group()?;
        let wanted = StateSelection::Prefix {
            prefix: String::new(),
            after: self.position.after_key.clone(),
            limit: limit::PAGE_ITEMS_MAX,
        };

        let entries = if place.kind == PlaceKind::Timer {
            let timers =
                self.messaging
                    .timers_of(group, subscription, TimerSelection::ByKey(wanted));
            timers.await.map(|page| page.entries)
        } else {
            let query = Query::State {
                subscription,
                step: None,
                of_next: false,
                wanted,
            };
            self.messaging
                .context
                .read(group, query)
                .await?
                .map_err(Into::into)
        };

        match entries {
            // The subscription has no cursor, and so no state.
            Err(ServiceError::Refused(Refusal::StalePlan(_))) => Ok(Vec::new()),
            entries => entries,
        }
    }

    /// Reports a schedule that would go on publishing a mention.
    pub(super) fn search_schedule(&mut self, place: &Place) {
        let config = &self.catalog.schedules[&place.name].settings.config;
        if !place.is_readable() {
            self.step
                .left
                .push(place.leftover(LeftReason::NotSearched, None));
        } else if self.selection.mentions.are_in(&row::encode_json(config)) {
            self.step
                .left
                .push(place.leftover(LeftReason::Mention, None));
        }
    }

    pub(super) async fn search_lookup(
        &mut self,
        place: &Place,
        digest: &str,
    ) -> Result<Progress, ServiceError> {
        if !place.is_readable() {
            self.step
                .left
                .push(place.leftover(LeftReason::NotSearched, None));
            return Ok(Progress::Done);
        }

        let context = self.messaging.context;
        let _memory = context.charge(limit::LOOKUP_BYTES_MAX).await?;
        let query = Query::Component(digest.to_owned());
        let Ok(stored) = context.read::<Vec<u8>>(GroupId::CATALOG, query).await? else {
            // It was deleted meanwhile.
            return Ok(Progress::Done);
        };

        let table = LookupTable::open(stored.into());
        let table = table.ok_or_else(|| ServiceError::bug("a stored lookup cannot be read"))?;
        if self.selection.mentions.are_in(&table.to_lines()) {
            self.step
                .left
                .push(place.leftover(LeftReason::Mention, None));
        }
        self.step.scanned += table.row_count() as u64;
        Ok(Progress::Done)
    }
}

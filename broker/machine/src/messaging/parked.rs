//! Parked events. Each subscription has a list of the events on which its plugin failed, or that
//! arrived while it was paused. A *park* is the part of a plan that adds an event to such a list.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_model::base::row;
use millrace_model::log::command::{Discard, Park};
use millrace_model::log::query::ParkedEvent;
use millrace_model::{
    Fault, Origin, Outcome, PayloadRef, Refusal, SubscriptionId, Tables, Timestamp, limit,
};
use serde::{Deserialize, Serialize};

use crate::Machine;
use crate::storage::keys;
use crate::storage::records::{Record, Records};
use crate::storage::scan::{damaged, each_row};

/// The row of a parked event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedRow {
    pub(crate) payload: PayloadRef,
    pub(crate) parked_at: Timestamp,
    pub(crate) code: String,
    pub(crate) detail: String,
    pub(crate) plugin: Option<String>,
    /// The topic and sequence of the event, if this group retains it.
    pub(crate) retained: Option<Origin>,
    pub(crate) fuel: u64,
    /// The same, if another group retains the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) retained_elsewhere: Option<Origin>,
}

impl ParkedRow {
    pub(crate) fn new(
        park: &Park,
        payload: PayloadRef,
        parked_at: Timestamp,
        retained: Option<Origin>,
    ) -> Self {
        Self {
            payload,
            parked_at,
            code: park.code.clone(),
            detail: park.detail.clone(),
            plugin: park.plugin.clone(),
            retained,
            fuel: park.fuel,
            retained_elsewhere: None,
        }
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, Fault> {
        row::decode("a parked event", value)
    }
}

/// The bounds of one parked list.
///
/// Invariant: the list has `count` events, with sequences in `head..tail`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedList {
    head: u64,
    tail: u64,
    count: u64,
}

impl Default for ParkedList {
    fn default() -> Self {
        Self {
            head: 1,
            tail: 1,
            count: 0,
        }
    }
}

impl Record for ParkedList {
    type Id = SubscriptionId;
    const TAG: u8 = keys::PARKED_LIST;
    const NAME: &str = "a parked list";

    fn violation(&self) -> Option<&'static str> {
        if self.head > self.tail {
            return Some("its head is past its tail");
        }
        (self.count > self.tail - self.head).then_some("it counts more events than it spans")
    }
}

/// The parked lists of all subscriptions that ever parked an event.
pub(crate) type ParkedLists = Records<ParkedList>;

impl ParkedLists {
    /// Refuses unless all of `parks` fit into their lists.
    pub(crate) fn check_capacity(&self, parks: &[Park]) -> Result<(), Refusal> {
        let mut added_by_list = BTreeMap::<_, u64>::new();
        for park in parks {
            let added = added_by_list.entry(park.subscription).or_default();
            *added += 1;
            if self.count(park.subscription) + *added > limit::PARKED_EVENTS_MAX {
                return Err(Refusal::ParkedFull);
            }
        }
        Ok(())
    }

    pub(crate) fn count(&self, subscription: SubscriptionId) -> u64 {
        self.get(subscription).map_or(0, |list| list.count)
    }

    /// Appends an event to a subscription's list, and returns its sequence. The caller must retain
    /// its payload.
    pub(crate) fn park(
        &mut self,
        tables: &mut dyn Tables,
        subscription: SubscriptionId,
        parked: &ParkedRow,
    ) -> u64 {
        let list = self.edit(subscription);
        let sequence = list.tail;
        let key = keys::parked(subscription, sequence);
        tables.insert(&key, row::encode(parked));
        list.tail += 1;
        list.count += 1;
        sequence
    }

    /// Creates an empty list that continues the sequences of a list in the source group of a move.
    /// `value` is the encoded row of that list.
    pub(crate) fn continue_list(&mut self, id: SubscriptionId, value: &[u8]) -> Result<(), Fault> {
        let ParkedList { tail, .. } = row::decode(ParkedList::NAME, value)?;
        *self.edit(id) = ParkedList {
            head: tail,
            tail,
            count: 0,
        };
        Ok(())
    }

    /// Inserts a moved event under its original sequence.
    pub(crate) fn insert_moved(
        &mut self,
        tables: &mut dyn Tables,
        id: SubscriptionId,
        sequence: u64,
        parked: &ParkedRow,
    ) {
        tables.insert(&keys::parked(id, sequence), row::encode(parked));
        tables.retain(parked.payload, 1);
        let list = self.edit(id);
        list.head = list.head.min(sequence);
        list.count += 1;
    }

    /// Removes an event from its list. The caller must release its payload.
    pub(crate) fn unpark(
        &mut self,
        tables: &mut dyn Tables,
        subscription: SubscriptionId,
        sequence: u64,
    ) {
        tables.remove(&keys::parked(subscription, sequence));
        let list = self.edit_existing(subscription);
        let list = list.expect("an event is taken out of the list that holds it");
        assert!(list.count > 0, "a list counts its events");
        list.count -= 1;
    }

    /// Empties a list, and returns the sequences to sweep.
    pub(crate) fn clear(&mut self, subscription: SubscriptionId) -> Range<u64> {
        let Some(list) = self.edit_existing(subscription) else {
            return 0..0;
        };
        let sequences = list.head..list.tail;
        list.head = list.tail;
        list.count = 0;
        sequences
    }

    /// Deletes a list, and returns the sequences to sweep.
    pub(crate) fn delete(
        &mut self,
        tables: &mut dyn Tables,
        subscription: SubscriptionId,
    ) -> Option<Range<u64>> {
        let list = self.remove(tables, subscription)?;
        Some(list.head..list.tail)
    }

    /// Advances a list's head to its first event, to keep later scans off tombstones.
    pub(crate) fn advance(
        &mut self,
        tables: &dyn Tables,
        subscription: SubscriptionId,
    ) -> Result<(), Fault> {
        let Some(list) = self.edit_existing(subscription) else {
            return Ok(());
        };
        let from = keys::parked(subscription, list.head);
        let until = keys::parked(subscription, list.tail);
        let first = tables.scan(&from, &until, 1)?;
        list.head = match first.first() {
            Some((key, _)) => keys::sequence(key).ok_or_else(|| damaged("a parked event"))?,
            None => list.tail,
        };
        Ok(())
    }

    /// Returns a subscription's parked events after the sequence `after`, oldest first.
    pub(crate) fn page(
        &self,
        tables: &dyn Tables,
        subscription: SubscriptionId,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<ParkedEvent>, Fault> {
        let Some(list) = self.get(subscription) else {
            return Ok(Vec::new());
        };
        let first = after.map_or(0, |after| after.saturating_add(1));
        let from = keys::parked(subscription, first.max(list.head));
        let until = keys::parked(subscription, list.tail);
        if from >= until {
            return Ok(Vec::new());
        }
        let rows = tables.scan(&from, &until, limit)?;
        rows.iter()
            .map(|(key, value)| to_parked_event(key, value))
            .collect()
    }

    /// Checks the bounds and count of each list against its rows.
    pub(crate) fn audit_events(
        &self,
        tables: &dyn Tables,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        for (subscription, list) in self.iter() {
            let mut count = 0;
            let from = keys::parked(subscription, list.head);
            let until = keys::parked(subscription, u64::MAX);
            each_row(tables, &from, &until, |key, value| {
                to_parked_event(key, value)?;
                count += 1;
                if keys::sequence(key).is_none_or(|sequence| sequence >= list.tail) {
                    violations.push(format!("a parked event of {subscription} is past the tail"));
                }
                Ok(())
            })?;
            if count != list.count {
                let counted = list.count;
                violations.push(format!("list {subscription} counts {counted}, has {count}"));
            }
        }
        Ok(())
    }

    /// Returns the range of a list's sequences.
    pub(crate) fn extent(&self, subscription: SubscriptionId) -> Option<Range<u64>> {
        self.get(subscription).map(|list| list.head..list.tail)
    }
}

fn to_parked_event(key: &[u8], value: &[u8]) -> Result<ParkedEvent, Fault> {
    let parked = ParkedRow::decode(value)?;
    Ok(ParkedEvent {
        sequence: keys::sequence(key).ok_or_else(|| damaged("a parked event"))?,
        parked_at: parked.parked_at,
        code: parked.code,
        detail: parked.detail,
        plugin: parked.plugin,
        fuel: parked.fuel,
        payload: parked.payload,
    })
}

impl Machine<dyn Tables> {
    /// Reads the event with this sequence in a subscription's list, if it is still parked.
    pub(crate) fn parked_event(
        &self,
        id: SubscriptionId,
        sequence: u64,
    ) -> Result<Option<ParkedRow>, Fault> {
        let extent = self.parked.extent(id);
        if extent.is_none_or(|extent| !extent.contains(&sequence)) {
            return Ok(None);
        }
        let value = self.tables.get(&keys::parked(id, sequence))?;
        value.as_deref().map(ParkedRow::decode).transpose()
    }

    /// Drops one parked event of a subscription, or all of them. In the second case, later ticks
    /// remove the rows.
    pub(crate) fn discard(&mut self, discard: Discard) -> Result<Outcome, Fault> {
        let subscription = discard.subscription;
        let Some(sequence) = discard.sequence else {
            let count = self.parked.count(subscription);
            let sequences = self.parked.clear(subscription);
            self.sweeps
                .add_parked(&mut self.tables, subscription, sequences);
            return Ok(Outcome::Purged(count));
        };
        let Some(parked) = self.parked_event(subscription, sequence)? else {
            return Ok(Outcome::Purged(0));
        };
        self.parked.unpark(&mut self.tables, subscription, sequence);
        self.tables.release(parked.payload, 1);
        self.parked.advance(&self.tables, subscription)?;
        Ok(Outcome::Purged(1))
    }
}

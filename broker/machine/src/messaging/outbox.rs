//! Stores deliveries for other groups until those groups confirm them.
//!
//! The log entry that accepts an event writes a row for each remote delivery. The leader sends the
//! rows in order ([`OutboxBatch`]), and drops them once they are confirmed. Each row holds a
//! reference to its payload.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::log::command::{Deliver, Delivered, OutboxItem, OutboxTarget};
use millrace_model::{
    Fault, GroupId, Outcome, PayloadRef, Refusal, Revision, Tables, Timestamp, limit,
};
use serde::{Deserialize, Serialize};

use crate::Machine;
use crate::storage::keys;
use crate::storage::records::{Record, Records};
use crate::storage::scan::{damaged, each_row, each_tagged};

/// The row of one delivery or park for another group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutboxRow {
    pub(crate) payload: PayloadRef,
    /// The catalog revision that the target must have adopted.
    pub(crate) revision: Revision,
    pub(crate) accepted_at: Timestamp,
    pub(crate) to: OutboxTarget,
}

impl OutboxRow {
    pub(crate) fn decode(value: &[u8]) -> Result<Self, Fault> {
        row::decode("an event for another group", value)
    }
}

/// The bounds of the deliveries that wait for one other group.
///
/// Invariant: the rows have exactly the sequences `first..next`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbox {
    /// The sequence of the first row.
    pub first: u64,
    /// The sequence of the next row.
    pub next: u64,
    /// The total size of the rows' events. An event counts once for each row.
    pub bytes: u64,
}

impl Default for Outbox {
    fn default() -> Self {
        Self {
            first: 1,
            next: 1,
            bytes: 0,
        }
    }
}

impl Outbox {
    /// Returns the number of waiting deliveries.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.next - self.first
    }
}

pub(crate) type Outboxes = Records<Outbox>;

impl Record for Outbox {
    type Id = GroupId;
    const TAG: u8 = keys::OUTBOX;
    const NAME: &str = "an outbox";

    fn violation(&self) -> Option<&'static str> {
        if self.first > self.next {
            return Some("its first row is past its end");
        }
        (self.first == self.next && self.bytes > 0).then_some("it is empty and has bytes")
    }
}

impl Outboxes {
    /// Refuses if the outbox for any of `groups` is full.
    pub(crate) fn check_capacity(
        &self,
        groups: impl IntoIterator<Item = GroupId>,
    ) -> Result<(), Refusal> {
        for group in groups {
            let is_full = |outbox: &Outbox| {
                outbox.rows() >= limit::OUTBOX_ROWS_MAX || outbox.bytes >= limit::OUTBOX_BYTES_MAX
            };
            if self.get(group).is_some_and(is_full) {
                return Err(Refusal::OutboxFull(group));
            }
        }
        Ok(())
    }

    /// Appends a row. The caller must retain its payload.
    pub(crate) fn push(&mut self, tables: &mut dyn Tables, to: GroupId, outgoing: &OutboxRow) {
        let outbox = self.edit(to);
        let key = keys::sequenced(keys::OUTGOING, to.0, outbox.next);
        tables.insert(&key, row::encode(outgoing));
        outbox.next += 1;
        outbox.bytes += u64::from(outgoing.payload.len);
    }

    /// Drops the rows up to and including `upto`, and releases their payloads.
    pub(crate) fn drop_upto(
        &mut self,
        tables: &mut dyn Tables,
        to: GroupId,
        upto: u64,
    ) -> Result<(), Fault> {
        let Some(outbox) = self.edit_existing(to) else {
            return Ok(());
        };
        let end = upto.saturating_add(1).min(outbox.next);
        let mut rows = Vec::new();
        let from = keys::sequenced(keys::OUTGOING, to.0, outbox.first);
        let until = keys::sequenced(keys::OUTGOING, to.0, end);
        each_row(tables, &from, &until, |key, value| {
            rows.push((key.to_vec(), OutboxRow::decode(value)?.payload));
            Ok(())
        })?;
        for (key, payload) in rows {
            tables.remove(&key);
            tables.release(payload, 1);
            let bytes = u64::from(payload.len);
            assert!(outbox.bytes >= bytes, "an outbox sums its events");
            outbox.bytes -= bytes;
        }
        outbox.first = outbox.first.max(end);
        Ok(())
    }

    /// Checks that each outbox counts exactly its rows, and that these have no gap.
    pub(crate) fn audit_rows(
        &self,
        tables: &dyn Tables,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let mut from_rows = BTreeMap::<GroupId, Outbox>::new();
        each_tagged(tables, keys::OUTGOING, |key, value| {
            let (Some(to), Some(sequence)) = (keys::number(key), keys::sequence(key)) else {
                return Err(damaged("an event for another group"));
            };
            let bytes = u64::from(OutboxRow::decode(value)?.payload.len);
            let start = Outbox {
                first: sequence,
                next: sequence,
                bytes: 0,
            };
            let outbox = from_rows.entry(GroupId(to)).or_insert(start);
            if sequence != outbox.next {
                violations.push(format!("the outbox for group {to} has a gap at {sequence}"));
            }
            outbox.next = sequence + 1;
            outbox.bytes += bytes;
            Ok(())
        })?;

        let from_counters = self.iter().filter(|(_, outbox)| outbox.rows() > 0);
        if !from_counters.eq(from_rows.iter().map(|(to, outbox)| (*to, outbox))) {
            violations.push(format!("outboxes hold {from_rows:?}, and count {self:?}"));
        }
        Ok(())
    }
}

/// Consecutive deliveries for another group, to be proposed there as one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutboxBatch {
    /// The command, without its payloads.
    pub deliver: Deliver,
    /// The locations of the payloads in this group's log.
    pub payloads: Vec<PayloadRef>,
}

impl OutboxBatch {
    /// Returns the sequence of the last delivery.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.deliver.first + self.deliver.items.len() as u64 - 1
    }

    pub(crate) fn add(&mut self, outgoing: OutboxRow) {
        // Consecutive rows with the same payload, as in most fan-outs, send it once.
        if self.payloads.last() != Some(&outgoing.payload) {
            self.payloads.push(outgoing.payload);
        }
        let payload = u32::try_from(self.payloads.len() - 1).expect("a batch is bounded");
        self.deliver.revision = self.deliver.revision.max(outgoing.revision);
        self.deliver.items.push(OutboxItem {
            payload,
            accepted_at: outgoing.accepted_at,
            to: outgoing.to,
        });
    }
}

impl Machine<dyn Tables> {
    /// Returns the outbox for group `to`.
    #[must_use]
    pub fn outbox(&self, to: GroupId) -> Outbox {
        self.outboxes.get(to).copied().unwrap_or_default()
    }

    /// Returns the outboxes for all other groups.
    pub fn outboxes(&self) -> impl Iterator<Item = (GroupId, Outbox)> {
        self.outboxes.iter().map(|(to, outbox)| (to, *outbox))
    }

    /// Reads the next deliveries for group `to` after the sequence `after`, if there are any.
    /// Bounded by [`limit::CARRY_ROWS_MAX`] and [`limit::CARRY_BYTES_MAX`].
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn next_outbox_batch(&self, to: GroupId, after: u64) -> Result<Option<OutboxBatch>, Fault> {
        let outbox = self.outbox(to);
        let first = outbox.first.max(after.saturating_add(1));
        let from = keys::sequenced(keys::OUTGOING, to.0, first);
        let until = keys::sequenced(keys::OUTGOING, to.0, outbox.next);
        if first >= outbox.next {
            return Ok(None);
        }

        let rows = self.tables.scan(&from, &until, limit::CARRY_ROWS_MAX)?;
        let mut batch = OutboxBatch {
            deliver: Deliver {
                source: self.group,
                first,
                revision: Revision(0),
                items: Vec::with_capacity(rows.len()),
                sent_at: None,
            },
            payloads: Vec::new(),
        };

        let mut bytes = 0;
        for (_, value) in &rows {
            let outgoing = OutboxRow::decode(value)?;
            let is_new_payload = batch.payloads.last() != Some(&outgoing.payload);
            if is_new_payload {
                bytes += outgoing.payload.len as usize;
                if bytes > limit::CARRY_BYTES_MAX && !batch.payloads.is_empty() {
                    break;
                }
            }
            batch.add(outgoing);
        }
        Ok(Some(batch))
    }

    /// Drops the deliveries that the target group has confirmed.
    pub(crate) fn drop_delivered(&mut self, delivered: &Delivered) -> Result<Outcome, Fault> {
        self.outboxes
            .drop_upto(&mut self.tables, delivered.to, delivered.last_sequence)?;
        Ok(Outcome::Carried(self.outbox(delivered.to).first - 1))
    }
}

//! Reads the outboxes for other groups, and drops the rows that those groups have taken in.

use millrace_model::log::command::{Deliver, Delivered};
use millrace_model::{Fault, GroupId, Outcome, Revision, Tables, limit};

use crate::keys;
use crate::machine::Machine;
use crate::outbox::{Cargo, Outbox, Outgoing};

impl Machine<dyn Tables> {
    /// How much waits for group `to`.
    #[must_use]
    pub fn outbox(&self, to: GroupId) -> Outbox {
        self.outboxes.get(to).copied().unwrap_or_default()
    }

    /// How much waits for each other group.
    pub fn outboxes(&self) -> impl Iterator<Item = (GroupId, Outbox)> {
        self.outboxes.iter().map(|(to, outbox)| (to, *outbox))
    }

    /// What is to be carried to group `to` next, behind the sequence `after`; `None` when nothing
    /// waits there. Bounded by [`limit::CARRY_ROWS_MAX`] and [`limit::CARRY_BYTES_MAX`].
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn cargo(&self, to: GroupId, after: u64) -> Result<Option<Cargo>, Fault> {
        let outbox = self.outbox(to);
        let first = outbox.first.max(after.saturating_add(1));
        let from = keys::sequenced(keys::OUTGOING, to.0, first);
        let until = keys::sequenced(keys::OUTGOING, to.0, outbox.next);
        if first >= outbox.next {
            return Ok(None);
        }
        let rows = self.tables.scan(&from, &until, limit::CARRY_ROWS_MAX)?;
        let mut cargo = Cargo {
            deliver: Deliver {
                source: self.group,
                first,
                revision: Revision(0),
                items: Vec::with_capacity(rows.len()),
            },
            places: Vec::new(),
        };
        let mut bytes = 0;
        for (_, value) in &rows {
            let outgoing = Outgoing::decode(value)?;
            let is_new = cargo.places.last() != Some(&outgoing.payload);
            bytes += if is_new {
                outgoing.payload.len as usize
            } else {
                0
            };
            if is_new && bytes > limit::CARRY_BYTES_MAX && !cargo.places.is_empty() {
                break;
            }
            cargo.add(outgoing);
        }
        Ok(Some(cargo))
    }

    /// Drops what another group has taken in.
    pub(crate) fn delivered(&mut self, delivered: &Delivered) -> Result<Outcome, Fault> {
        let (to, upto) = (delivered.to, delivered.upto);
        self.outboxes.drop_upto(&mut self.tables, to, upto)?;
        Ok(Outcome::Carried(self.outbox(to).first - 1))
    }
}

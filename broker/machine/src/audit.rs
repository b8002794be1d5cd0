//! Checks every invariant of the machine against its rows, and computes the digest of all rows.
//!
//! Each part has its own `audit`. This folder calls them, and checks the invariants that span
//! several parts. It changes nothing, and may read every other folder.
//!
//! The rows of a deleted or purged owner are *dead*, and remain until ticks *sweep* (delete) them.

mod moves;

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::digest::{Digest, Digester};
use millrace_model::{Fault, GroupId, QueueId, SubscriptionId, Tables, TopicId};

use crate::Machine;
use crate::group::GroupState;
use crate::plugin_state::values;
use crate::queue::{Rules, Settings};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row, each_tagged};

impl Machine<dyn Tables> {
    /// Returns a description of each violated invariant. Reads every row, so it is only for tests,
    /// the `check` command and comparisons of replicas.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn audit(&self) -> Result<Vec<String>, Fault> {
        let mut violations = Vec::new();
        if GroupState::open(&self.tables)? != self.state {
            violations.push("the row of the group is out of sync with memory".to_owned());
        }

        // Only deliveries from other groups can arrive out of the order of acceptance.
        let is_ordered = self.inboxes.is_empty();
        for (id, queue) in self.queues.iter() {
            let dead = self.sweeps.unswept_range(keys::ENTRY, id.0);
            violations.extend(queue.audit(&self.tables, dead.as_ref(), is_ordered)?);
        }
        if !self.queues.is_consistent() {
            violations.push("the indexes of queues are out of date".to_owned());
        }
        self.audit_settings(&mut violations)?;
        self.audit_moves(&mut violations)?;
        self.audit_owners(&mut violations)?;

        if self.group == GroupId::CATALOG {
            self.catalog
                .audit(&self.tables, &self.state, &mut violations)?;
        }

        self.topics.audit(&self.tables, &mut violations)?;
        self.cursors.audit(&self.tables, &mut violations)?;
        self.timers.audit(&self.tables, &mut violations)?;
        self.state_imports.audit(&self.tables, &mut violations)?;
        self.audit_cursors(&mut violations)?;
        self.parked.audit(&self.tables, &mut violations)?;
        self.parked.audit_events(&self.tables, &mut violations)?;

        self.sweeps.audit(&self.tables, &mut violations)?;
        self.histories.audit(&self.tables, &mut violations)?;
        self.outboxes.audit(&self.tables, &mut violations)?;
        self.outboxes.audit_rows(&self.tables, &mut violations)?;
        self.inboxes.audit(&self.tables, &mut violations)?;
        self.redrives.audit(&self.tables, &mut violations)?;
        self.redos.audit(&self.tables, &mut violations)?;

        if self.outboxes.get(self.group).is_some() || self.inboxes.get(self.group).is_some() {
            violations.push("the group has an outbox or inbox for itself".to_owned());
        }

        self.deduplications
            .audit(&self.tables, &self.state, &mut violations)?;
        Ok(violations)
    }

    /// Returns the digest and the number of all rows. Replicas that applied the same batches return
    /// the same values.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read.
    pub fn digest(&self) -> Result<(Digest, u64), Fault> {
        let mut digester = Digester::default();
        let mut rows = 0;
        each_row(&self.tables, keys::FIRST, keys::END, |key, value| {
            // Left out, so that a restored directory has the digests of its original.
            if key != keys::RECOVERY {
                digester.row(key, value);
                rows += 1;
            }
            Ok(())
        })?;
        Ok((digester.finish(), rows))
    }

    /// Checks that the queues in memory match the configuration rows.
    fn audit_settings(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        let mut configured_ids = BTreeSet::new();
        each_tagged(&self.tables, keys::QUEUE_CONFIG, |key, value| {
            let id = QueueId(keys::number(key).ok_or_else(|| damaged("a queue"))?);
            let rules = Rules::new(&Settings::decode(value)?, self.conditions());
            configured_ids.insert(id);
            if self.moves.is_elsewhere(id) {
                return Ok(());
            }
            let queue = self.queues.get(id);
            if queue.is_none_or(|queue| *queue.rules() != rules) {
                violations.push(format!("queue {id} is not configured as its row says"));
            }
            Ok(())
        })?;
        if self
            .queues
            .iter()
            .any(|(id, _)| !configured_ids.contains(&id))
        {
            violations.push("a queue has no row of its configuration".to_owned());
        }
        Ok(())
    }

    /// Checks that each cursor points at a retained or future event, and that its topic pins that
    /// event.
    fn audit_cursors(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        for (id, cursor, last) in self.cursors() {
            let topic = cursor.topic;
            let next = cursor.next;
            let range = self.topics.first(topic)..=last + 1;
            let row_start = self.topics.row_start(&self.tables, topic, next)?;
            if !range.contains(&next) || row_start != cursor.needs {
                violations.push(format!(
                    "subscription {id} has a bad {cursor:?} for {range:?}"
                ));
            }
        }
        let cursors = self.cursors.iter();
        let expected_pins = cursors.map(|(id, cursor)| ((cursor.topic, id), cursor.needs));
        if expected_pins.collect::<BTreeMap<_, _>>() != self.topics.pins() {
            violations.push("the pins of topics differ from the cursors".to_owned());
        }
        self.audit_states(violations)
    }

    /// Checks that each plugin state has the size that its owner records, and that each state
    /// without an owner is being swept.
    fn audit_states(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        let mut stored_sizes = BTreeMap::new();
        let mut expiring_values = 0;
        for (space, (size, expiring)) in values::sizes(&self.tables)? {
            expiring_values += expiring;
            if self.sweeps.unswept_range(keys::VALUE, space).is_none() {
                stored_sizes.insert(space, size);
            }
        }

        // Cursors, migrations, timers and imports each own a state.
        let mut sizes = Vec::new();
        for (_, cursor) in self.cursors.iter() {
            sizes.push(cursor.state);
            sizes.extend(cursor.migration.as_ref().map(|migration| migration.size));
        }
        sizes.extend(self.timers.iter().map(|(_, timers)| timers.size));
        let mut timer_owners = self.timers.iter().map(|(id, _)| id);
        if let Some(id) = timer_owners.find(|id| self.cursors.get(*id).is_none()) {
            violations.push(format!("subscription {id} has timers, but no cursor"));
        }
        for (_, import) in self.state_imports.iter() {
            sizes.extend([import.values, import.timers]);
        }
        sizes.retain(|size| size.keys > 0);
        let recorded_sizes: BTreeMap<_, _> =
            sizes.iter().map(|size| (size.state_id, *size)).collect();
        if recorded_sizes != stored_sizes {
            violations.push(format!(
                "plugin states have {stored_sizes:?}, but their owners record {recorded_sizes:?}"
            ));
        }

        // Each value that expires has a row in the index.
        let mut index_rows = 0;
        each_tagged(&self.tables, keys::VALUE_EXPIRES, |_, _| {
            index_rows += 1;
            Ok(())
        })?;
        if index_rows != expiring_values {
            violations.push(format!(
                "{index_rows} of {expiring_values} expiries are indexed"
            ));
        }
        Ok(())
    }

    /// Checks that each entry, index row, retained event and parked event has a live owner or is
    /// being swept.
    fn audit_owners(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        let is_dead = |tag, id, sequence| {
            let dead_range = self.sweeps.unswept_range(tag, id);
            dead_range.is_some_and(|range| range.contains(&sequence))
        };

        for tag in [keys::ENTRY, keys::DELAY, keys::LATE, keys::EXPIRES] {
            each_tagged(&self.tables, tag, |key, _| {
                let (id, sequence) = owner_and_sequence(key, "an entry")?;
                let queue = QueueId(id);
                let exists = self.queues.get(queue).is_some() || self.moves.frozen(queue).is_some();
                if !exists && !is_dead(keys::ENTRY, id, sequence) {
                    violations.push(format!("entry {sequence} belongs to no queue"));
                }
                Ok(())
            })?;
        }

        each_tagged(&self.tables, keys::DELETED_SUBSCRIPTION, |key, _| {
            let id = keys::number(key).ok_or_else(|| damaged("a deleted subscription"))?;
            let id = SubscriptionId(id);
            if self.parked.extent(id).is_some() || self.cursors.get(id).is_some() {
                violations.push(format!(
                    "subscription {id} is deleted, and has a parked list or a cursor"
                ));
            }
            Ok(())
        })?;

        each_tagged(&self.tables, keys::RETAINED, |key, _| {
            let (id, sequence) = owner_and_sequence(key, "events of a topic")?;
            if !is_dead(keys::RETAINED, id, sequence) && !self.topics.retains(TopicId(id), sequence)
            {
                violations.push(format!("event {sequence} belongs to no topic"));
            }
            Ok(())
        })?;

        each_tagged(&self.tables, keys::PARKED, |key, _| {
            let (id, sequence) = owner_and_sequence(key, "a parked event")?;
            let list = self.parked.extent(SubscriptionId(id));
            let is_listed = list.is_some_and(|range| range.contains(&sequence));
            if !is_listed && !is_dead(keys::PARKED, id, sequence) {
                violations.push(format!("parked event {sequence} belongs to no list"));
            }
            Ok(())
        })
    }
}

/// Reads the owner's id and the sequence from a key. `what` names the row in errors.
fn owner_and_sequence(key: &[u8], what: &str) -> Result<(u32, u64), Fault> {
    let parts = keys::number(key).zip(keys::sequence(key));
    parts.ok_or_else(|| damaged(what))
}

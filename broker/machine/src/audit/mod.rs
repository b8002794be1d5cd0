//! Checks every invariant of the machine against its rows, and computes the digest of all rows.
//!
//! Each part has its own `audit`. This folder calls them, and checks the invariants that span
//! several parts. It changes nothing, and may read every other folder.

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
        let is_ordered = self.inboxes.is_empty();
        for (id, queue) in self.queues.iter() {
            let dead = self.sweeps.dead(keys::ENTRY, id.0);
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
        let mut rows = BTreeSet::new();
        each_tagged(&self.tables, keys::QUEUE_CONFIG, |key, value| {
            let id = QueueId(keys::number(key).ok_or_else(|| damaged("a queue"))?);
            let rules = Rules::new(&Settings::decode(value)?, self.conditions());
            rows.insert(id);
            if self.moves.is_elsewhere(id) {
                return Ok(());
            }
            if self
                .queues
                .get(id)
                .is_none_or(|queue| *queue.rules() != rules)
            {
                violations.push(format!("queue {id} is not configured as its row says"));
            }
            Ok(())
        })?;
        if self.queues.iter().any(|(id, _)| !rows.contains(&id)) {
            violations.push("a queue has no row of its configuration".to_owned());
        }
        Ok(())
    }

    /// Checks that each cursor points at a retained or future event, and that its topic pins that
    /// event.
    fn audit_cursors(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        for (id, cursor, last) in self.cursors() {
            let (topic, next) = (cursor.topic, cursor.next);
            let range = self.topics.first(topic)..=last + 1;
            let needs = self.topics.row_start(&self.tables, topic, next)?;
            if !range.contains(&next) || needs != cursor.needs {
                violations.push(format!("subscription {id} is at {cursor:?} of {range:?}"));
            }
        }
        let needs = self.cursors.iter();
        let needs = needs.map(|(id, cursor)| ((cursor.topic, id), cursor.needs));
        if needs.collect::<BTreeMap<_, _>>() != self.topics.pins() {
            violations.push("topics keep other events than subscriptions need".to_owned());
        }
        self.audit_states(violations)
    }

    /// Checks that each plugin state has the size that its owner records, and that each space
    /// without an owner is being swept.
    fn audit_states(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        let mut sizes = values::sizes(&self.tables)?;
        let expiring: u64 = sizes.values().map(|(_, expiring)| expiring).sum();
        sizes.retain(|space, _| self.sweeps.dead(keys::VALUE, *space).is_none());
        let states = self.cursors.iter().flat_map(|(_, cursor)| {
            let next = cursor.migration.as_ref().map(|it| it.size);
            [cursor.state].into_iter().chain(next)
        });
        let states = states.chain(self.timers.iter().map(|(_, it)| it.size));
        let imports = self.state_imports.iter();
        let states = states.chain(imports.flat_map(|(_, it)| [it.values, it.timers]));
        let mut owners = self.timers.iter().map(|(id, _)| id);
        if let Some(id) = owners.find(|id| self.cursors.get(*id).is_none()) {
            violations.push(format!("subscription {id} has timers, but no cursor"));
        }
        let states = states.filter(|state| state.keys > 0);
        let recorded: BTreeMap<_, _> = states.map(|state| (state.space, state)).collect();
        if !recorded.values().eq(sizes.values().map(|(size, _)| size)) {
            violations.push(format!(
                "plugin states have {sizes:?}, but record {recorded:?}"
            ));
        }
        let mut found = 0;
        each_tagged(&self.tables, keys::VALUE_EXPIRES, |_, _| {
            found += 1;
            Ok(())
        })?;
        if found != expiring {
            violations.push(format!("{expiring} values expire, and {found} rows say so"));
        }
        Ok(())
    }

    /// Checks that each entry, index row, retained event and parked event has a live owner or is
    /// being swept.
    fn audit_owners(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        for tag in [keys::ENTRY, keys::DELAY, keys::LATE, keys::EXPIRES] {
            each_tagged(&self.tables, tag, |key, _| {
                let row = keys::number(key).zip(keys::sequence(key));
                let (id, sequence) = row.ok_or_else(|| damaged("an entry"))?;
                let dead = self.sweeps.dead(keys::ENTRY, id);
                let dead = dead.is_some_and(|dead| dead.contains(&sequence));
                let id = QueueId(id);
                let is_local = self.queues.get(id).is_some() || self.moves.frozen(id).is_some();
                if !dead && !is_local {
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
            let row = keys::number(key).zip(keys::sequence(key));
            let (id, sequence) = row.ok_or_else(|| damaged("events of a topic"))?;
            let dead = self.sweeps.dead(keys::RETAINED, id);
            let is_dead = dead.is_some_and(|dead| dead.contains(&sequence));
            if !is_dead && !self.topics.retains(TopicId(id), sequence) {
                violations.push(format!("event {sequence} is kept by no topic"));
            }
            Ok(())
        })?;
        each_tagged(&self.tables, keys::PARKED, |key, _| {
            let row = keys::number(key).zip(keys::sequence(key));
            let (id, sequence) = row.ok_or_else(|| damaged("a parked event"))?;
            let live = self.parked.extent(SubscriptionId(id));
            let dead = self.sweeps.dead(keys::PARKED, id);
            let extents = [live, dead];
            let mut extents = extents.iter().flatten();
            if !extents.any(|extent| extent.contains(&sequence)) {
                violations.push(format!("parked event {sequence} belongs to no list"));
            }
            Ok(())
        })
    }
}

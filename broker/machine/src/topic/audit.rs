//! Checks the invariants of topics and their retained events.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::{Fault, SubscriptionId, Tables, TopicId};

use super::{EventRow, Topic, Topics};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

impl Topics {
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        self.topics.audit(tables, violations)?;
        let topics = self.topics.iter();
        let due = topics.filter_map(|(id, topic)| Some((topic.due(self.pinned(id))?, id)));
        if due.collect::<BTreeSet<_>>() != self.due || !self.pending.is_empty() {
            violations.push("the due index of topics is out of date".to_owned());
        }
        let bytes = self.topics.iter().map(|(_, topic)| topic.bytes);
        if bytes.sum::<u64>() != self.bytes {
            violations.push(format!("the topics' sizes do not sum to {}", self.bytes));
        }
        for (id, topic) in self.topics.iter() {
            if let Some(violation) = topic.violation_of_rows(tables, id)? {
                violations.push(format!("topic {id}: {violation}"));
            }
        }
        Ok(())
    }

    /// Returns the first event that each subscription pins, that is, keeps from expiring.
    pub(crate) fn pins(&self) -> BTreeMap<(TopicId, SubscriptionId), u64> {
        let pins = self
            .pinned
            .iter()
            .flat_map(|(topic, pins)| pins.iter().map(|(id, first)| ((*topic, *id), *first)));
        pins.collect()
    }

    pub(crate) fn retains(&self, id: TopicId, sequence: u64) -> bool {
        let topic = self.topics.get(id);
        topic.is_some_and(|topic| (topic.first..=topic.last).contains(&sequence))
    }
}

impl Topic {
    /// Checks that the rows hold each retained event once, in order.
    fn violation_of_rows(
        &self,
        tables: &dyn Tables,
        id: TopicId,
    ) -> Result<Option<&'static str>, Fault> {
        let mut next = self.first;
        let mut bytes = 0;
        let mut previous_at = self.oldest;
        let mut violation = None;

        let from = keys::retained(id, self.first);
        let until = keys::retained(id, u64::MAX);
        each_row(tables, &from, &until, |key, value| {
            let row = EventRow::decode(value)?;
            let last = keys::sequence(key).ok_or_else(|| damaged("events of a topic"))?;
            if next + row.len() != last + 1 {
                violation = Some("its rows have a gap");
            }
            if row.at < previous_at {
                violation = Some("a row is older than the one before it");
            }
            violation = violation.or(row.violation());

            next = last + 1;
            bytes += row.bytes();
            previous_at = row.at;
            Ok(())
        })?;

        if next != self.last + 1 {
            violation = Some("its rows end too early or too late");
        }
        if bytes != self.bytes {
            violation = Some("its size is not the sum of its rows' sizes");
        }
        Ok(violation)
    }
}

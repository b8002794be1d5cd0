//! Cuts the logs of the move tests at unrelated points, and reconciles what is left.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use millrace_machine::{Discrepancy, Machine, Survivors, reconcile, references};
use millrace_model::{
    Batch, Command, Fault, Feature, GroupId, PayloadRef, Proposal, Query, QueryResponse, Tables,
    Timestamp,
};

use crate::move_groups::Groups;
use crate::world::Group;

struct Cut(BTreeMap<GroupId, Group>);

impl Survivors for Cut {
    fn machine(&mut self, group: GroupId) -> &mut Machine<dyn Tables> {
        &mut self.0.get_mut(&group).unwrap().machine
    }

    fn copy(
        &mut self,
        from: GroupId,
        to: GroupId,
        places: &[PayloadRef],
    ) -> Result<Vec<PayloadRef>, Fault> {
        let payloads = places
            .iter()
            .map(|it| self.0[&from].text(*it).into())
            .collect();
        let body = Batch::encode(
            Timestamp(0),
            [&Proposal {
                command: Command::Tick,
                payloads,
            }],
        );
        let (log, (batch, start)) = (&mut self.0.get_mut(&to).unwrap().log, Batch::decode(&body)?);
        let index = log.len() as u64 + 1;
        log.insert(index, body);
        Ok(batch.payloads(index, start).collect())
    }

    fn commit(&mut self, _: GroupId) -> Result<(), Fault> {
        Ok(())
    }
}

impl Cut {
    fn new(all: &Groups, length: impl Fn(&Group) -> usize) -> Self {
        let replay = |whole: &Group| {
            let mut group = Group::new(whole.id);
            for (index, body) in whole.log.iter().take(length(whole)) {
                group.machine.apply(*index, body).unwrap();
                group.log.insert(*index, body.clone());
            }
            (group.id, group)
        };
        Self(all.groups.values().chain([&all.meta]).map(replay).collect())
    }

    /// The events that any row refers to, once dead rows are swept, with the ids of their holders.
    fn events(&mut self, at: Timestamp, ignored: &[u8]) -> BTreeMap<String, BTreeSet<Vec<u8>>> {
        let mut found = BTreeMap::<_, BTreeSet<_>>::new();
        for group in self.0.values_mut() {
            while group.machine.next_due().is_some_and(|due| due <= at) {
                group.run(at, Command::Tick);
            }
            for (key, value) in group.machine.tables().rows() {
                if ignored.contains(&key[0]) {
                    continue;
                }
                references(key, value, &mut |it| {
                    let holders = found.entry(group.text(it)).or_default();
                    holders.insert(key[1..5].to_vec());
                })
                .unwrap();
            }
        }
        found
    }

    fn assert_consistent(&mut self) {
        let catalog = self.machine(GroupId::CATALOG).catalog();
        self.0.values_mut().for_each(Group::reopen);
        for Group { id, machine, .. } in self.0.values() {
            assert_eq!(machine.revision(), catalog.revision);
            assert!(
                machine.outboxes().count() + machine.departures().count() == 0
                    && machine.inboxes().all(|(_, last)| last == 0)
            );
            let queues: BTreeSet<_> = catalog
                .queues
                .values()
                .flat_map(|it| it.partitions())
                .filter(|it| it.group == *id && it.moving.is_none())
                .map(|it| it.id)
                .collect();
            assert_eq!(
                queues,
                machine.queues_receivable().iter().map(|it| it.0).collect()
            );
            for queue in queues {
                assert_eq!(
                    machine.query(&Query::Moving(queue)).unwrap(),
                    QueryResponse::Moving(0)
                );
            }
            let topics = catalog
                .topics
                .values()
                .filter(|it| it.topic.group == *id && it.topic.moving.is_none())
                .collect::<Vec<_>>()
                .into_iter();
            assert!(
                machine
                    .topics()
                    .all(|id| topics.clone().any(|it| it.topic.id == id))
            );
            let cursors: BTreeSet<_> = topics
                .flat_map(|it| it.asynchronous_subscriptions())
                .map(|it| it.id)
                .collect();
            assert_eq!(cursors, machine.cursors().map(|it| it.0).collect());
        }
    }
}

/// Reconciles the groups after cutting each log to a length. Returns them, and the findings.
pub(crate) fn of_cut(
    all: &Groups,
    length: impl Fn(&Group) -> usize,
) -> (BTreeMap<GroupId, Group>, Vec<Discrepancy>) {
    let mut cut = Cut::new(all, length);
    let found = reconcile(&mut cut, &all.groups.keys().copied().collect()).unwrap();
    cut.assert_consistent();
    (cut.0, found)
}

/// Asserts that the reconciled groups are consistent, and that any loss of an event is reported.
pub(crate) fn check_cuts(all: &Groups) {
    let ids = all.groups.keys().copied().collect();
    // Some tests publish to topics that are in no catalog, and format 1 moves no acked entries.
    let catalog = all.meta.machine.catalog();
    let mut ignored = Vec::from_iter(catalog.topics.is_empty().then_some(b'v'));
    ignored.extend((!catalog.has(Feature::CompleteMoves)).then_some(b'n'));
    let never_removed = Cut::new(all, |it| it.log.len()).events(all.at, &ignored);
    for round in 0..6 {
        let length = |it: &Group| {
            let random = BuildHasherDefault::<DefaultHasher>::default().hash_one((
                round,
                it.id.0,
                all.at.0,
                it.log.len(),
            )) as usize;
            it.log.len() - random % (it.log.len() * round / 5 + 1)
        };
        let mut cut = Cut::new(all, length);
        let found = reconcile(&mut cut, &ids).unwrap();
        cut.assert_consistent();
        let is_reported = found.iter().any(|it| {
            [
                "move_incomplete",
                "parked_missing",
                "queue_empty",
                "deliveries_missing",
            ]
            .contains(&it.code)
        });
        assert!(
            round > 0
                || found.iter().all(|it| ![
                    "move_incomplete",
                    "deliveries_ahead",
                    "configuration_missing",
                    "moves_missed",
                ]
                .contains(&it.code)),
            "{found:?}"
        );
        let at = cut.machine(GroupId::CATALOG).at();
        let saved = cut.events(at, &ignored);
        // A redriven event may be lost if only a stale copy of its new queue survives.
        let has_old_copy = found
            .iter()
            .any(|it| ["moves_missed", "relocated"].contains(&it.code));
        let mut survivors = Cut::new(all, length);
        let mut lost = survivors.events(at, &ignored);
        if ignored.contains(&b'n') {
            // An event that the newest copy has acked is not lost, although a later rewind has it.
            let acked = survivors.events(at, b"eopv");
            lost.retain(|event, _| !acked.contains_key(event));
        }
        lost.retain(|event, holders| {
            let is_owed = |last: &BTreeSet<_>| !(has_old_copy && last.is_disjoint(holders));
            !saved.contains_key(event) && never_removed.get(event).is_some_and(is_owed)
        });
        assert!(
            lost.is_empty() || is_reported,
            "round {round}: {lost:?} {found:?}"
        );
    }
}

//! What a large catalog costs. Not a check: it runs by hand and prints figures.
//!
//! `cargo test --workspace --test machine -- --ignored --nocapture large_catalog`

#![expect(
    clippy::disallowed_types,
    reason = "what is measured is the time that the machine takes"
)]

use std::time::{Duration, Instant};

use millrace_machine::{Machine, MemoryTables};
use millrace_model::command::{CatalogCommand, Expect};
use millrace_model::{Command, GroupId, Name, Proposal, QueueConfig, Timestamp};

use crate::world::Group;

/// Changes that are timed, one a batch.
const TIMED: usize = 20;

fn name(at: usize) -> Name {
    Name::new(&format!("orders-of-tenant-{at:07}")).unwrap()
}

fn put(at: usize) -> Proposal {
    Proposal::bare(Command::Catalog(CatalogCommand::PutQueue {
        group: GroupId::DATA,
        among: vec![],
        name: name(at),
        config: QueueConfig::default(),
        expect: Expect::Absent,
    }))
}

/// Lets a data group follow the catalog, as its leader does, and the catalog forget what it told.
fn follow(meta: &mut Group, data: &mut Group) {
    let news = meta.machine.news(data.machine.revision(), data.id).unwrap();
    let adopt = Proposal::bare(Command::Adopt(news));
    data.apply_unchecked(Timestamp(1), &[adopt]);
    let upto = data.machine.revision();
    assert_eq!(upto, meta.machine.revision());
    let forget = Command::Catalog(CatalogCommand::Forget { upto });
    meta.apply_unchecked(Timestamp(1), &[Proposal::bare(forget)]);
}

/// Bytes of memory that this process uses.
fn used() -> usize {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
    let pages: usize = statm.split(' ').nth(1).unwrap().parse().unwrap();
    pages * 4_096
}

/// Opens the machine of a group anew: how long that takes, and what it holds beside its rows.
fn reopen(group: Group) -> (Duration, usize) {
    let tables: MemoryTables = group.machine.tables().clone();
    let id = group.id;
    // Nothing is freed, or the new machine would take its place and seem to need no memory.
    std::mem::forget(group);
    let (before, began) = (used(), Instant::now());
    let machine = Machine::open(id, tables).unwrap();
    let taken = (began.elapsed(), used() - before);
    std::mem::forget(machine);
    taken
}

#[test]
#[ignore = "prints figures"]
fn figures_of_a_large_catalog() {
    for size in [1_000, 50_000, 1_000_000] {
        let (mut meta, mut data) = (Group::new(GroupId::CATALOG), Group::new(GroupId::DATA));
        for first in (0..size).step_by(1_000) {
            let batch: Vec<_> = (first..first + 1_000).map(put).collect();
            meta.apply_unchecked(Timestamp(1), &batch);
            follow(&mut meta, &mut data);
        }
        // A node shows its doors the catalog after each batch, so the next change finds it shared.
        let mut shown = meta.machine.catalog();
        let began = Instant::now();
        for at in size..size + TIMED {
            meta.apply_unchecked(Timestamp(1), &[put(at)]);
            shown = meta.machine.catalog();
        }
        let change = began.elapsed() / TIMED as u32;
        let queues = shown.queues.len();
        drop(shown);
        let (meta, data) = (reopen(meta), reopen(data));
        println!(
            "{queues:>9} queues: {change:?} a change; opened in {:?} and {:?}; \
             {} and {} bytes a queue (catalog and data group)",
            meta.0,
            data.0,
            meta.1 / queues,
            data.1 / queues
        );
    }
}

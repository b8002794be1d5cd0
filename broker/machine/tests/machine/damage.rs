//! A damaged row or batch causes a fault or an audit violation. The first byte of a key gives the
//! kind of row (`machine/src/storage/keys/kinds.rs`).

use bytes::Bytes;
use millrace_machine::{Machine, MemoryTables};
use millrace_model::{Batch, GroupId, Proposal, Tables, Timestamp};

use crate::words::{self, Line};
use crate::world::World;

/// Builds a world with many kinds of rows.
fn world() -> World {
    let mut world = World::new();
    let lines = [
        "put-topic orders",
        "put-queue dead",
        r#"put-queue inbox {"dead_letter": {"queue": "dead", "max_receives": 1}}"#,
        "put-plugin router 1 wasm-a",
        "put-part wasm-b 0 was",
        r#"put-subscription orders a {"to": {"queue": "dead"}}"#,
        r#"put-subscription orders a {"to": {"queue": "inbox"}}"#,
        r#"put-subscription orders b {"to": {"queue": "inbox"}, "run": "from_events"}"#,
    ];
    for line in lines {
        let proposal = words::catalog(&Line::parse(line)).unwrap();
        world.meta.apply(world.at, &[proposal]);
    }
    world.adopt();
    let revision = world.data.machine.revision();
    let lines = [
        "publish t1 one:q2,s1 two:q2,q1+500 key=1",
        "send q2 a b c",
        "receive q2 max=2",
        "nack q2 1#1/7",
        "send q1 x y",
        "purge q1",
        "send q1 z",
        "advance s2 step=1 upto=1 1:q2 state=1:total=1,1:seen=x!9000",
    ];
    for line in lines {
        let proposal = words::data(&Line::parse(line), revision).unwrap();
        world.data.apply(world.at, &[proposal]);
    }
    world
}

/// Whether opening or auditing the tables detects damage.
fn is_detected(group: GroupId, tables: MemoryTables) -> bool {
    match Machine::open(group, tables) {
        Err(_) => true,
        Ok(machine) => machine
            .audit()
            .map_or(true, |violations| !violations.is_empty()),
    }
}

#[test]
fn a_row_that_is_cut_short_is_found() {
    let world = world();
    for group in [&world.meta, &world.data] {
        let tables = group.machine.tables();
        assert!(!is_detected(group.id, tables.clone()));
        for (key, value) in tables.rows() {
            // Updates are read only on request. Component chunks are checked by their length.
            if value.is_empty() || key[0] == b'N' {
                continue;
            }
            let mut damaged = tables.clone();
            damaged.put(key, value[..value.len() - 1].to_vec());
            let swept = is_dead(&world, group.id, key);
            assert!(
                swept || is_detected(group.id, damaged),
                "{key:?} was cut short"
            );
        }
    }
}

#[test]
fn a_row_that_is_lost_is_found() {
    let world = world();
    for group in [&world.meta, &world.data] {
        let tables = group.machine.tables();
        for key in tables.rows().keys().filter(|key| !matches!(key[0], b'N')) {
            // Without one of these rows the state is smaller but valid, unless another row refers
            // to it.
            if matches!(key[0], b'T' | b'S' | b'P' | b'a' | b't' | b'X')
                || is_dead(&world, group.id, key)
            {
                continue;
            }
            let mut damaged = tables.clone();
            damaged.remove(key);
            let id = group.id;
            let found = std::panic::catch_unwind(|| is_detected(id, damaged));
            assert!(found.unwrap_or(true), "{key:?} was lost");
        }
    }
}

/// Whether a row waits to be swept, and so is not read. The first queue was purged when it had the
/// messages 1 to 4.
fn is_dead(world: &World, group: GroupId, key: &[u8]) -> bool {
    let purged = world.data.id == group && matches!(key[0], b'e' | b'd');
    purged && key[1..5] == [0, 0, 0, 1] && key[key.len() - 1] < 5
}

#[test]
fn a_body_that_is_damaged_is_a_fault() {
    let body = Batch::encode(Timestamp(1), []);
    let mut machine = Machine::open(GroupId::DATA, MemoryTables::default()).unwrap();
    assert!(machine.apply(1, &body[..body.len() - 1]).is_err());
    let line = "publish t1 one:";
    let mut proposal = words::data(&Line::parse(line), machine.revision()).unwrap();
    proposal.payloads = Vec::<Bytes>::new();
    let body = Batch::encode(Timestamp(1), [&proposal]);
    assert!(
        machine.apply(1, &body).is_err(),
        "a plan without its payloads"
    );
}

#[test]
fn a_change_of_the_catalog_in_a_data_group_is_a_fault() {
    let mut machine = Machine::open(GroupId::DATA, MemoryTables::default()).unwrap();
    let proposal: Proposal = words::catalog(&Line::parse("put-topic orders")).unwrap();
    let body = Batch::encode(Timestamp(1), [&proposal]);
    assert!(machine.apply(1, &body).is_err());
}

//! A real store keeps a tombstone for each removed row, and scans step over them. The work of the
//! machine must not grow with what it has removed before.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

use millrace_machine::Machine;
use millrace_model::messaging::state::StateSelection;
use millrace_model::tables::Row;
use millrace_model::{
    Batch, Command, Fault, GroupId, Outcome, PayloadRef, Proposal, Query, QueryResponse,
    SubscriptionId, Tables, Timestamp,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::words::{self, Line};

/// Tables that never compact, and count the tombstones that scans step over.
#[derive(Default)]
struct Uncompacted {
    rows: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    crossed: Cell<usize>,
}

impl Tables for Uncompacted {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        Ok(self.rows.get(key).cloned().flatten())
    }

    fn scan(&self, from: &[u8], until: &[u8], limit: usize) -> Result<Vec<Row>, Fault> {
        let range = (Included(from), Excluded(until.max(from)));
        let live = self
            .rows
            .range::<[u8], _>(range)
            .filter_map(|(key, value)| {
                self.crossed.update(|it| it + usize::from(value.is_none()));
                Some((key.clone(), value.clone()?))
            });
        Ok(live.take(limit).collect())
    }

    fn insert(&mut self, key: &[u8], value: Vec<u8>) {
        self.put(key, value);
    }

    fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.rows.insert(key.to_vec(), Some(value));
    }

    fn remove(&mut self, key: &[u8]) {
        self.rows.insert(key.to_vec(), None);
    }

    fn retain(&mut self, _: PayloadRef, _: u32) {}

    fn release(&mut self, _: PayloadRef, _: u32) {}
}

/// A catalog and a data group on such tables.
struct Node {
    catalog: Machine<Uncompacted>,
    data: Machine<Uncompacted>,
    index: u64,
    at: u64,
}

impl Node {
    fn new(lines: &[&str]) -> Self {
        let open = |group| Machine::open(group, Uncompacted::default()).unwrap();
        let mut node = Self {
            catalog: open(GroupId::CATALOG),
            data: open(GroupId::DATA),
            index: 0,
            at: 1_000,
        };
        for line in lines {
            node.run(line);
        }
        let updates = node.catalog.updates(node.data.revision(), GroupId::DATA);
        node.apply(Proposal::bare(Command::Adopt(updates.unwrap())));
        node
    }

    fn with_state() -> Self {
        let subscription = r#"put-subscription t s {"to": {"queue": "q"}, "run": "from_events"}"#;
        Self::new(&["put-topic t", "put-queue q", subscription])
    }

    /// Runs a line of a script.
    fn run(&mut self, line: &str) -> Outcome {
        let parsed = Line::parse(line);
        let proposal = words::catalog(&parsed);
        let proposal = proposal.or_else(|| words::data(&parsed, self.data.revision()));
        let outcome = self.apply(proposal.unwrap());
        assert!(
            !matches!(outcome, Outcome::Refused(_)),
            "{line}: {outcome:?}"
        );
        outcome
    }

    fn apply(&mut self, proposal: Proposal) -> Outcome {
        let machine = match proposal.command {
            Command::Catalog(_) => &mut self.catalog,
            _ => &mut self.data,
        };
        self.index += 1;
        let body = Batch::encode(Timestamp(self.at), &[proposal]);
        machine.apply(self.index, &body).unwrap().outcomes.remove(0)
    }

    fn write(&mut self, writes: impl Iterator<Item = String>) {
        self.run(&format!(
            "put-state s1 {}",
            Vec::from_iter(writes).join(" ")
        ));
    }

    fn keys(&self, prefix: &str, after: Option<String>, limit: u32) -> Vec<String> {
        let query = Query::State {
            subscription: SubscriptionId(1),
            step: None,
            of_next: false,
            wanted: StateSelection::Prefix {
                prefix: prefix.to_owned(),
                after,
                limit,
            },
        };
        let QueryResponse::State(entries) = self.data.query(&query).unwrap() else {
            panic!("no state");
        };
        entries.into_iter().map(|(key, _)| key).collect()
    }

    /// Asserts that scans have crossed at most twice as many tombstones as rows were `removed`.
    #[track_caller]
    fn assert_linear(&self, removed: usize) {
        let crossed = self.catalog.tables().crossed.get() + self.data.tables().crossed.get();
        assert!(crossed <= 2 * removed, "{crossed} for {removed} rows");
        assert_eq!(self.data.audit().unwrap(), [""; 0]);
    }
}

/// Spreads consecutive numbers over the range of keys.
fn scattered(number: u32) -> u32 {
    number.wrapping_mul(2_654_435_761)
}

#[test]
fn expiry_does_not_revisit_values_that_are_gone() {
    let mut node = Node::with_state();
    for event in 1..=1_000 {
        node.at += 100;
        node.run("publish t1 event:");
        let write = format!("state={event}:k{event}=x!{}", node.at + 1_000);
        node.run(&format!(
            "advance s1 step={event} upto={event} {event}: {write}"
        ));
    }
    node.assert_linear(1_000);
    assert_eq!(node.keys("", None, 100).len(), 10);
}

#[test]
fn sweeping_a_state_is_linear() {
    let mut node = Node::with_state();
    node.write((0..5_000).map(|key| format!("k{key}=x")));
    node.run("reset-state s1");
    while node.data.next_due().is_some() {
        node.run("tick");
    }
    node.assert_linear(5_000);
}

#[test]
fn a_buffer_that_is_scanned_and_emptied_stays_cheap() {
    let keys: [fn(u32) -> String; 2] = [|n| format!("b/{n:06}"), |n| format!("b/{}", scattered(n))];
    for key in keys {
        let mut node = Node::with_state();
        // Values that stay, around the keys that come and go.
        node.run("put-state s1 a=x b/-=x b/z=x c=x");
        // More keys than the machine keeps gaps for.
        for round in 0..500 {
            let numbers = round * 20..(round + 1) * 20;
            node.write(numbers.clone().map(|n| key(n) + "=x"));
            assert_eq!(node.keys("b/", None, 100).len(), 22);
            assert_eq!(node.keys("a", None, 100), ["a"]);
            node.write(numbers.map(key));
        }
        node.assert_linear(10_000);
    }
}

#[test]
fn scans_are_complete_after_more_removals_than_gaps_are_kept() {
    let mut node = Node::with_state();
    let key = |number: u32| format!("k{number:05}");
    assert_eq!(node.keys("k", None, 1), [""; 0]);
    node.write((0..20_000).map(|n| key(n) + "=x"));
    node.write((0..20_000).filter(|n| n % 40 > 0).map(key));
    let left = Vec::from_iter((0..20_000).step_by(40).map(key));
    for _ in 0..2 {
        assert_eq!(node.keys("k", None, 1_000), left);
    }
}

proptest! {
    #[test]
    fn gaps_hide_no_value(steps in vec((0..3_u8, "[ab]{1,4}", "[ab]{0,2}", 1..6_u32), 1..80)) {
        let (mut node, mut model) = (Node::with_state(), BTreeSet::new());
        for (verb, key, prefix, limit) in steps {
            if verb == 0 {
                node.run(&format!("put-state s1 {key}=x"));
                model.insert(key.clone());
            } else if verb == 1 {
                node.run(&format!("put-state s1 {key}"));
                model.remove(&key);
            }
            let after = (verb == 2).then_some(key);
            let keys = model.iter().filter(|it| it.starts_with(&prefix));
            let keys = keys.filter(|it| Some(*it) > after.as_ref()).take(limit as usize);
            let expected = Vec::from_iter(keys.cloned());
            prop_assert_eq!(node.keys(&prefix, after, limit), expected);
        }
    }
}

#[test]
fn deleting_updates_does_not_revisit_earlier_ones() {
    let mut node = Node::new(&[]);
    for revision in 1..=300 {
        node.run(&format!("put-queue q{revision}"));
        node.run(&format!("forget {revision}"));
    }
    node.assert_linear(300);
}

#[test]
fn a_lane_that_closes_out_of_turn_does_not_slow_later_receives() {
    let mut node = Node::new(&[r#"put-queue q {"kind": "priority"}"#]);
    // The urgent lane has the second turn, but is served first.
    node.run("send q1 low%31 urgent%0");
    node.run("receive q1 max=2 nonce=1");
    for _ in 0..300 {
        node.run("send q1 usual%20");
        // This nonce goes by turns.
        let received = node.run("receive q1 max=1 nonce=16");
        assert!(matches!(received, Outcome::Received(leases) if leases.len() == 1));
    }
    node.assert_linear(300);
}

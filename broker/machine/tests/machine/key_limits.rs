//! The limit for each key where the reference model does not reach: in moves, and with more keys
//! than one step of a review covers.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_machine::Receivable;
use millrace_model::log::command::{
    CatalogCommand, EventOptions, Expect, Receive, Send, Settle, SettleVerb,
};
use millrace_model::{
    Command, EntryMetadata, FormatVersion, GroupId, Lane, Name, Outcome, Proposal, QueueConfig,
    QueueId, QueueKind, Receipt,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::move_groups::Groups;
use crate::steps::{Limits, limits};
use crate::world::Group;

const QUEUE: QueueId = QueueId(1);

/// A fair queue whose leases do not end by themselves.
struct Run {
    all: Groups,
    limits: Limits,
    /// The key of each entry that has not been acked.
    keys: BTreeMap<u64, u64>,
    held: Vec<Receipt>,
}

fn name() -> Name {
    Name::new("jobs").unwrap()
}

fn per_key(max: Option<u32>) -> Limits {
    Limits {
        max_leased_per_key: max,
        ..Limits::default()
    }
}

impl Run {
    fn new(limits: Limits) -> Self {
        let mut all = Groups::new(2);
        all.change(CatalogCommand::StartAtVersion {
            to: FormatVersion::MAX,
        });
        let mut run = Self {
            all,
            limits,
            keys: BTreeMap::new(),
            held: Vec::new(),
        };
        run.limit(limits);
        run
    }

    fn limit(&mut self, limits: Limits) {
        let mut config = QueueConfig {
            kind: QueueKind::Fair,
            ..QueueConfig::default()
        };
        limits.set(&mut config);
        self.limits = limits;
        self.all.change(CatalogCommand::PutQueue {
            name: name(),
            config,
            group: GroupId(1),
            among: vec![],
            expect: Expect::Any,
        });
        self.adopt();
    }

    fn adopt(&mut self) {
        (1..=2).for_each(|group| self.all.adopt(group));
    }

    fn home(&mut self) -> &mut Group {
        let group = self.all.catalog().queues[&name()].group;
        self.all.groups.get_mut(&group).unwrap()
    }

    fn run(&mut self, proposal: Proposal) -> Outcome {
        let at = self.all.at;
        self.home().apply(at, &[proposal]).outcomes.remove(0)
    }

    fn send(&mut self, keys: &[u64]) {
        let marks = |key: &u64| EntryMetadata {
            lane: Some(Lane(*key)),
            ..EntryMetadata::default()
        };
        let command = Command::Send(Send {
            queue: QUEUE,
            deduplication: None,
            events: vec![EventOptions::default(); keys.len()],
            marks: keys.iter().map(marks).collect(),
            partitions: None,
        });
        let payloads = vec![Bytes::from_static(b"x"); keys.len()];
        if let Outcome::Accepted(results) = self.run(Proposal { command, payloads }) {
            let sequences = results.into_iter().map(|it| it.unwrap().sequence);
            self.keys.extend(sequences.zip(keys.iter().copied()));
        }
    }

    /// Checks that the new leases pass no limit, and returns their number.
    fn receive(&mut self, max: u32) -> usize {
        let receive = Receive {
            queue: QUEUE,
            max,
            visibility_ms: None,
            nonce: 1,
            max_per_key: None,
        };
        let Outcome::Received(leases) = self.run(Proposal::bare(receive.into())) else {
            return 0;
        };
        for lease in &leases {
            self.held.push(lease.receipt);
            let key = |receipt: &Receipt| self.keys[&receipt.sequence];
            let own = self.held.iter().filter(|it| key(it) == key(&lease.receipt));
            assert!(own.count() as u32 <= self.limits.max_leased_per_key.unwrap_or(u32::MAX));
            assert!(self.held.len() as u32 <= self.limits.max_leased.unwrap_or(u32::MAX));
            assert!(!self.limits.paused);
        }
        leases.len()
    }

    fn settle(&mut self, which: usize, verb: SettleVerb) {
        let Some(index) = which.checked_rem(self.held.len()) else {
            return;
        };
        let settle = Settle::all(QUEUE, [self.held[index]], verb);
        if matches!(self.run(Proposal::bare(settle.into())), Outcome::Settled(it) if it.done == 1) {
            let receipt = self.held.remove(index);
            if verb == SettleVerb::Ack {
                self.keys.remove(&receipt.sequence);
            }
        }
    }

    fn receivable(&mut self) -> Receivable {
        self.home().machine.receivable(QUEUE).unwrap()
    }

    /// Whether a key below its limit has an entry that is not leased.
    fn has_work(&self) -> bool {
        let max = self.limits.max_leased_per_key.unwrap_or(u32::MAX) as usize;
        let is_open = !self.limits.paused
            && (self.held.len() as u32) < self.limits.max_leased.unwrap_or(u32::MAX);
        is_open
            && self.keys.values().any(|key| {
                let leased = self
                    .held
                    .iter()
                    .filter(|it| self.keys[&it.sequence] == *key);
                leased.count() < self.keys.values().filter(|it| *it == key).count().min(max)
            })
    }
}

#[test]
fn a_changed_limit_reaches_many_keys_in_bounded_steps_and_through_a_restart() {
    const KEYS: u64 = 1_000;
    let mut run = Run::new(per_key(Some(1)));
    (0..4).for_each(|_| run.send(&Vec::from_iter(0..KEYS)));
    assert_eq!((run.receive(1_000), run.receive(1_000)), (1_000, 0));
    assert_eq!(run.receivable(), Receivable::Keys(0));

    run.limit(per_key(Some(2)));
    assert!((1..KEYS).contains(&run.receivable().count()));
    // These keys have not been reviewed yet.
    run.settle(999, SettleVerb::Ack);
    run.settle(998, SettleVerb::Return);
    run.send(&[997]);
    run.home().reopen();
    run.all.tick();
    assert_eq!(run.receivable(), Receivable::Keys(KEYS));

    run.limit(per_key(Some(1)));
    run.send(&[996]);
    run.home().reopen();
    assert_eq!(
        run.receive(1_000) + run.receive(1_000) + run.receive(1_000),
        2
    );
    run.all.tick();
    assert_eq!(run.receivable(), Receivable::Keys(0));

    run.limit(per_key(None));
    run.all.tick();
    assert_eq!(run.receivable(), Receivable::Entries(3_001));
}

#[derive(Clone, Debug)]
enum Step {
    Send(Vec<u64>),
    Receive(u32),
    Settle(usize, SettleVerb),
    Limit(Limits),
    Move(u32),
    HandOver(usize),
    Reopen,
}

fn step() -> impl Strategy<Value = Step> {
    let nack = SettleVerb::Nack { delay_ms: Some(0) };
    let verb = prop_oneof![Just(SettleVerb::Ack), Just(SettleVerb::Return), Just(nack)];
    prop_oneof![
        5 => vec(0..3_u64, 1..6).prop_map(Step::Send),
        6 => (1..6_u32).prop_map(Step::Receive),
        5 => (0..20_usize, verb).prop_map(|(which, verb)| Step::Settle(which, verb)),
        1 => limits().prop_map(Step::Limit),
        2 => (1..=2_u32).prop_map(Step::Move),
        10 => (1..4_usize).prop_map(Step::HandOver),
        1 => Just(Step::Reopen),
    ]
}

proptest! {
    #[test]
    fn limits_hold_through_moves_and_no_free_key_waits(steps in vec(step(), 1..120)) {
        let mut run = Run::new(per_key(Some(2)));
        for step in steps {
            match step {
                Step::Send(keys) => run.send(&keys),
                Step::Receive(max) => drop(run.receive(max)),
                Step::Settle(which, verb) => run.settle(which, verb),
                Step::Limit(limits) => run.limit(limits),
                Step::Move(to) => {
                    run.all.change(CatalogCommand::MoveQueue { name: name(), to: GroupId(to) });
                }
                Step::HandOver(max) => run.all.hand_over(QUEUE, max, false),
                Step::Reopen => run.home().reopen(),
            }
            let revision = run.all.catalog().revision;
            if run.all.groups.values().any(|it| it.machine.revision() < revision) {
                run.adopt();
                // A queue returns to a group only after its old rows have been swept.
                run.all.tick();
            }
            if run.all.catalog().queues[&name()].moving.is_none() {
                prop_assert_eq!(run.receivable().count() > 0, run.has_work());
            }
        }
    }
}

#[test]
fn a_crowded_queue_serves_each_key_in_longer_turns() {
    for (keys, turn) in [(1_000, 1), (1_001, 4)] {
        let mut run = Run::new(Limits::default());
        let round = Vec::from_iter(1..=keys);
        for _ in 0..5 {
            round.chunks(1_000).for_each(|keys| run.send(keys));
        }
        let mut served = Vec::new();
        while served.len() < keys as usize * turn {
            run.held.clear();
            assert_eq!(run.receive(500), 500);
            served.extend(run.held.iter().map(|it| run.keys[&it.sequence]));
        }
        served.truncate(keys as usize * turn);
        let in_turn = round.iter().flat_map(|key| vec![*key; turn]);
        assert_eq!(served, Vec::from_iter(in_turn));
    }
}

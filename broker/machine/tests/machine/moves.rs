//! Queues move at random moments, with movers that stall and catalog updates that arrive late.
//! Clients must see the same as in a reference model without moves.

mod compare;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::log::command::{
    Adopt, CatalogCommand, CatalogUpdate, Deduplication, EventOptions, Expect, Purge, Receive,
    Redrive, RedriveStep, Rewind, Send, Settle, SettleVerb,
};
use millrace_model::log::query::{EntryState, States};
use millrace_model::{
    Command, DeduplicationKey, Feature, FormatVersion, GroupId, KeyScope, Name, Outcome,
    PayloadRef, Proposal, Query, QueryResponse, QueueConfig, QueueId, QueueKind, Receipt, Refusal,
    Revision, Timestamp,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::move_groups::Groups;
use crate::move_steps::{GROUPS, Op, QUEUES, command};
use crate::naive::Naive;

/// How long acked entries can be rewound.
const REWIND_MS: u64 = 5_000;

struct Run {
    all: Groups,
    naive: Naive,
    format: FormatVersion,
    /// The group that served each queue last.
    homes: BTreeMap<QueueId, GroupId>,
    revision: u64,
    sent: u64,
    nonce: u64,
    receipts: Vec<Receipt>,
    /// The entries of the standard queue that have been delayed.
    delayed: BTreeSet<u64>,
}

fn name(queue: u32) -> Name {
    Name::new(&format!("queue{queue}")).unwrap()
}

/// Maps an event's text to a payload reference that is the same in every group.
fn payload_of(text: &str) -> PayloadRef {
    PayloadRef {
        index: text.parse().unwrap(),
        offset: 0,
        len: text.len() as u32,
    }
}

impl Run {
    fn new(format: FormatVersion) -> Self {
        let mut run = Self {
            all: Groups::new(GROUPS),
            naive: Naive::default(),
            format,
            homes: BTreeMap::new(),
            revision: 0,
            sent: 0,
            nonce: 0,
            receipts: vec![],
            delayed: BTreeSet::new(),
        };
        if format > FormatVersion::MIN {
            run.all
                .change(CatalogCommand::StartAtVersion { to: format });
            run.adopt_in_model(CatalogUpdate::Format { version: format });
        }
        for queue in 1..=QUEUES {
            run.configure(queue, None);
        }
        (1..=GROUPS).for_each(|group| run.all.adopt(group));
        run.all.before = run.all.meta.machine.catalog();
        run
    }

    fn step(&mut self, step: Op) {
        match step {
            Op::Wait(ms) => self.all.at = self.all.at.plus_ms(ms),
            Op::Send(queue, count, delay_ms, key) => self.send(queue, count, delay_ms, key),
            Op::Receive(queue, max, ms) => self.receive(queue, max, ms),
            Op::Settle(queue, which, verb) => self.settle(queue, which, verb),
            Op::Purge(queue) => {
                let command = Command::Purge(Purge {
                    queue: QueueId(queue),
                    sequence: None,
                });
                if let Some(outcome) = self.run(queue, Proposal::bare(command.clone())) {
                    assert_eq!(outcome, self.naive.run(self.all.at, &command, &[]));
                }
            }
            Op::Redrive(queue, max) => self.redrive(queue, max),
            Op::Rewind(queue, ago) => self.rewind(queue, ago),
            Op::Configure(queue, max) => self.configure(queue, max),
            Op::Move(queue, to) => self.begin(queue, to),
            Op::Adopt(group) => self.all.adopt(group),
            Op::HandOver(queue, max, again) => self.all.hand_over(QueueId(queue), max, again),
            Op::Forget(queue) => {
                self.all.taken.retain(|(id, _), _| *id != QueueId(queue));
            }
            Op::Reopen(group) => self.all.groups.get_mut(&GroupId(group)).unwrap().reopen(),
            Op::Lag(lags) => self.all.lags = lags,
        }
        self.tick();
        let entries = &self.naive.peek()[&QueueId(1)];
        let delayed = entries.iter().filter(|it| it.state == EntryState::Delayed);
        self.delayed.extend(delayed.map(|it| it.sequence));
    }

    /// Returns the delayed entries that are still in transit. Others overtake them, even if they
    /// are due.
    fn delayed_in_transit(&self, queue: u32) -> Vec<u64> {
        if queue == QUEUES || !self.format.has(Feature::TwoPassMoves) {
            return vec![];
        }
        let group = &self.all.groups[&self.all.catalog().queues[&name(queue)].group];
        let query = Query::Peek {
            queue: QueueId(queue),
            states: States::ALL,
            after: None,
            limit: 1_000,
        };
        let Ok(QueryResponse::Peeked(here)) = group.machine.query(&query) else {
            return vec![];
        };
        let here = BTreeSet::from_iter(here.iter().map(|it| it.sequence));
        self.delayed.difference(&here).copied().collect()
    }

    /// Ticks all groups and the model until nothing is due.
    fn tick(&mut self) {
        self.all.tick();
        self.naive.run(self.all.at, &Command::Tick, &[]);
        if !self.format.has(Feature::CompleteMoves) {
            self.forget_acked();
        }
    }

    /// At format 1, a move drops the acked entries.
    fn forget_acked(&mut self) {
        for queue in (1..=QUEUES).map(QueueId) {
            let mut groups = self.all.groups.values();
            let home = groups.find(|it| it.machine.receivable(queue).is_some());
            let Some(home) = home.map(|it| it.id) else {
                continue;
            };
            if self.homes.insert(queue, home) != Some(home) {
                self.naive.forget_acked(queue);
            }
        }
    }

    fn configure(&mut self, queue: u32, max_entries: Option<u64>) {
        let config = QueueConfig {
            visibility_seconds: 5,
            retention_seconds: None,
            rewind_seconds: REWIND_MS / 1_000,
            max_entries,
            // One queue is a FIFO queue, with all entries in one lane.
            kind: if queue == QUEUES {
                QueueKind::Fifo
            } else {
                QueueKind::Standard
            },
            ..QueueConfig::default()
        };
        self.all.change(CatalogCommand::PutQueue {
            name: name(queue),
            config: config.clone(),
            group: GroupId(queue),
            among: vec![],
            expect: Expect::Any,
        });
        self.adopt_in_model(CatalogUpdate::Queue {
            id: QueueId(queue),
            name: name(queue),
            config,
            dead_letter: None,
            partition: None,
        });
        // Otherwise a group could enforce a different limit than the model.
        (1..=GROUPS).for_each(|group| self.all.adopt(group));
    }

    fn adopt_in_model(&mut self, change: CatalogUpdate) {
        let after = Revision(self.revision);
        self.revision += 1;
        let adopt = Adopt {
            revision: Revision(self.revision),
            after,
            changes: vec![change],
        };
        self.naive.run(self.all.at, &Command::Adopt(adopt), &[]);
    }

    fn begin(&mut self, queue: u32, to: u32) {
        let before = self.all.meta.machine.catalog().queues[&name(queue)].clone();
        let to = GroupId(to);
        let name = name(queue);
        let moved = self.all.change(CatalogCommand::MoveQueue { name, to });
        let stays = before
            .moving
            .is_some_and(|it| !it.handover_started && it.from == to);
        if before.target() == to || stays {
            assert!(matches!(moved, Outcome::Queue { .. }), "{moved:?}");
        } else if before.moving.is_some() {
            let refused = matches!(moved, Outcome::Refused(Refusal::MoveInProgress(_)));
            assert!(refused, "{moved:?}");
        }
    }

    /// Runs a command in the queue's group according to the catalog. Returns `None` if the queue is
    /// not served there.
    fn run(&mut self, queue: u32, proposal: Proposal) -> Option<Outcome> {
        let group = self.all.catalog().queues[&name(queue)].group;
        let group = self.all.groups.get_mut(&group).unwrap();
        let outcome = group.apply(self.all.at, &[proposal]).outcomes.remove(0);
        let is_elsewhere = matches!(
            outcome,
            Outcome::Refused(Refusal::QueueMoving(_) | Refusal::QueueNotFound(_))
        );
        (!is_elsewhere).then_some(outcome)
    }

    fn send(&mut self, queue: u32, count: u64, delay_ms: Option<u64>, key: Option<u8>) {
        let texts: Vec<_> = (1..=count).map(|it| (self.sent + it).to_string()).collect();
        self.sent += count;
        let key = key.map(|key| DeduplicationKey {
            key: [key; 16],
            request: u64::from(key),
        });
        let send = Send {
            partitions: None,
            queue: QueueId(queue),
            deduplication: key.map(|key| Deduplication {
                key,
                window_ms: 3_000,
                declined: vec![],
            }),
            events: vec![
                EventOptions {
                    delay_ms,
                    ..EventOptions::default()
                };
                texts.len()
            ],
            marks: vec![],
        };
        let command = Command::Send(send);
        let outcome = match key.and_then(|key| self.remembered(queue, key)) {
            Some(QueryResponse::IdempotentResult(Some(results))) => Outcome::Accepted(results),
            Some(QueryResponse::Refused(_)) => return,
            _ => {
                let payloads = texts.iter().cloned().map(Bytes::from).collect();
                let command = command.clone();
                let Some(outcome) = self.run(queue, Proposal { command, payloads }) else {
                    return;
                };
                outcome
            }
        };
        let places: Vec<_> = texts.iter().map(|text| payload_of(text)).collect();
        assert_eq!(outcome, self.naive.run(self.all.at, &command, &places));
    }

    /// Looks up an idempotency key in the source group, if the queue is moving.
    fn remembered(&self, queue: u32, key: DeduplicationKey) -> Option<QueryResponse> {
        let catalog = self.all.catalog();
        let moving = catalog.queues[&name(queue)].moving?;
        let moving = Some(moving).filter(|moving| moving.handover_started)?;
        let query = Query::IdempotentResult {
            scope: KeyScope::Queue(QueueId(queue)),
            key,
            has_left: true,
        };
        Some(self.all.groups[&moving.from].machine.query(&query).unwrap())
    }

    fn receive(&mut self, queue: u32, max: u32, visibility_ms: u64) {
        self.nonce += 1;
        let asked = Receive {
            queue: QueueId(queue),
            max,
            visibility_ms: Some(visibility_ms),
            nonce: self.nonce,
            max_per_key: None,
        };

        let mut absent = self.delayed_in_transit(queue);
        let Some(outcome) = self.run(queue, Proposal::bare(Command::Receive(asked))) else {
            return;
        };
        let Outcome::Received(leases) = outcome else {
            panic!("{outcome:?}");
        };
        // An incoming queue may return fewer entries, but in the same order.
        let expected_max = if self.is_complete(queue) {
            max
        } else {
            leases.len() as u32
        };
        // A failing entry does not wait for later ones that are in transit.
        if !self.is_complete(queue) && queue != QUEUES {
            let highest = leases.iter().map(|it| it.receipt.sequence).max();
            absent.extend(self.naive.behind(QueueId(queue), highest));
        }

        let asked = Receive {
            max: expected_max,
            ..asked
        };
        let expected = self.naive.run_without(
            self.all.at,
            &Command::Receive(asked),
            QueueId(queue),
            &absent,
        );
        let group = &self.all.groups[&self.all.catalog().queues[&name(queue)].group];
        self.receipts
            .extend(leases.iter().map(|lease| lease.receipt));
        let known = leases.into_iter().map(|mut lease| {
            lease.payload = payload_of(&group.text(lease.payload));
            lease
        });
        assert_eq!(Outcome::Received(known.collect()), expected);
    }

    fn redrive(&mut self, queue: u32, max: u32) {
        let other = QUEUES + 1 - queue;
        let catalog = self.all.catalog();
        let group = |queue| catalog.queues[&name(queue)].group;
        if group(queue) != group(other) {
            return;
        }
        let mut redrive = Redrive {
            queue: QueueId(queue),
            to: Some(QueueId(other)),
            group: None,
            revision: Revision(self.revision),
            max,
        };
        let absent = self.delayed_in_transit(queue);
        let has_cursor = self.format.has(Feature::RedriveCursor);
        let command = |redrive: Redrive| {
            let cursor = None;
            if has_cursor {
                Command::RedriveStep(RedriveStep { redrive, cursor })
            } else {
                Command::Redrive(redrive)
            }
        };
        let count = |outcome| match outcome {
            Outcome::Redriven(moved) => moved,
            Outcome::RedriveProgress(progress) => progress.moved,
            other => panic!("{other:?}"),
        };
        let Some(moved) = self.run(queue, Proposal::bare(command(redrive))).map(count) else {
            return;
        };
        // As with a receive, an incoming queue may move fewer entries.
        if !self.is_complete(queue) {
            redrive.max = moved as u32;
        }
        let expected =
            self.naive
                .run_without(self.all.at, &command(redrive), QueueId(queue), &absent);
        assert_eq!(moved, count(expected));
        if has_cursor {
            let end = self.all.first_pass.get(&QueueId(queue)).copied();
            self.naive.skip_absent(QueueId(queue), &absent, end);
        }
    }

    fn rewind(&mut self, queue: u32, mut ago: u64) {
        // Acked entries that are too old are not dropped while they move, and may stay longer.
        if self.format.has(Feature::CompleteMoves) {
            ago = ago.min(REWIND_MS - 1);
        }
        let command = Command::Rewind(Rewind {
            queue: QueueId(queue),
            since: Timestamp(self.all.at.0 - ago),
            from: 0,
            until: None,
            before: None,
        });
        if let Some(outcome) = self.run(queue, Proposal::bare(command.clone())) {
            assert_eq!(outcome, self.naive.run(self.all.at, &command, &[]));
        }
    }

    /// Whether none of a queue's entries is in transit.
    fn is_complete(&self, queue: u32) -> bool {
        let group = &self.all.groups[&self.all.catalog().queues[&name(queue)].group];
        let left = group.machine.query(&Query::Moving(QueueId(queue))).unwrap();
        left == QueryResponse::Moving(0)
    }

    /// A stream would exceed its limit if it took a message in transit for a settled one.
    fn assert_leased(&self, queue: u32, receipt: Receipt) {
        let group = &self.all.groups[&self.all.catalog().queues[&name(queue)].group];
        let query = Query::Leased {
            queue: QueueId(queue),
            receipts: vec![receipt],
        };
        let leased = group.machine.query(&query).unwrap();
        assert_eq!(leased, QueryResponse::Leased(vec![receipt]));
    }

    /// Settles one receipt, unless its entry is in transit.
    fn settle(&mut self, queue: u32, which: usize, verb: SettleVerb) {
        let own = self.receipts.iter().rev();
        let mut own = own.filter(|receipt| receipt.queue == QueueId(queue));
        let Some(&receipt) = own.nth(which) else {
            return;
        };
        let command = Command::Settle(Settle::all(QueueId(queue), [receipt], verb));
        let Some(outcome) = self.run(queue, Proposal::bare(command.clone())) else {
            return;
        };
        if let Outcome::Settled(settled) = &outcome
            && matches!(&settled.failed[..], [(_, Refusal::QueueMoving(_))])
        {
            self.assert_leased(queue, receipt);
            return;
        }
        assert_eq!(outcome, self.naive.run(self.all.at, &command, &[]));
    }
}

fn compare(format: FormatVersion, steps: Vec<Op>) {
    let mut run = Run::new(format);
    for step in steps {
        run.step(step);
        run.compare();
    }
    run.finish_moves();
    crate::salvage::check_cuts(&run.all);
}

#[test]
fn a_redrive_during_a_single_pass_move_does_not_skip_entries_in_transit() {
    let hand_over = |queue| Op::HandOver(queue, 1, false);
    let steps = vec![
        Op::Send(1, 1, Some(279), None),
        Op::Move(2, 3),
        Op::Configure(1, None),
        Op::Send(1, 1, None, None),
        Op::Move(1, 3),
        // The delay expires before the handover starts, so all entries are copied in one pass.
        Op::Wait(1_245),
        hand_over(2),
        Op::Adopt(3),
        hand_over(1),
        Op::Wait(755),
        Op::Configure(1, None),
        hand_over(2),
        hand_over(1),
        Op::Redrive(1, 1),
    ];
    compare(FormatVersion(5), steps);
}

proptest! {
    #[test]
    fn a_queue_that_moves_is_the_same_queue(
        format in FormatVersion::MIN.0..=FormatVersion::MAX.0,
        steps in vec(command(), 1..150),
    ) {
        compare(FormatVersion(format), steps);
    }
}

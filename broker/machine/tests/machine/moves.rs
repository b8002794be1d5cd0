//! Queues that move at random moments, handed over by carriers that stop anywhere, told by catalogs
//! that arrive in any order: clients see what a model shows that knows nothing of moves.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_machine::MemoryTables;
use millrace_model::log::command::{
    Adopt, CatalogCommand, Change, Deduplication, EventOptions, Expect, Purge, Receive, Redrive,
    RedriveStep, Rewind, Send, Settle, SettleVerb,
};
use millrace_model::log::query::{EntryState, Peeked, States};
use millrace_model::{
    Answer, Command, DeduplicationKey, Feature, FormatVersion, GroupId, KeyScope, Name, Outcome,
    PayloadRef, Proposal, Query, QueueConfig, QueueId, QueueKind, Receipt, Refusal, Revision,
    Timestamp,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::move_groups::Groups;
use crate::move_steps::{Do, GROUPS, QUEUES, command};
use crate::naive::Naive;

/// How long acked entries can come back.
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

/// What both sides know of a stored event.
fn place(text: &str) -> PayloadRef {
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
            run.tell_model(Change::Format { version: format });
        }
        for queue in 1..=QUEUES {
            run.configure(queue, None);
        }
        (1..=GROUPS).for_each(|group| run.all.adopt(group));
        run.all.before = run.all.meta.machine.catalog();
        run
    }

    fn step(&mut self, step: Do) {
        match step {
            Do::Wait(ms) => self.all.at = self.all.at.plus_ms(ms),
            Do::Send(queue, count, delay_ms, key) => self.send(queue, count, delay_ms, key),
            Do::Receive(queue, max, ms) => self.receive(queue, max, ms),
            Do::Settle(queue, which, verb) => self.settle(queue, which, verb),
            Do::Purge(queue) => {
                let command = Command::Purge(Purge {
                    queue: QueueId(queue),
                    sequence: None,
                });
                if let Some(outcome) = self.run(queue, Proposal::bare(command.clone())) {
                    assert_eq!(outcome, self.naive.run(self.all.at, &command, &[]));
                }
            }
            Do::Redrive(queue, max) => self.redrive(queue, max),
            Do::Rewind(queue, ago) => self.rewind(queue, ago),
            Do::Configure(queue, most) => self.configure(queue, most),
            Do::Move(queue, to) => self.begin(queue, to),
            Do::Adopt(group) => self.all.adopt(group),
            Do::HandOver(queue, most, again) => self.all.hand_over(QueueId(queue), most, again),
            Do::Forget(queue) => {
                self.all.taken.retain(|(id, _), _| *id != QueueId(queue));
            }
            Do::Reopen(group) => self.all.groups.get_mut(&GroupId(group)).unwrap().reopen(),
            Do::Lag(lags) => self.all.lags = lags,
        }
        self.tick();
        let entries = &self.naive.peek()[&QueueId(1)];
        let delayed = entries.iter().filter(|it| it.state == EntryState::Delayed);
        self.delayed.extend(delayed.map(|it| it.sequence));
    }

    /// The delayed entries that a move has yet to bring. Others pass them, even if they are due.
    fn left_for_last(&self, queue: u32) -> Vec<u64> {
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
        let Ok(Answer::Peeked(here)) = group.machine.query(&query) else {
            return vec![];
        };
        let here = BTreeSet::from_iter(here.iter().map(|it| it.sequence));
        self.delayed.difference(&here).copied().collect()
    }

    /// Everything that is due, everywhere.
    fn tick(&mut self) {
        self.all.tick();
        self.naive.run(self.all.at, &Command::Tick, &[]);
        if !self.format.has(Feature::CompleteMoves) {
            self.forget_acked();
        }
    }

    /// At format 1, a queue that begins in another group has left its acked entries behind.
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
        self.tell_model(Change::Queue {
            id: QueueId(queue),
            name: name(queue),
            config,
            dead_letter: None,
            partition: None,
        });
        // Others would have a limit that the model does not.
        (1..=GROUPS).for_each(|group| self.all.adopt(group));
    }

    fn tell_model(&mut self, change: Change) {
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
        let stays = before.moving.is_some_and(|it| !it.leaves && it.from == to);
        if before.target() == to || stays {
            assert!(matches!(moved, Outcome::Queue { .. }), "{moved:?}");
        } else if before.moving.is_some() {
            let refused = matches!(moved, Outcome::Refused(Refusal::MoveInProgress(_)));
            assert!(refused, "{moved:?}");
        }
    }

    /// Runs a command where the catalog says that the queue is; `None` when it is not served there.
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
            Some(Answer::Remembered(Some(results))) => Outcome::Accepted(results),
            Some(Answer::Refused(_)) => return,
            _ => {
                let payloads = texts.iter().cloned().map(Bytes::from).collect();
                let command = command.clone();
                let Some(outcome) = self.run(queue, Proposal { command, payloads }) else {
                    return;
                };
                outcome
            }
        };
        let places: Vec<_> = texts.iter().map(|text| place(text)).collect();
        assert_eq!(outcome, self.naive.run(self.all.at, &command, &places));
    }

    /// What the group that the queue leaves remembers, if the queue moves.
    fn remembered(&self, queue: u32, key: DeduplicationKey) -> Option<Answer> {
        let catalog = self.all.catalog();
        let moving = catalog.queues[&name(queue)].moving?;
        let moving = Some(moving).filter(|moving| moving.leaves)?;
        let query = Query::Remembered {
            scope: KeyScope::Queue(QueueId(queue)),
            key,
            has_left: true,
        };
        Some(self.all.groups[&moving.from].machine.query(&query).unwrap())
    }

    fn receive(&mut self, queue: u32, max: u32, visibility_ms: u64) {
        self.nonce += 1;
        let receive = |max| Receive {
            queue: QueueId(queue),
            max,
            visibility_ms: Some(visibility_ms),
            nonce: self.nonce,
            max_per_key: None,
        };
        let (asked, nonce) = (receive(max), self.nonce);
        let mut absent = self.left_for_last(queue);
        let Some(outcome) = self.run(queue, Proposal::bare(Command::Receive(asked))) else {
            return;
        };
        let Outcome::Received(leases) = outcome else {
            panic!("{outcome:?}");
        };
        // Of a queue that is not whole yet it may be fewer, but in the same order.
        let most = if self.is_whole(queue) {
            max
        } else {
            leases.len() as u32
        };
        // A failing entry does not wait for later ones that have not come.
        if !self.is_whole(queue) && queue != QUEUES {
            let highest = leases.iter().map(|it| it.receipt.sequence).max();
            absent.extend(self.naive.behind(QueueId(queue), highest));
        }
        let absent = (QueueId(queue), &absent[..]);
        let asked = Receive {
            max: most,
            nonce,
            ..asked
        };
        let expected = self
            .naive
            .run_without(self.all.at, &Command::Receive(asked), absent);
        let group = &self.all.groups[&self.all.catalog().queues[&name(queue)].group];
        self.receipts
            .extend(leases.iter().map(|lease| lease.receipt));
        let known = leases.into_iter().map(|mut lease| {
            lease.payload = place(&group.text(lease.payload));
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
        let absent = (QueueId(queue), &self.left_for_last(queue)[..]);
        let has_cursor = self.format.has(Feature::RedriveCursor);
        let command = |redrive: Redrive| match has_cursor {
            true => Command::RedriveStep(RedriveStep {
                redrive,
                cursor: None,
            }),
            false => Command::Redrive(redrive),
        };
        let count = |outcome| match outcome {
            Outcome::Redriven(moved) => moved,
            Outcome::RedriveProgress(progress) => progress.moved,
            other => panic!("{other:?}"),
        };
        let Some(moved) = self.run(queue, Proposal::bare(command(redrive))).map(count) else {
            return;
        };
        // As with a receive: of a queue that is not whole yet it may be fewer.
        if !self.is_whole(queue) {
            redrive.max = moved as u32;
        }
        let expected = self
            .naive
            .run_without(self.all.at, &command(redrive), absent);
        assert_eq!(moved, count(expected));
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
        });
        if let Some(outcome) = self.run(queue, Proposal::bare(command.clone())) {
            assert_eq!(outcome, self.naive.run(self.all.at, &command, &[]));
        }
    }

    /// Whether a queue does not move, or all of its entries have come.
    fn is_whole(&self, queue: u32) -> bool {
        let group = &self.all.groups[&self.all.catalog().queues[&name(queue)].group];
        let left = group.machine.query(&Query::Moving(QueueId(queue))).unwrap();
        left == Answer::Moving(0)
    }

    /// Settles one receipt, unless its entry is on the way.
    fn settle(&mut self, queue: u32, which: usize, verb: SettleVerb) {
        let own = self.receipts.iter().rev();
        let mut own = own.filter(|receipt| receipt.queue == QueueId(queue));
        let Some(receipt) = own.nth(which) else {
            return;
        };
        let command = Command::Settle(Settle::all(QueueId(queue), [*receipt], verb));
        let Some(outcome) = self.run(queue, Proposal::bare(command.clone())) else {
            return;
        };
        if let Outcome::Settled(settled) = &outcome
            && matches!(&settled.failed[..], [(_, Refusal::QueueMoving(_))])
        {
            return;
        }
        assert_eq!(outcome, self.naive.run(self.all.at, &command, &[]));
    }

    /// No two groups serve a queue, and one that does counts as the model does.
    fn compare(&self) {
        for queue in (1..=QUEUES).map(QueueId) {
            let serving = self.all.groups.values();
            let serving = serving.filter(|it| it.machine.receivable(queue).is_some());
            let serving: Vec<_> = serving.collect();
            assert!(serving.len() <= 1, "queue {queue} is in two groups");
            for group in serving {
                let answer = group.machine.query(&Query::Counters(queue)).unwrap();
                let Answer::Counters(counters) = answer else {
                    panic!("{answer:?}");
                };
                let expected = self.naive.counters(queue);
                let entries = |it: &millrace_model::config::queue::QueueCounters| {
                    (it.ready + it.leased + it.delayed, it.bytes)
                };
                assert_eq!(entries(&counters), entries(&expected));
            }
        }
    }

    /// Everything goes on to its end: then nothing moves, and all is as in the model.
    fn settle_moves(&mut self) {
        self.all.lags = false;
        for _ in 0..200 {
            (1..=GROUPS).for_each(|group| self.all.adopt(group));
            (1..=QUEUES).for_each(|queue| self.all.hand_over(QueueId(queue), 100, false));
            self.tick();
        }
        let catalog = self.all.meta.machine.catalog();
        for queue in 1..=QUEUES {
            let placed = &catalog.queues[&name(queue)];
            assert_eq!(placed.moving, None, "the move ends");
            let group = &self.all.groups[&placed.group];
            let counters = group.machine.query(&Query::Counters(placed.id)).unwrap();
            let mut expected = self.naive.counters(placed.id);
            if let Answer::Counters(counters) = &counters
                && self.format.has(Feature::CompleteMoves)
            {
                // The rewinds below compare those that are not too old.
                expected.rewindable = counters.rewindable;
            }
            assert_eq!(counters, Answer::Counters(expected));
            let figures = group.machine.queue_figures(placed.id).unwrap();
            assert_eq!(figures.totals, self.naive.figures(placed.id).totals);
            let query = Query::Peek {
                queue: placed.id,
                states: States {
                    ready: true,
                    delayed: true,
                    leased: true,
                },
                after: None,
                limit: 1_000,
            };
            let Answer::Peeked(entries) = group.machine.query(&query).unwrap() else {
                panic!("entries");
            };
            let known = |entry: Peeked| Peeked {
                payload: place(&group.text(entry.payload)),
                ..entry
            };
            let entries: Vec<_> = entries.into_iter().map(known).collect();
            assert_eq!(entries, self.naive.peek()[&placed.id]);
        }
        (1..=QUEUES).for_each(|queue| self.rewind(queue, REWIND_MS));
        // What was swept is gone from the groups that were left.
        for group in self.all.groups.values() {
            let tables: &MemoryTables = group.machine.tables();
            let queues = tables.rows().keys().filter(|key| key[0] == b'q').count();
            let here = catalog.queues.values().filter(|it| it.group == group.id);
            assert_eq!(queues, here.count());
        }
    }
}

proptest! {
    #[test]
    fn a_queue_that_moves_is_the_same_queue(
        format in FormatVersion::MIN.0..=FormatVersion::MAX.0,
        steps in vec(command(), 1..150),
    ) {
        let mut run = Run::new(FormatVersion(format));
        for step in steps {
            run.step(step);
            run.compare();
        }
        run.settle_moves();
        crate::salvage::check_cuts(&run.all);
    }
}

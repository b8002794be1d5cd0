//! What the harness, the nodes' clients and the nemesis share.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use bytes::Bytes;
use millrace_cluster::Cluster;
use millrace_model::base::digest::Digest;
use millrace_model::ports::MemberChange;
use millrace_model::{GroupId, Revision, Timestamp};
use millrace_store::simulation;
use millrace_tests::{Fact, History, Outcome};

use crate::backoffs::Backoffs;
use crate::endpoint::Post;
use crate::finite::Disks;
use crate::flow::Flow;
use crate::growth::Growth;
use crate::handled::Followed;
use crate::planted_faults::Plant;
use crate::reasons::Reasons;
use crate::resources::{MOVES, PAST, TWO};
use crate::rights::Rights;

/// What clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The catalog is made.
    Setup,
    /// They publish and consume, while things go wrong.
    Load,
    /// They consume what is left.
    Drain,
    /// Nothing.
    Done,
}

/// An event that clients publish, and try again while its outcome is unknown.
pub(crate) struct Published {
    pub(crate) stored: Bytes,
    /// What queue two gets in place of it, since a plugin made that of it.
    pub(crate) changed: Option<Bytes>,
    /// It does not go to queue two at once, but waits in a parked list.
    pub(crate) parks: bool,
    /// How long it is delayed.
    pub(crate) delay_ms: Option<u64>,
    /// Where it goes.
    pub(crate) queues: Vec<&'static str>,
    /// Whether the event is published with an idempotency key.
    pub(crate) has_key: bool,
    /// A client tries it.
    pub(crate) busy: bool,
    pub(crate) acknowledged: bool,
    /// When the first attempt began, by the history's clock.
    pub(crate) began_at: u64,
    /// When the first attempt succeeded.
    pub(crate) acknowledged_at: Option<u64>,
    /// Whether it reaches the FIFO queue through the topic, which may be in another group.
    pub(crate) via_topic: bool,
    /// Some attempt may have taken effect.
    pub(crate) unknown: bool,
    pub(crate) attempts: u32,
    /// The number that it was answered with.
    pub(crate) sequence: Option<u64>,
    /// Whether it goes to its queues by a transaction.
    pub(crate) is_transaction: bool,
    /// The transaction that waits for its end.
    pub(crate) transaction: Option<u64>,
}

/// How one group stands on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Audited {
    pub(crate) applied: u64,
    pub(crate) digest: Digest,
    pub(crate) violations: Vec<String>,
    /// Deliveries that wait to be carried to other groups.
    pub(crate) under_way: u64,
}

/// Something was received for the first time.
pub(crate) struct Front {
    pub(crate) sequence: u64,
    /// Of the history's clock.
    pub(crate) answered_at: u64,
}

thread_local! {
    static SCENE: OnceCell<Rc<Scene>> = const { OnceCell::new() };
}

/// The scene of this run, for what the service calls from within.
pub(crate) fn scene() -> Rc<Scene> {
    SCENE.with(|scene| Rc::clone(scene.get().expect("one thread runs everything")))
}

/// A received message of a FIFO queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    /// The nonce of the receive.
    pub(crate) nonce: u64,
    /// When it came first, if it was delayed before: others may have gone ahead of it until then.
    pub(crate) came_at: Option<Timestamp>,
}

/// What everybody shares. One thread runs all of it.
pub(crate) struct Scene {
    /// How many nodes the cluster has.
    pub(crate) nodes: u64,
    /// How many data groups.
    pub(crate) groups: u32,
    /// Who they are.
    pub(crate) members: RefCell<BTreeSet<u64>>,
    /// The number that a new node gets.
    pub(crate) next_number: Cell<u64>,
    /// A change of the members that is to be made, until it is.
    pub(crate) change: RefCell<Option<MemberChange>>,
    pub(crate) growth: RefCell<Growth>,
    /// Whether topics move, and queues get partitions.
    pub(crate) spreads: Cell<bool>,
    /// Whether the counter has timers. Seeds without them cover replays, which timers restrict.
    pub(crate) has_timers: Cell<bool>,
    pub(crate) disks: Cell<Disks>,
    pub(crate) linked: RefCell<crate::links::Linked>,
    pub(crate) changed: RefCell<crate::changes::Changed>,
    pub(crate) flow: RefCell<Flow>,
    pub(crate) reasons: RefCell<Reasons>,
    pub(crate) backoffs: RefCell<Backoffs>,
    pub(crate) snapshot_bytes: u64,
    pub(crate) phase: Cell<Phase>,
    pub(crate) history: History,
    pub(crate) published: RefCell<BTreeMap<String, Published>>,
    pub(crate) running: RefCell<BTreeMap<u64, std::sync::Weak<Cluster>>>,
    /// Nodes that are to stop in an orderly way.
    pub(crate) stopping: RefCell<Vec<u64>>,
    /// A node that is to lead, if somebody can arrange it.
    pub(crate) leader_wanted: Cell<Option<u64>>,
    /// The last version of a queue's configuration that was confirmed.
    pub(crate) configured: Cell<u64>,
    /// Leases that were given out: queue, sequence of the entry, receive count.
    pub(crate) leases: RefCell<BTreeSet<(String, u64, u32)>>,
    /// By queue and sequence: the event.
    pub(crate) entries: RefCell<BTreeMap<(String, u64), String>>,
    /// By queue: every first receive of an entry, with the time of its answer.
    pub(crate) fronts: RefCell<BTreeMap<String, Vec<Front>>>,
    /// By key: the entries of the FIFO queue that were received last by which receive, and are not
    /// acked as far as anybody knows.
    pub(crate) held: RefCell<BTreeMap<u64, BTreeMap<u64, Held>>>,
    /// By entry of the FIFO queue, the highest receive count whose ack was asked for.
    pub(crate) acks_asked: RefCell<BTreeMap<u64, u32>>,
    /// What the endpoint got, in order.
    pub(crate) posts: RefCell<Vec<Post>>,
    /// The events of schedules that came, with their digests.
    pub(crate) times: RefCell<BTreeMap<String, u64>>,
    /// Bytes of all events that clients have for the topic [`PAST`].
    pub(crate) past_bytes: Cell<u64>,
    /// Its subscriptions.
    pub(crate) followed: RefCell<BTreeMap<String, Followed>>,
    /// The first event and the last of those that a redo has put right.
    pub(crate) corrected: Cell<(u64, u64)>,
    /// What the clocks showed when the schedules were made, and up to when their events must come;
    /// in milliseconds since the start.
    pub(crate) scheduled_ms: Cell<(u64, u64)>,
    /// Set when a move begins: the nemesis likes to strike then.
    pub(crate) move_began: Cell<bool>,
    /// The moves that ended, by their revisions, and whether the queue came to its new group.
    pub(crate) moves: RefCell<BTreeMap<Revision, bool>>,
    /// Queues that move still, as far as anybody could tell last.
    pub(crate) moving: RefCell<Vec<String>>,
    /// The user whose rights come and go.
    pub(crate) rights: RefCell<Rights>,
    /// What is to be done wrong.
    pub(crate) plant: Cell<Option<Plant>>,
    /// Plans leave out `since`, so a group follows them too early (`Plant::Ahead`).
    pub(crate) plans_ahead: Cell<bool>,
    /// Nobody waits for deliveries between groups (`Plant::Relay`).
    pub(crate) skips_relay: Cell<bool>,
    pub(crate) audits: RefCell<BTreeMap<(u64, GroupId), Audited>>,
    /// What a group is at an entry, and the node that was there first.
    pub(crate) digests: RefCell<BTreeMap<(GroupId, u64), (u64, Digest)>>,
    /// Entries in all queues, and 1 more if events are parked, at the last count.
    pub(crate) left: Cell<Option<u64>>,
    /// What must not be, in words.
    pub(crate) wrong: RefCell<Vec<String>>,
    /// What happened, in order, for people.
    pub(crate) story: RefCell<Vec<String>>,
    pub(crate) now_ms: Cell<u64>,
    /// How long the power was off, which took no time of the run.
    pub(crate) off_ms: Cell<u64>,
    /// What a clock shows at the start.
    pub(crate) began_at: Timestamp,
    trace: RefCell<DefaultHasher>,
    pub(crate) verbose: bool,
}

impl Scene {
    pub(crate) fn new(nodes: u64, groups: u32, snapshot_bytes: u64, verbose: bool) -> Rc<Self> {
        let scene = Rc::new(Self {
            nodes,
            groups,
            members: RefCell::new((1..=nodes).collect()),
            next_number: Cell::new(nodes + 1),
            change: RefCell::default(),
            growth: RefCell::default(),
            spreads: Cell::default(),
            has_timers: Cell::default(),
            disks: Cell::default(),
            changed: RefCell::default(),
            linked: RefCell::default(),
            flow: RefCell::default(),
            reasons: RefCell::default(),
            backoffs: RefCell::default(),
            snapshot_bytes,
            phase: Cell::new(Phase::Setup),
            history: History::default(),
            published: RefCell::default(),
            running: RefCell::default(),
            stopping: RefCell::default(),
            leader_wanted: Cell::new(None),
            configured: Cell::new(0),
            leases: RefCell::default(),
            entries: RefCell::default(),
            fronts: RefCell::default(),
            held: RefCell::default(),
            acks_asked: RefCell::default(),
            posts: RefCell::default(),
            times: RefCell::default(),
            past_bytes: Cell::default(),
            followed: RefCell::default(),
            corrected: Cell::default(),
            scheduled_ms: Cell::default(),
            move_began: Cell::new(false),
            moves: RefCell::default(),
            moving: RefCell::default(),
            rights: RefCell::default(),
            plant: Cell::new(None),
            plans_ahead: Cell::new(false),
            skips_relay: Cell::new(false),
            audits: RefCell::default(),
            digests: RefCell::default(),
            left: Cell::new(None),
            wrong: RefCell::default(),
            story: RefCell::default(),
            now_ms: Cell::new(0),
            off_ms: Cell::new(0),
            began_at: Timestamp(simulation::time_of_day_ms(1)),
            trace: RefCell::new(DefaultHasher::new()),
            verbose,
        });
        SCENE.with(|own| {
            own.set(Rc::clone(&scene))
                .ok()
                .expect("one process runs one seed")
        });
        scene
    }

    /// Notes what happened.
    pub(crate) fn tell(&self, what: impl Into<String>) {
        let line = format!("{:>8.3} s  {}", self.now_ms.get() as f64 / 1e3, what.into());
        line.hash(&mut *self.trace.borrow_mut());
        if self.verbose {
            println!("{line}");
        }
        self.story.borrow_mut().push(line);
    }

    /// Notes what must not be.
    pub(crate) fn report_wrong(&self, what: impl Into<String>) {
        let what = what.into();
        self.tell(format!("WRONG: {what}"));
        self.wrong.borrow_mut().push(what);
    }

    /// Notes how a group stands on a node: at one entry all are the same.
    pub(crate) fn audited(&self, node: u64, group: GroupId, audited: Audited) {
        for what in &audited.violations {
            self.report_wrong(format!("node {node}, group {group}: {what}"));
        }
        let mut digests = self.digests.borrow_mut();
        let there = digests.entry((group, audited.applied));
        let (first, digest) = *there.or_insert((node, audited.digest));
        if digest != audited.digest {
            let at = audited.applied;
            self.report_wrong(format!(
                "group {group} on node {node} is not what it is on node {first} at entry {at}"
            ));
        }
        self.audits.borrow_mut().insert((node, group), audited);
    }

    /// Notes that a move has ended.
    pub(crate) fn note_move(&self, revision: Revision, has_come: bool) {
        self.moves.borrow_mut().insert(revision, has_come);
    }

    /// How many queues have come to their new groups, as far as anybody looked.
    pub(crate) fn moved(&self) -> usize {
        let moves = self.moves.borrow();
        moves.values().filter(|has_come| **has_come).count()
    }

    /// Sets the time, and takes the state of the disks into the trace.
    pub(crate) fn mark(&self, now_ms: u64) {
        self.now_ms.set(now_ms);
        let mut trace = self.trace.borrow_mut();
        for node in 1..self.next_number.get() {
            simulation::changes(node).hash(&mut *trace);
        }
    }

    /// Two runs of one seed have the same.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.borrow().finish()
    }

    /// Tells the history what became of all publishes.
    pub(crate) fn close_history(&self) {
        for (from, to) in MOVES.map(|(from, to)| (from.to_owned(), to.to_owned())) {
            self.history.record(Fact::Moves { from, to });
        }
        self.note_due();
        self.close_followed();
        for (id, published) in self.published.borrow().iter() {
            if let Some(changed) = &published.changed {
                self.history.record(Fact::Changed {
                    id: id.clone(),
                    queue: TWO.to_owned(),
                    digest: History::digest(changed),
                });
            }
            let outcome = match published {
                Published {
                    acknowledged: true, ..
                } => Outcome::Acknowledged,
                Published {
                    unknown: false,
                    busy: false,
                    ..
                } => Outcome::Refused,
                _ => Outcome::Unknown,
            };
            if published.queues == [PAST] {
                self.close_corrected(id, published, outcome);
            }
            // What comes of the events there has ids of its own.
            let queues = published.queues.iter().filter(|queue| **queue != PAST);
            self.history.record(Fact::Published {
                id: id.clone(),
                digest: History::digest(&published.stored),
                queues: queues.map(ToString::to_string).collect(),
                // With a key, or after one attempt, an event is stored at most once.
                once: published.has_key || published.attempts <= 1,
                outcome,
            });
        }
    }
}

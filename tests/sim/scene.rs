//! The state that the harness, the clients and the nemesis share.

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

/// The phase of a run, which determines the clients' work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Clients create the catalog.
    Setup,
    /// Clients publish and consume, while faults are injected.
    Load,
    /// Clients consume the remaining messages.
    Drain,
    /// The run is over.
    Done,
}

/// An event that clients publish, and retry while its outcome is unknown.
pub(crate) struct Published {
    pub(crate) stored: Bytes,
    /// The plugin output that queue two gets instead of the event.
    pub(crate) changed: Option<Bytes>,
    /// Whether it is parked before it reaches queue two.
    pub(crate) parks: bool,
    /// How long it is delayed.
    pub(crate) delay_ms: Option<u64>,
    /// Its destinations.
    pub(crate) queues: Vec<&'static str>,
    /// Whether the event is published with an idempotency key.
    pub(crate) has_key: bool,
    /// Whether an attempt is in progress.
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
    /// The sequence that the broker returned for it.
    pub(crate) sequence: Option<u64>,
    /// Whether it goes to its queues by a transaction.
    pub(crate) is_transaction: bool,
    /// Its prepared transaction, if any.
    pub(crate) transaction: Option<u64>,
}

/// The audit result of one group on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Audited {
    pub(crate) applied: u64,
    pub(crate) digest: Digest,
    pub(crate) violations: Vec<String>,
    /// The number of deliveries that wait to be relayed to other groups.
    pub(crate) under_way: u64,
}

/// The first receive of an entry.
pub(crate) struct Front {
    pub(crate) sequence: u64,
    /// When the response arrived, by the history's clock.
    pub(crate) answered_at: u64,
}

thread_local! {
    static SCENE: OnceCell<Rc<SimulationState>> = const { OnceCell::new() };
}

/// The shared state of this run, for code that the service calls.
pub(crate) fn scene() -> Rc<SimulationState> {
    SCENE.with(|scene| Rc::clone(scene.get().expect("one thread runs everything")))
}

/// A received message of a FIFO queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    /// The nonce of the receive.
    pub(crate) nonce: u64,
    /// When it was first received, if it was delayed. Until then, later entries may overtake it.
    pub(crate) came_at: Option<Timestamp>,
}

/// The shared state of a run. Everything runs on one thread.
pub(crate) struct SimulationState {
    /// The initial number of nodes.
    pub(crate) nodes: u64,
    /// The initial number of data groups.
    pub(crate) groups: u32,
    /// The current members of the cluster.
    pub(crate) members: RefCell<BTreeSet<u64>>,
    /// The number that a new node gets.
    pub(crate) next_number: Cell<u64>,
    /// The pending membership change.
    pub(crate) change: RefCell<Option<MemberChange>>,
    pub(crate) growth: RefCell<Growth>,
    /// Whether topics move, and queues get partitions.
    pub(crate) spreads: Cell<bool>,
    /// Whether the counter has timers. Seeds without them cover replays, which timers restrict.
    pub(crate) has_timers: Cell<bool>,
    pub(crate) disks: Cell<Disks>,
    /// Whether the disks have run out at any time.
    pub(crate) has_run_out: Cell<bool>,
    pub(crate) linked: RefCell<crate::links::Linked>,
    pub(crate) changed: RefCell<crate::changes::Changed>,
    pub(crate) flow: RefCell<Flow>,
    pub(crate) people: RefCell<crate::erasures::People>,
    pub(crate) scrubbing: RefCell<crate::scrubs::Scrubbing>,
    pub(crate) reasons: RefCell<Reasons>,
    pub(crate) backoffs: RefCell<Backoffs>,
    pub(crate) snapshot_bytes: u64,
    pub(crate) phase: Cell<Phase>,
    pub(crate) history: History,
    pub(crate) published: RefCell<BTreeMap<String, Published>>,
    pub(crate) running: RefCell<BTreeMap<u64, std::sync::Weak<Cluster>>>,
    /// The nodes that must shut down gracefully.
    pub(crate) stopping: RefCell<Vec<u64>>,
    /// The target of a requested leadership transfer.
    pub(crate) leader_wanted: Cell<Option<u64>>,
    /// The last version of a queue's configuration that was confirmed.
    pub(crate) configured: Cell<u64>,
    /// The granted leases: queue, sequence of the entry, receive count.
    pub(crate) leases: RefCell<BTreeSet<(String, u64, u32)>>,
    /// The event's id, by queue and sequence.
    pub(crate) entries: RefCell<BTreeMap<(String, u64), String>>,
    /// The first receive of each entry, by queue and partition.
    pub(crate) fronts: RefCell<BTreeMap<String, Vec<Front>>>,
    /// The FIFO queue's received entries for which no ack has been sent, by key and sequence.
    pub(crate) held: RefCell<BTreeMap<u64, BTreeMap<u64, Held>>>,
    /// The highest receive count for which an ack was sent, by entry of the FIFO queue.
    pub(crate) acks_asked: RefCell<BTreeMap<u64, u32>>,
    /// The pushes that the endpoint received, in order.
    pub(crate) posts: RefCell<Vec<Post>>,
    /// The received events of schedules, with their digests.
    pub(crate) times: RefCell<BTreeMap<String, u64>>,
    /// The total size of the events generated for the topic [`PAST`].
    pub(crate) past_bytes: Cell<u64>,
    /// The history of each asynchronous subscription of [`PAST`].
    pub(crate) followed: RefCell<BTreeMap<String, Followed>>,
    /// The first and last event that the final redo has corrected.
    pub(crate) corrected: Cell<(u64, u64)>,
    /// The period in which scheduled events are checked, in milliseconds of clock time since the
    /// start. It begins when the schedules are created.
    pub(crate) scheduled_ms: Cell<(u64, u64)>,
    /// Set when a move begins, so that the nemesis can inject a fault during it.
    pub(crate) move_began: Cell<bool>,
    /// The ended moves by revision, and whether the queue arrived in its new group.
    pub(crate) moves: RefCell<BTreeMap<Revision, bool>>,
    /// The resources that were still moving at the last check.
    pub(crate) moving: RefCell<Vec<String>>,
    /// The user whose rights are granted and revoked.
    pub(crate) rights: RefCell<Rights>,
    /// The fault to plant.
    pub(crate) plant: Cell<Option<Plant>>,
    /// Plans omit `since`, so a group applies them too early (`Plant::Ahead`).
    pub(crate) plans_ahead: Cell<bool>,
    /// Publishes do not wait for deliveries between groups (`Plant::Relay`).
    pub(crate) skips_relay: Cell<bool>,
    pub(crate) audits: RefCell<BTreeMap<(u64, GroupId), Audited>>,
    /// The first node that audited a group at a log index, and its digest.
    pub(crate) digests: RefCell<BTreeMap<(GroupId, u64), (u64, Digest)>>,
    /// The remaining work at the last count: queue entries, parked events and more.
    pub(crate) left: RefCell<Option<Vec<String>>>,
    /// The violations found so far.
    pub(crate) wrong: RefCell<Vec<String>>,
    /// The human-readable log of the run.
    pub(crate) story: RefCell<Vec<String>>,
    pub(crate) now_ms: Cell<u64>,
    /// The duration of the power outage, which clocks show but the simulation skips.
    pub(crate) off_ms: Cell<u64>,
    /// The time of day at the start of the run.
    pub(crate) began_at: Timestamp,
    trace: RefCell<DefaultHasher>,
    pub(crate) verbose: bool,
}

impl SimulationState {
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
            has_run_out: Cell::default(),
            changed: RefCell::default(),
            linked: RefCell::default(),
            flow: RefCell::default(),
            people: RefCell::default(),
            scrubbing: RefCell::default(),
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
            left: RefCell::default(),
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

    /// Appends a line to the log and the trace.
    pub(crate) fn log(&self, what: impl Into<String>) {
        let line = format!("{:>8.3} s  {}", self.now_ms.get() as f64 / 1e3, what.into());
        line.hash(&mut *self.trace.borrow_mut());
        if self.verbose {
            println!("{line}");
        }
        self.story.borrow_mut().push(line);
    }

    /// Records a violation.
    pub(crate) fn report_wrong(&self, what: impl Into<String>) {
        let what = what.into();
        self.log(format!("WRONG: {what}"));
        self.wrong.borrow_mut().push(what);
    }

    /// Records an audit, and checks that all replicas have the same digest at the same log index.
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

    /// Records that a move has ended.
    pub(crate) fn note_move(&self, revision: Revision, has_come: bool) {
        self.moves.borrow_mut().insert(revision, has_come);
    }

    /// The number of queues that were seen to arrive in their new groups.
    pub(crate) fn moved(&self) -> usize {
        let moves = self.moves.borrow();
        moves.values().filter(|has_come| **has_come).count()
    }

    /// Sets the time, and adds the state of the disks to the trace.
    pub(crate) fn mark(&self, now_ms: u64) {
        self.now_ms.set(now_ms);
        let mut trace = self.trace.borrow_mut();
        for node in 1..self.next_number.get() {
            simulation::changes(node).hash(&mut *trace);
        }
    }

    /// A hash of the run. Two runs of one seed must have the same hash.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.borrow().finish()
    }

    /// Records the outcomes of all publishes in the history.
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
            // The outputs of these events have their own ids, and are recorded separately.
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

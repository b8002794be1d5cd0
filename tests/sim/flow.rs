//! The history of the queue with flow control, and the checks of its limits.
//!
//! Clocks are wrong and responses are late or lost, so the checks use only the order in which
//! requests began and ended: all times are ticks of the history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use millrace_model::{Receipt, ReplicatedLog as _, Revision};
use millrace_store::simulation;

use crate::publisher::{KEYS, key_of};
use crate::resources::JOBS;
use crate::scene::{Published, SimulationState};

/// The flow control settings of [`JOBS`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) is_paused: bool,
    pub(crate) leased: Option<u32>,
    pub(crate) per_key: Option<u32>,
}

impl Limits {
    /// The most leases of a key, or of the whole queue.
    fn most(self, key: Option<u64>) -> usize {
        let most = match key {
            Some(_) => self.per_key,
            None if self.is_paused => Some(0),
            None => self.leased,
        };
        most.map_or(usize::MAX, |it| it as usize)
    }
}

/// An attempt to change the limits.
pub(crate) struct Change {
    pub(crate) limits: Limits,
    /// The version that it expects. However late it arrives, it cannot replace a newer one.
    pub(crate) base: Revision,
    pub(crate) asked_at: u64,
    /// The version that it created, and when that was acknowledged.
    pub(crate) confirmed: Option<(Revision, u64)>,
}

/// The time from a request to its response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) from: u64,
    pub(crate) until: u64,
}

impl Span {
    fn overlaps(self, other: Self) -> bool {
        self.from <= other.until && other.from <= self.until
    }
}

/// How a receive ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Polled {
    /// It returned messages, or its outcome is unknown.
    MayHaveLeased,
    Empty,
    /// It was empty after its whole wait.
    WaitedOut,
}

/// A lease that reached a worker.
pub(crate) struct Leased {
    pub(crate) id: String,
    pub(crate) receipt: Receipt,
    pub(crate) receive: Span,
    /// When the last successful ack, nack or extend began: the lease still held then.
    pub(crate) held_at: Option<u64>,
    /// When its ack was confirmed.
    pub(crate) acked_at: Option<u64>,
}

impl Leased {
    /// Whether the broker took back an undelivered lease of this entry, which leaves no count.
    fn was_returned(&self) -> bool {
        simulation::was_returned(self.receipt.queue.0, self.receipt.sequence)
    }
}

/// The history of an entry, derived from its leases after the queue has drained.
struct Entry {
    key: u64,
    /// When its send was acknowledged.
    ready_at: Option<u64>,
    /// Outside of this time, it was certainly not leased.
    leased: Span,
    /// When it may have got a lease that no worker saw.
    unseen: Option<Span>,
}

impl Entry {
    /// `leases` are in the order of their receive counts.
    fn new(leases: &[&Leased], event: &Published) -> Self {
        let (first, last) = (leases[0], leases[leases.len() - 1]);
        let is_complete =
            !first.was_returned() && last.receipt.receive_count as usize == leases.len();
        let from = match is_complete {
            true => first.receive.from,
            false => event.began_at,
        };
        let until = |until| Span { from, until };
        Self {
            key: key_of(&first.id),
            ready_at: event.acknowledged_at,
            leased: until(last.acked_at.unwrap_or(u64::MAX)),
            unseen: (!is_complete).then_some(until(last.receive.until)),
        }
    }
}

#[derive(Default)]
pub(crate) struct Flow {
    /// Whether this run uses flow control.
    pub(crate) is_on: bool,
    pub(crate) changes: Vec<Change>,
    pub(crate) polls: Vec<(Span, Polled)>,
    /// By sequence and receive count.
    pub(crate) leases: BTreeMap<(u64, u32), Leased>,
    /// When the queue was moving or a node was stopping. Either can leave a long poll empty.
    interruptions: BTreeSet<u64>,
}

impl Flow {
    /// The limits of a key, or of the queue, that may have been in force at some time of `span`.
    fn possible(&self, span: Span, key: Option<u64>) -> impl Iterator<Item = usize> {
        let confirmed = self.changes.iter().filter_map(|it| it.confirmed);
        let before = confirmed.filter(|(_, at)| *at < span.from);
        let floor = before.map(|(version, _)| version).max().unwrap_or_default();
        let is_possible = move |it: &&Change| {
            let is_floor = it.confirmed.is_some_and(|(version, _)| version == floor);
            is_floor || (it.base >= floor && it.asked_at < span.until)
        };
        let possible = self.changes.iter().filter(is_possible);
        possible.map(move |it| it.limits.most(key))
    }

    /// Describes the first receive that exceeded a limit.
    pub(crate) fn above_limits(&self) -> Option<String> {
        let answers = BTreeSet::from_iter(self.leases.values().map(|it| it.receive.until));
        answers.into_iter().find_map(|at| {
            let own = self.leases.values().filter(|it| it.receive.until == at);
            let held = self
                .leases
                .values()
                .filter(|it| it.receive.until <= at && it.held_at > Some(at) && !it.was_returned());
            let together = [Vec::from_iter(own), Vec::from_iter(held)];
            let mut keys = std::iter::once(None).chain((0..KEYS).map(Some));
            keys.find_map(|key| together.iter().find_map(|it| self.excess(it, key)))
        })
    }

    /// Checks leases that all held at one moment. The receive that was applied last found the
    /// others in place, so a limit of its time must allow them all.
    fn excess(&self, leases: &[&Leased], key: Option<u64>) -> Option<String> {
        let mut leases = leases.to_vec();
        leases.retain(|it| key.is_none_or(|key| key == key_of(&it.id)));
        let last_asked = leases.iter().map(|it| it.receive.from).max()?;
        let may_be_last = leases.iter().filter(|it| it.receive.until > last_asked);
        let most = may_be_last
            .flat_map(|it| self.possible(it.receive, key))
            .max()?;
        if leases.len() <= most {
            return None;
        }

        let what = match key {
            Some(key) => format!("above the limit of a key, {most} for key {key}"),
            None if most == 0 => "leased while paused".to_owned(),
            None => format!("above the limit of the queue, {most}"),
        };
        let entries = Vec::from_iter(leases.iter().map(|it| it.receipt.sequence));
        Some(format!("{what}: entries {entries:?} of {JOBS}"))
    }

    /// The time of a long poll and of the receives beside it, if none of them leased anything. A
    /// receive in flight claims a whole key, so the poll may otherwise be empty with good reason.
    fn idle_span(&self, poll: Span, entries: &BTreeMap<u64, Entry>) -> Option<Span> {
        let mut span = poll;
        for (other, polled) in self.polls.iter().filter(|(it, _)| it.overlaps(poll)) {
            if *polled == Polled::MayHaveLeased {
                return None;
            }
            span.until = span.until.max(other.until);
        }
        let mut unseen = entries.values().filter_map(|it| it.unseen);
        let mut interruptions = self.interruptions.range(span.from..=span.until);
        (interruptions.next().is_none() && !unseen.any(|it| it.overlaps(span))).then_some(span)
    }

    /// An entry that was certainly ready, and within all limits, during all of `span`.
    fn receivable(&self, span: Span, entries: &BTreeMap<u64, Entry>) -> Option<u64> {
        let has_room = |key: Option<u64>| {
            let own = entries
                .values()
                .filter(|it| key.is_none_or(|key| key == it.key));
            let leased = own.filter(|it| it.leased.overlaps(span)).count();
            self.possible(span, key).all(|most| leased < most)
        };
        if !has_room(None) {
            return None;
        }
        let (sequence, _) = entries.iter().find(|(_, it)| {
            let is_ready = it.ready_at.is_some_and(|at| at < span.from);
            is_ready && it.leased.from > span.until && has_room(Some(it.key))
        })?;
        Some(*sequence)
    }
}

impl SimulationState {
    /// Notes whether [`JOBS`] is moving or a node is stopping now.
    pub(crate) fn note_interruptions(&self) {
        let mut flow = self.flow.borrow_mut();
        if !flow.is_on {
            return;
        }
        let running = self.running.borrow();
        let is_moving = running.values().filter_map(Weak::upgrade).any(|node| {
            let catalog = node.catalog();
            catalog
                .queues
                .get(JOBS)
                .is_some_and(|it| it.moving.is_some())
        });
        if is_moving || !self.stopping.borrow().is_empty() {
            flow.interruptions.insert(self.history.tick());
        }
    }

    /// Describes the first long poll that should have returned a message. The queue must be empty:
    /// only then do the receive counts show all leases whose responses were lost.
    pub(crate) fn waited_in_vain(&self) -> Option<String> {
        let (flow, published) = (self.flow.borrow(), self.published.borrow());
        let leases = Vec::from_iter(flow.leases.values());
        let by_entry = leases.chunk_by(|one, next| one.receipt.sequence == next.receipt.sequence);
        let entries = BTreeMap::from_iter(by_entry.filter_map(|leases| {
            let event = published.get(&leases[0].id)?;
            Some((leases[0].receipt.sequence, Entry::new(leases, event)))
        }));

        let mut polls = flow.polls.iter().filter(|it| it.1 == Polled::WaitedOut);
        let ready = polls
            .find_map(|(poll, _)| flow.receivable(flow.idle_span(*poll, &entries)?, &entries))?;
        Some(format!(
            "waited in vain: a long poll is empty while entry {ready} of {JOBS} may be leased"
        ))
    }
}

//! A ledger of one node in memory: the machine itself, over maps, and nothing that is durable.

mod admin;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use millrace_machine::{Departure, Machine, MemoryTables};
use millrace_model::catalog::Moving;
use millrace_model::config::link::ClusterTag;
use millrace_model::log::command::{CatalogCommand, Delivered, Receive};
use millrace_model::log::outcome::MoveProgress;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::key_uses::KeyUses;
use millrace_model::observe::metric::Stats;
use millrace_model::observe::refusals::RecentRefusals;
use millrace_model::ports::{
    CatalogCopy, ClusterStatus, GroupStatus, LeasedEvent, MemberStatus, Relay,
};
use millrace_model::rollout::change::ChangeScores;
use millrace_model::watch::{Range, TimeSeries};
use millrace_model::{
    Batch, BoxFuture, Catalog, Command, FormatVersion, GroupId, Outcome, PayloadRef, Proposal,
    Query, QueryResponse, QueueId, Refusal, ReplicatedLog, Revision, Tables, Timestamp,
    Unavailable, Watch, limit,
};
use millrace_service::{Backtests, Clock};
use tokio::sync::Notify;
use tokio::time::Instant;

/// A group: its machine, and the bodies of its log.
struct Group {
    machine: Machine<MemoryTables>,
    log: BTreeMap<u64, Bytes>,
}

impl Group {
    fn new(id: GroupId) -> Self {
        let machine = Machine::open(id, MemoryTables::default()).expect("empty tables");
        let log = BTreeMap::new();
        Self { machine, log }
    }

    fn apply(&mut self, at: Timestamp, proposal: &Proposal) -> Outcome {
        let index = self.log.len() as u64 + 1;
        let body = Batch::encode(at, [proposal]);
        let mut applied = self.machine.apply(index, &body).expect("sound tables");
        self.log.insert(index, body);
        applied.outcomes.remove(0)
    }

    fn payload(&self, place: PayloadRef) -> Bytes {
        let from = place.offset as usize;
        self.log[&place.index].slice(from..from + place.len as usize)
    }
}

/// An in-memory stand-in for the cluster.
pub(super) struct MemoryLedger {
    clock: Clock,
    groups: Mutex<Vec<Group>>,
    arrived: Notify,
    /// Each receive that is under way holds a clone.
    pub(super) receiving: Arc<()>,
    /// While set, every commit fails with this error.
    outage: Mutex<Option<Unavailable>>,
    /// How many more publishes are refused with a stale plan.
    stale: Mutex<usize>,
    /// Whether every wait for deliveries between groups times out.
    pub(super) relays_late: Mutex<bool>,
    pub(super) is_clock_in_doubt: Mutex<bool>,
    /// Whether the handover of moving queues is suspended.
    holds: Mutex<bool>,
    /// The old catalog that this node still has, until it asks for a fresh one or learns that its
    /// own is old.
    behind: Mutex<Option<Arc<Catalog>>>,
    pub(super) backtests: Arc<Backtests>,
    webhook_refusals: RecentRefusals,
    request_refusals: RecentRefusals,
    key_uses: KeyUses,
    change_scores: ChangeScores,
}

impl MemoryLedger {
    pub(super) fn new(clock: Clock, data_groups: u32) -> Arc<Self> {
        let mut groups: Vec<_> = (0..=data_groups).map(GroupId).map(Group::new).collect();
        let to = FormatVersion::MAX;
        let start = CatalogCommand::StartAtVersion { to };
        groups[0].apply(clock.now(), &Proposal::bare(Command::from(start)));
        Arc::new(Self {
            clock,
            groups: Mutex::new(groups),
            arrived: Notify::new(),
            receiving: Arc::default(),
            outage: Mutex::new(None),
            stale: Mutex::new(0),
            relays_late: Mutex::new(false),
            is_clock_in_doubt: Mutex::new(false),
            holds: Mutex::new(false),
            behind: Mutex::new(None),
            backtests: Arc::default(),
            change_scores: ChangeScores::default(),
            webhook_refusals: RecentRefusals::default(),
            request_refusals: RecentRefusals::default(),
            key_uses: KeyUses::default(),
        })
    }

    /// Makes every commit fail so, or work again.
    pub(super) fn fail_with(&self, outage: Option<Unavailable>) {
        *self.outage.lock().unwrap() = outage;
    }

    /// Refuses the next publishes with a stale plan.
    pub(super) fn make_stale(&self, publishes: usize) {
        *self.stale.lock().unwrap() = publishes;
    }

    /// Makes changes of the catalog through another node, of which this one has not heard.
    pub(super) fn change_elsewhere(&self, changes: Vec<CatalogCommand>) {
        let behind = self.catalog();
        for change in changes {
            let proposal = Proposal::bare(Command::from(change));
            let outcome = self.run(GroupId::CATALOG, &proposal).expect("no outage");
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }
        *self.behind.lock().unwrap() = Some(behind);
    }

    /// Lets queues that move stand still, or go on.
    pub(super) fn hold_moves(&self, holds: bool) {
        *self.holds.lock().unwrap() = holds;
        if !holds {
            let mut groups = self.groups();
            hand_over(self.clock.now(), &mut groups);
            self.arrived.notify_waiters();
        }
    }

    /// Queues leave, and nothing of them is handed over.
    pub(super) fn leave_moves(&self) {
        leave(self.clock.now(), &mut self.groups());
        self.arrived.notify_waiters();
    }

    /// Only the beginning of each move is handed over.
    pub(super) fn begin_moves(&self) {
        let (at, mut groups) = (self.clock.now(), self.groups());
        leave(at, &mut groups);
        for departure in departures(&groups) {
            hand_part_over(at, &mut groups, &departure, MoveProgress::Begin);
        }
    }

    fn groups(&self) -> MutexGuard<'_, Vec<Group>> {
        self.groups.lock().unwrap()
    }

    fn run(&self, group: GroupId, proposal: &Proposal) -> Result<Outcome, Unavailable> {
        if let Some(outage) = &*self.outage.lock().unwrap() {
            return Err(outage.clone());
        }
        if matches!(proposal.command, Command::Publish(_)) {
            let mut stale = self.stale.lock().unwrap();
            if *stale > 0 {
                *stale -= 1;
                return Ok(Outcome::Refused(Refusal::StalePlan(Revision(0))));
            }
        }
        // A receive brings nothing: waking receivers for it would wake the one that asks.
        let brings = !matches!(proposal.command, Command::Tick | Command::Receive(_));
        let mut groups = self.groups();
        let at = self.clock.now();
        let outcome = groups[group.0 as usize].apply(at, proposal);
        if matches!(outcome, Outcome::Refused(Refusal::StalePlan(_))) {
            // As the cluster waits for the revision that a group names.
            *self.behind.lock().unwrap() = None;
        }
        adopt(at, &mut groups);
        if !*self.holds.lock().unwrap() {
            hand_over(at, &mut groups);
        }
        carry(at, &mut groups);
        if brings {
            self.arrived.notify_waiters();
        }
        Ok(outcome)
    }

    fn lease(
        &self,
        group: GroupId,
        receive: Receive,
    ) -> Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable> {
        self.run(group, &Proposal::bare(Command::Tick))?;
        let leases = match self.run(group, &Proposal::bare(Command::Receive(receive)))? {
            Outcome::Received(leases) => leases,
            // The cluster returns the same refusal to a waiting receive.
            Outcome::Refused(Refusal::QueueMoving(queue)) => {
                return Ok(Err(Refusal::QueueNotFound(queue)));
            }
            Outcome::Refused(refusal) => return Ok(Err(refusal)),
            other => panic!("a receive came to {other:?}"),
        };
        let groups = self.groups();
        let bytes: u64 = leases.iter().map(|it| u64::from(it.payload.len)).sum();
        let along = bytes <= limit::RECEIVE_ALONG_BYTES_MAX;
        let message = |lease: millrace_model::log::outcome::Lease| LeasedEvent {
            event: if along {
                groups[group.0 as usize].payload(lease.payload)
            } else {
                Bytes::new()
            },
            lease,
        };
        Ok(Ok(leases.into_iter().map(message).collect()))
    }
}

/// Makes all data groups adopt the changes of the catalog.
fn adopt(at: Timestamp, groups: &mut [Group]) {
    let (meta, data) = groups.split_first_mut().expect("group 0");
    for (id, group) in (1..).map(GroupId).zip(data) {
        if meta.machine.revision() > group.machine.revision() {
            let news = meta.machine.updates(group.machine.revision(), id);
            group.apply(at, &Proposal::bare(Command::Adopt(news.expect("news"))));
        }
    }
}

/// Hands over whatever leaves, to its end.
fn hand_over(at: Timestamp, groups: &mut [Group]) {
    leave(at, groups);
    let leaving = departures(groups);
    for departure in &leaving {
        let mut taken = MoveProgress::Begin;
        while taken != MoveProgress::Done {
            taken = hand_part_over(at, groups, departure, taken);
            for group in &mut groups[1..] {
                group.apply(at, &Proposal::bare(Command::Tick));
            }
        }
    }
    for Departure { revision, .. } in leaving {
        let end = CatalogCommand::EndMove { revision };
        groups[0].apply(at, &Proposal::bare(Command::from(end)));
    }
    adopt(at, groups);
}

/// Starts the pending moves, once the remains of a queue's earlier stay in a group are gone.
fn leave(at: Timestamp, groups: &mut [Group]) {
    for group in &mut groups[1..] {
        while group.machine.next_due().is_some_and(|due| due <= at) {
            group.apply(at, &Proposal::bare(Command::Tick));
        }
    }
    let catalog = groups[0].machine.catalog();
    for (_, Moving { revision, .. }) in catalog.placement.bound() {
        let leave = CatalogCommand::Leave { revision };
        groups[0].apply(at, &Proposal::bare(Command::from(leave)));
    }
    adopt(at, groups);
}

fn departures(groups: &[Group]) -> Vec<Departure> {
    let groups = groups.iter();
    groups
        .flat_map(|group| group.machine.departures())
        .collect()
}

/// Hands over the next part of a queue, and returns its next step.
fn hand_part_over(
    at: Timestamp,
    groups: &mut [Group],
    departure: &Departure,
    taken: MoveProgress,
) -> MoveProgress {
    let leaves = |group: &&Group| group.machine.departures().any(|it| it == *departure);
    let Some(home) = groups.iter().find(leaves) else {
        return MoveProgress::Done;
    };
    let part = home.machine.next_part(departure.queue, taken);
    let Some(part) = part.expect("sound tables") else {
        return MoveProgress::Done;
    };
    let places = part.payloads.iter();
    let payloads = places.map(|place| home.payload(*place)).collect();
    let command = Command::TakeOver(part.take_over);
    let to = &mut groups[departure.to.0 as usize];
    match to.apply(at, &Proposal { command, payloads }) {
        Outcome::TakenOver(taken) => taken[0],
        other => panic!("a part came to {other:?}"),
    }
}

/// Relays the pending deliveries between all data groups.
fn carry(at: Timestamp, groups: &mut [Group]) {
    for from in 1..groups.len() {
        for to in 1..groups.len() {
            let id = GroupId(to as u32);
            let home = &groups[from];
            let Some(batch) = home.machine.next_outbox_batch(id, 0).expect("sound tables") else {
                continue;
            };
            let places = batch.payloads.iter();
            let payloads = places.map(|place| home.payload(*place)).collect();
            let (last_sequence, command) = (batch.last(), Command::Deliver(batch.deliver));
            let outcome = groups[to].apply(at, &Proposal { command, payloads });
            let Outcome::Carried(last_sequence) = outcome else {
                panic!("{outcome:?} up to {last_sequence}");
            };
            let delivered = Command::Delivered(Delivered {
                to: id,
                last_sequence,
            });
            groups[from].apply(at, &Proposal::bare(delivered));
        }
    }
}

/// It knows the present alone.
impl Watch for MemoryLedger {
    fn now(&self, resource: StatsKey) -> Option<Vec<u64>> {
        fn list<F: Stats>(stats: F) -> Vec<u64> {
            let mut values = vec![0; F::COUNT];
            stats.write(&mut values);
            values
        }
        self.groups().iter().find_map(|group| match resource {
            StatsKey::Queue(id) => group.machine.queue_stats(id).map(list),
            StatsKey::Topic(id) => group.machine.topic_stats(id).map(list),
            _ => None,
        })
    }

    fn past(&self, _: StatsKey, range: Range) -> TimeSeries {
        TimeSeries {
            from: range.from,
            step: range.step,
            points: vec![None],
        }
    }
}

impl ReplicatedLog for MemoryLedger {
    fn commit(
        &self,
        group: GroupId,
        proposal: Proposal,
    ) -> BoxFuture<'_, Result<Outcome, Unavailable>> {
        Box::pin(async move { self.run(group, &proposal) })
    }

    /// This ledger relays deliveries between groups within each commit, unless it is set to fail.
    fn relayed(&self, _: GroupId, _: Relay) -> BoxFuture<'_, Result<(), Unavailable>> {
        let is_late = *self.relays_late.lock().unwrap();
        Box::pin(async move {
            if is_late {
                Err(Unavailable::OutcomeUnknown)
            } else {
                Ok(())
            }
        })
    }

    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable>> {
        Box::pin(async move {
            let _receiving = Arc::clone(&self.receiving);
            let until = Instant::now() + wait;
            loop {
                let arrived = self.arrived.notified();
                let found = self.lease(group, receive)?;
                let is_empty = found.as_ref().is_ok_and(Vec::is_empty);
                if !is_empty || tokio::time::timeout_at(until, arrived).await.is_err() {
                    return Ok(found);
                }
            }
        })
    }

    fn ready(
        &self,
        group: GroupId,
        queue: QueueId,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<bool, Refusal>, Unavailable>> {
        Box::pin(async move {
            let until = Instant::now() + wait;
            loop {
                let arrived = self.arrived.notified();
                let receivable = self.groups()[group.0 as usize].machine.receivable(queue);
                let Some(receivable) = receivable else {
                    return Ok(Err(Refusal::QueueNotFound(queue.into())));
                };

                let is_ready = receivable.count() > 0;
                if is_ready || tokio::time::timeout_at(until, arrived).await.is_err() {
                    return Ok(Ok(is_ready));
                }
            }
        })
    }

    fn query(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        let machine = &self.groups()[group.0 as usize].machine;
        let mut answer = machine.query(&query).expect("sound tables");

        // Add the time since the last batch, as a real leader does.
        if let QueryResponse::Counters(counters) = &mut answer
            && let Some(age) = &mut counters.oldest_ready_age_seconds
        {
            *age += self.clock.now().since(machine.at()) / 1_000;
        }
        Box::pin(async move { Ok(answer) })
    }

    fn payloads(
        &self,
        group: GroupId,
        places: Vec<PayloadRef>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, Unavailable>> {
        let groups = self.groups();
        let group = &groups[group.0 as usize];
        let payloads: Vec<_> = places
            .into_iter()
            .map(|place| group.payload(place))
            .collect();
        Box::pin(async move { Ok(payloads) })
    }

    fn fresh(&self) -> BoxFuture<'_, Result<(), Unavailable>> {
        *self.behind.lock().unwrap() = None;
        Box::pin(async { Ok(()) })
    }

    fn catalog(&self) -> Arc<Catalog> {
        let behind = self.behind.lock().unwrap().clone();
        behind.unwrap_or_else(|| self.groups()[0].machine.catalog())
    }

    fn copy_catalog(&self) -> Box<dyn CatalogCopy> {
        Machine::<dyn Tables>::copy_catalog(self.catalog())
    }

    fn data_groups(&self) -> Vec<GroupId> {
        let count = self.groups().len() as u32;
        (1..count).map(GroupId).collect()
    }

    fn cluster_tag(&self) -> Option<ClusterTag> {
        Some(ClusterTag(1))
    }

    fn status(&self) -> ClusterStatus {
        let ids = std::iter::once(GroupId::CATALOG).chain(self.data_groups());
        let outage = self.outage.lock().unwrap();
        let member = MemberStatus {
            node: 1,
            state: "leader".to_owned(),
            match_index: Some(1),
            reachable: Some(true),
        };
        let group = |id| GroupStatus {
            id,
            leader: Some(1),
            term: 1,
            applied: 1,
            members: vec![member.clone()],
        };
        ClusterStatus {
            node: 1,
            reasons: outage.iter().map(ToString::to_string).collect(),
            storage_full: false,
            is_clock_in_doubt: *self.is_clock_in_doubt.lock().unwrap(),
            health: Default::default(),
            groups: ids.map(group).collect(),
            ..ClusterStatus::default()
        }
    }
}

//! The worker pool of [`JOBS`], and the operators who limit, pause and resume it.

use std::future::pending;
use std::time::Duration;

use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::ports::LeasedEvent;
use millrace_model::{
    Command, Feature, GroupId, Outcome, Proposal, QueueConfig, QueueKind, Receipt, Refusal,
    ReplicatedLog as _, Revision,
};
use millrace_service::{ReceiveRequest, ServiceError, SettleAction};
use tokio::time::Instant;

use crate::client::{CLIENT, Client, below, name, pause, percent};
use crate::flow::{Change, Leased, Limits, Polled, Span};
use crate::planted_faults::Plant;
use crate::received::id;
use crate::resources::{JOBS, JOBS_BYTES_MAX};
use crate::scene::{Phase, SimulationState};

/// The limits under which the queue drains.
const LAST_LIMITS: Limits = Limits {
    is_paused: false,
    leased: Some(8),
    per_key: Some(4),
};

/// A number from 1 to `most`.
fn up_to(most: u64) -> u32 {
    1 + u32::try_from(below(most)).unwrap()
}

impl Client {
    /// Whether [`JOBS`] exists, and so this run uses flow control and the cluster's format has it.
    pub(crate) fn has_flow_control(&self) -> bool {
        self.cluster.catalog().queues.contains_key(JOBS)
    }

    /// Runs the operator, the producer and the workers of a node.
    pub(crate) async fn use_flow_control(self) {
        if self.scene.flow.borrow().is_on {
            let (operator, producer) = (self.limit_workers(), self.publish_batches());
            tokio::join!(operator, producer, self.work(), self.work());
        }
    }

    /// Creates the queue, changes its limits under load, and resumes it at the end.
    async fn limit_workers(&self) {
        while self.phase() != Phase::Done {
            pause(400).await;
            let Some(catalog) = self.catalog().filter(|it| it.has(Feature::FlowControl)) else {
                continue;
            };
            let present = catalog.queues.get(JOBS).map(|it| &it.settings);
            let base = present.map(|it| it.version);
            match self.phase() {
                Phase::Load if present.is_none() || percent(4) => {
                    let limits = Limits {
                        is_paused: percent(20),
                        leased: percent(80).then(|| 1 + up_to(7)),
                        per_key: percent(85).then(|| up_to(3)),
                    };
                    self.set_limits(limits, base).await;
                }
                Phase::Drain if present.is_some_and(|it| it.config != self.config(LAST_LIMITS)) => {
                    self.set_limits(LAST_LIMITS, base).await;
                }
                _ => {}
            }
        }
    }

    /// The configuration with these limits, or with others if a violation is planted.
    fn config(&self, mut limits: Limits) -> QueueConfig {
        match (self.scene.plant.get(), self.phase()) {
            (Some(Plant::Limit), _) => limits.leased = limits.leased.map(|it| it + 1),
            (Some(Plant::Tenant), _) => limits.per_key = limits.per_key.map(|it| it + 1),
            (Some(Plant::Pause), _) => limits.is_paused = false,
            (Some(Plant::Starve), Phase::Load) | (Some(Plant::Resume), Phase::Drain) => {
                limits.is_paused = true;
            }
            _ => {}
        }
        QueueConfig {
            kind: QueueKind::Fair,
            max_bytes: Some(JOBS_BYTES_MAX),
            paused: limits.is_paused,
            max_leased: limits.leased,
            max_leased_per_key: limits.per_key,
            ..QueueConfig::default()
        }
    }

    async fn set_limits(&self, limits: Limits, base: Option<Revision>) {
        let put = CatalogCommand::PutQueue {
            name: name(JOBS),
            config: self.config(limits),
            group: GroupId::DATA,
            among: Vec::new(),
            expect: base.map_or(Expect::Absent, Expect::Version),
        };

        let (node, base) = (self.node, base.unwrap_or_default());
        let place = self.scene.flow.borrow().changes.len();
        self.scene.flow.borrow_mut().changes.push(Change {
            limits,
            base,
            asked_at: self.scene.history.tick(),
            confirmed: None,
        });
        self.scene
            .log(format!("node {node}: {JOBS} is to have {limits:?}"));

        let proposal = Proposal::bare(Command::from(put));
        if let Ok(Outcome::Queue { queue, .. }) =
            self.cluster.commit(GroupId::CATALOG, proposal).await
            && queue.settings.version > base
        {
            let confirmed = (queue.settings.version, self.scene.history.tick());
            self.scene.flow.borrow_mut().changes[place].confirmed = Some(confirmed);
            self.scene
                .log(format!("node {node}: {JOBS} has {limits:?}"));
        }
    }

    async fn work(&self) {
        while self.phase() != Phase::Done {
            pause(200).await;
            if !self.has_flow_control() {
                continue;
            }
            let mut receipts = self.take_jobs().await;
            while !receipts.is_empty() {
                receipts = self.do_jobs(receipts).await;
            }
        }
    }

    fn job_request(&self, wait_seconds: u32) -> ReceiveRequest {
        // No single response then shows the planted excess.
        let is_single = matches!(self.scene.plant.get(), Some(Plant::Limit | Plant::Tenant));
        ReceiveRequest {
            max: if is_single { 1 } else { up_to(6) },
            max_per_key: None,
            wait_seconds: Some(wait_seconds),
            visibility_seconds: Some(up_to(3)),
            untried: false,
        }
    }

    async fn take_jobs(&self) -> Vec<Receipt> {
        let wait_seconds = u32::from(percent(85));
        let (mut poll, began) = (Poll::begin(&self.scene), Instant::now());
        let request = self.job_request(wait_seconds);
        let messaging = self.service.messaging();
        let messages = match messaging.receive(&CLIENT, JOBS, request, pending).await {
            Ok(received) => received.messages,
            Err(ServiceError::Refused(Refusal::QueueMoving(_)) | ServiceError::Unavailable(_)) => {
                return Vec::new();
            }
            Err(denied) => {
                let what = format!("a receive from {JOBS} is refused: {denied}");
                self.scene.report_wrong(what);
                return Vec::new();
            }
        };

        let has_waited = began.elapsed() >= Duration::from_secs(1) && wait_seconds > 0;
        let receipts = self.note_jobs(&mut poll, &messages);
        // After a restart, only a fresh catalog shows whether the queue is moving.
        if receipts.is_empty() && has_waited && self.cluster.fresh().await.is_ok() {
            self.scene.note_interruptions();
            poll.polled = Polled::WaitedOut;
        }
        receipts
    }

    fn note_jobs(&self, poll: &mut Poll<'_>, messages: &[LeasedEvent]) -> Vec<Receipt> {
        let receive = poll.span();
        if messages.is_empty() {
            poll.polled = Polled::Empty;
        }
        for message in messages {
            self.scene.received(self.node, JOBS, message, receive.from);
            let receipt = message.lease.receipt;
            let leased = Leased {
                id: id(&message.event),
                receipt,
                receive,
                held_at: None,
                acked_at: None,
            };
            let leases = &mut self.scene.flow.borrow_mut().leases;
            leases.insert((receipt.sequence, receipt.receive_count), leased);
        }
        messages.iter().map(|it| it.lease.receipt).collect()
    }

    /// Returns the leases that came with the acks.
    async fn do_jobs(&self, mut receipts: Vec<Receipt>) -> Vec<Receipt> {
        if self.phase() == Phase::Load {
            pause(300).await;
            if percent(15) {
                let extend = SettleAction::Extend {
                    seconds: 2,
                    is_late: false,
                };
                self.settle_jobs(receipts.clone(), extend).await;
                pause(500).await;
            }
            receipts.retain(|_| !percent(4));
            let failed = Vec::from_iter(receipts.extract_if(.., |_| percent(10)));
            if !failed.is_empty() {
                let nack = SettleAction::nack(Some(below(2)));
                self.settle_jobs(failed, nack).await;
            }
        }

        if percent(40) {
            return self.exchange_jobs(receipts).await;
        }
        let acked = self.settle_jobs(receipts, SettleAction::ACK).await;
        self.note_done(&acked);
        Vec::new()
    }

    /// Returns the receipts that were settled.
    async fn settle_jobs(&self, receipts: Vec<Receipt>, how: SettleAction) -> Vec<Receipt> {
        let asked_at = self.scene.history.tick();
        let settled = self.settle(JOBS, receipts, how).await;
        self.update(&settled, |it| it.held_at = Some(asked_at));
        settled
    }

    async fn exchange_jobs(&self, receipts: Vec<Receipt>) -> Vec<Receipt> {
        let mut poll = Poll::begin(&self.scene);
        let asked = receipts.iter().copied().map(Some).collect();
        let (messaging, request) = (self.service.messaging(), self.job_request(1));
        let exchanged = messaging.ack_before_receive(
            CLIENT,
            JOBS,
            asked,
            request,
            true,
            std::future::pending(),
        );
        let Ok((settled, received)) = exchanged.await else {
            return Vec::new();
        };
        let acked = (0..)
            .zip(receipts)
            .filter(|(at, _)| settled.failed.iter().all(|it| it.0 != *at));
        let acked = Vec::from_iter(acked.map(|it| it.1));
        self.update(&acked, |it| it.held_at = Some(poll.asked_at));
        self.note_done(&acked);
        self.note_jobs(&mut poll, &received.messages)
    }

    fn note_done(&self, acked: &[Receipt]) {
        self.note_acked(JOBS, acked);
        let answered_at = self.scene.history.tick();
        self.update(acked, |it| it.acked_at = Some(answered_at));
    }

    fn update(&self, receipts: &[Receipt], change: impl Fn(&mut Leased)) {
        let leases = &mut self.scene.flow.borrow_mut().leases;
        for it in receipts {
            change(leases.get_mut(&(it.sequence, it.receive_count)).unwrap());
        }
    }
}

/// A receive in flight. It is recorded when dropped, so also if its node dies.
struct Poll<'a> {
    scene: &'a SimulationState,
    asked_at: u64,
    polled: Polled,
}

impl<'a> Poll<'a> {
    fn begin(scene: &'a SimulationState) -> Self {
        Self {
            scene,
            asked_at: scene.history.tick(),
            polled: Polled::MayHaveLeased,
        }
    }

    fn span(&self) -> Span {
        Span {
            from: self.asked_at,
            until: self.scene.history.tick(),
        }
    }
}

impl Drop for Poll<'_> {
    fn drop(&mut self) {
        let poll = (self.span(), self.polled);
        self.scene.flow.borrow_mut().polls.push(poll);
    }
}

//! Consumers that receive messages, and then ack, nack, extend or abandon them.

use std::future::pending;

use millrace_model::messaging::receipt::Receipt;
use millrace_model::ports::LeasedEvent;
use millrace_model::{Feature, Refusal};
use millrace_service::{ReceiveRequest, Received, ServiceError, SettleAction};
use millrace_tests::Fact;

use crate::backoffs::always_fails;
use crate::client::{CLIENT, Client, below, pause, percent};
use crate::planted_faults::Plant;
use crate::resources::{CORRECTED, DEAD, FOUR, ONE, QUEUES, THREE, TIMES};
use crate::scene::Phase;

impl Client {
    pub(crate) async fn consume_all(self) {
        while self.phase() != Phase::Done {
            pause(100).await;
            if self.catalog().is_none() {
                continue;
            }
            let queue = QUEUES[usize::try_from(below(QUEUES.len() as u64)).unwrap()];
            // Leave most dead letters for a redrive, and most incorrect messages for a redo.
            let is_left = [DEAD, CORRECTED].contains(&queue);
            if is_left && self.phase() == Phase::Load && percent(80) {
                continue;
            }
            let mut messages = self.receive(queue).await;
            while !messages.is_empty() {
                messages = self.treat(queue, &messages).await;
            }
        }
    }

    async fn receive(&self, queue: &str) -> Vec<LeasedEvent> {
        let most = match self.phase() {
            Phase::Drain => 64,
            _ => 16,
        };
        let max_per_key = self.choose_max_per_key(queue);
        let request = ReceiveRequest {
            max: 1 + u32::try_from(below(most)).unwrap(),
            wait_seconds: Some(u32::try_from(below(2)).unwrap()),
            visibility_seconds: Some(1 + u32::try_from(below(4)).unwrap()),
            max_per_key: max_per_key.filter(|_| self.scene.plant.get() != Some(Plant::Portion)),
            untried: false,
        };

        let asked_at = self.scene.history.tick();
        let received = self
            .service
            .messaging()
            .receive(&CLIENT, queue, request, pending);
        match received.await {
            Ok(Received { messages, .. }) => {
                self.scene.check_max_per_key(&messages, max_per_key);
                self.note_received(queue, &messages, (request, asked_at))
                    .await;
                messages
            }
            // A node was unreachable for longer than the request's timeout.
            Err(ServiceError::Refused(Refusal::QueueMoving(_)) | ServiceError::Unavailable(_)) => {
                Vec::new()
            }
            Err(denied) => {
                let what = format!("a receive from {queue} is refused: {denied}");
                self.scene.report_wrong(what);
                Vec::new()
            }
        }
    }

    fn choose_max_per_key(&self, queue: &str) -> Option<u32> {
        let is_limited = queue == THREE && self.has_flow_control() && percent(40);
        is_limited.then(|| 1 + u32::from(percent(30)))
    }

    async fn note_received(
        &self,
        queue: &str,
        messages: &[LeasedEvent],
        (request, asked_at): (ReceiveRequest, u64),
    ) {
        let lost = if queue == TIMES {
            Plant::Missed
        } else {
            Plant::Lost
        };
        for message in messages {
            if let Some(seconds) = request.visibility_seconds.filter(|_| queue == ONE) {
                self.scene.backoffs.borrow_mut().note_lease(
                    &message.lease,
                    seconds,
                    self.scene.now_ms.get(),
                );
            }
            if message.lease.receipt.receive_count == 1 && self.scene.is_planted(lost) {
                self.ack(queue, vec![message.lease.receipt]).await;
                continue;
            }
            self.scene.received(self.node, queue, message, asked_at);
            self.plant_copy(queue, message).await;
        }
    }

    /// Plants a duplicate: a scheduled event, or a dead letter that is also in its source queue.
    /// Without an idempotency key, being in both queues is allowed.
    async fn plant_copy(&self, queue: &str, message: &LeasedEvent) {
        if queue == TIMES && self.scene.is_planted(Plant::Again) {
            self.send_planted(TIMES, message.event.clone()).await;
        }
        let is_once = queue == DEAD && self.scene.is_once(&message.event);
        if is_once && self.scene.is_planted(Plant::Copy) {
            self.send_planted(FOUR, message.event.clone()).await;
        }
    }

    /// Returns the messages that came with the acks.
    async fn treat(&self, queue: &str, messages: &[LeasedEvent]) -> Vec<LeasedEvent> {
        let receipts = messages.iter().map(|message| message.lease.receipt);
        let mut kept: Vec<_> = receipts.collect();
        if self.scene.plant.get() == Some(Plant::Drain) && self.scene.disks.get().are_full() {
            return Vec::new();
        }

        let backs_off = self
            .catalog()
            .is_some_and(|it| it.has(Feature::FailingMessages));
        if queue == ONE && backs_off && self.has_flow_control() {
            let failed = kept.extract_if(.., |it| always_fails(it)).collect();
            let delay = (self.scene.plant.get() == Some(Plant::Spin)).then_some(0);
            let failed = self.settle(ONE, failed, SettleAction::nack(delay)).await;
            self.scene.backoffs.borrow_mut().note_failures(&failed);
        }

        if self.phase() != Phase::Drain {
            let careless = if queue == FOUR { 35 } else { 15 };
            kept.retain(|_| !percent(careless));
            let returned = kept.extract_if(.., |_| percent(careless));
            self.nack(queue, returned.collect()).await;
            if percent(15) {
                self.extend(queue, kept.clone()).await;
                pause(500).await;
            }
        }

        let acked = if self.scene.is_planted(Plant::Back) {
            kept
        } else if percent(30) {
            return self.exchange(queue, kept).await;
        } else {
            self.ack(queue, kept).await
        };
        self.note_acked(queue, &acked);
        Vec::new()
    }

    async fn exchange(&self, queue: &str, receipts: Vec<Receipt>) -> Vec<LeasedEvent> {
        if queue == THREE {
            self.scene.acking(&receipts);
        }
        let request = ReceiveRequest {
            max: 8,
            wait_seconds: None,
            visibility_seconds: Some(2),
            max_per_key: self.choose_max_per_key(queue),
            untried: false,
        };
        let (asked, asked_at) = (
            receipts.iter().copied().map(Some).collect(),
            self.scene.history.tick(),
        );
        let Ok((settled, received)) = self
            .service
            .messaging()
            .ack_before_receive(CLIENT, queue, asked, request, true, std::future::pending())
            .await
        else {
            return Vec::new();
        };

        let acked = (0..)
            .zip(receipts)
            .filter(|(at, _)| settled.failed.iter().all(|it| it.0 != *at));
        self.note_acked(queue, &Vec::from_iter(acked.map(|it| it.1)));
        self.scene
            .check_max_per_key(&received.messages, request.max_per_key);
        self.note_received(queue, &received.messages, (request, asked_at))
            .await;
        received.messages
    }

    /// Returns the receipts whose acks were confirmed.
    async fn ack(&self, queue: &str, receipts: Vec<Receipt>) -> Vec<Receipt> {
        if queue == THREE {
            self.scene.acking(&receipts);
        }
        self.settle(queue, receipts, SettleAction::ACK).await
    }

    /// Returns the receipts that were settled.
    pub(crate) async fn settle(
        &self,
        queue: &str,
        mut receipts: Vec<Receipt>,
        settling: SettleAction,
    ) -> Vec<Receipt> {
        let asked = receipts.iter().copied().map(Some).collect();
        let Ok(settled) = self
            .service
            .messaging()
            .settle(CLIENT, queue, asked, settling)
            .await
        else {
            return Vec::new();
        };
        let failed: Vec<u32> = settled.failed.iter().map(|(place, _)| *place).collect();
        let mut places = 0..;
        receipts.retain(|_| places.next().is_some_and(|place| !failed.contains(&place)));
        receipts
    }

    pub(crate) fn note_acked(&self, queue: &str, receipts: &[Receipt]) {
        let answered_at = self.scene.history.tick();
        for receipt in receipts {
            let (node, sequence) = (self.node, receipt.sequence);
            self.scene
                .log(format!("node {node}: acked {sequence} of {queue}"));
            self.scene.history.record(Fact::Acked {
                queue: queue.to_string(),
                sequence,
                answered_at,
            });
        }
    }

    async fn nack(&self, queue: &str, receipts: Vec<Receipt>) {
        if queue == FOUR && self.has_flow_control() && percent(50) {
            return self.nack_with_reason(receipts).await;
        }
        let settling = match below(4) {
            0 if queue == FOUR => SettleAction::Reject(None),
            1 => SettleAction::nack(None),
            _ => SettleAction::nack(Some(below(3))),
        };
        self.settle(queue, receipts, settling).await;
    }

    async fn nack_with_reason(&self, receipts: Vec<Receipt>) {
        let (reason, reasons) = (format!("failure {}", below(1 << 32)), &self.scene.reasons);
        reasons.borrow_mut().note_nack(&receipts, &reason, false);
        let nack = SettleAction::Nack {
            delay_seconds: Some(0),
            reason: (self.scene.plant.get() != Some(Plant::Reason)).then(|| reason.clone()),
        };
        let nacked = self.settle(FOUR, receipts, nack).await;
        reasons.borrow_mut().note_nack(&nacked, &reason, true);
    }

    async fn extend(&self, queue: &str, receipts: Vec<Receipt>) {
        self.settle(
            queue,
            receipts,
            SettleAction::Extend {
                seconds: 2,
                is_late: false,
            },
        )
        .await;
    }
}

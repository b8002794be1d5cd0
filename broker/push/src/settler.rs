//! Settles what was pushed, many messages at once.

use std::time::Duration;

use futures::future::join_all;
use millrace_model::{Receipt, limit};
use millrace_service::{Principal, Service, SettleAction};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// How long settling is retried, for example while there is no majority. The leases last longer.
pub(crate) const SETTLE_MAX: Duration = Duration::from_secs(10);

const TRY_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The most messages that are settled at once.
const AT_ONCE: usize = limit::RECEIVE_MESSAGES_MAX as usize;

/// A pushed message, and how to settle it.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) receipt: Receipt,
    pub(crate) settling: SettleAction,
}

/// Settles messages of a queue until the channel closes. Messages that arrive while a command is
/// under way are batched into the next one.
pub(crate) async fn run(service: Service, queue: String, mut done: mpsc::Receiver<Done>) {
    let mut batch = Vec::new();
    while done.recv_many(&mut batch, AT_ONCE).await > 0 {
        let groups = grouped(batch.drain(..));
        let settled = groups.into_iter();
        join_all(settled.map(|(how, receipts)| settle(&service, &queue, receipts, how))).await;
    }
}

/// Groups the receipts by how they are settled.
fn grouped(batch: impl Iterator<Item = Done>) -> Vec<(SettleAction, Vec<Receipt>)> {
    let mut groups: Vec<(SettleAction, Vec<Receipt>)> = Vec::new();
    for Done { receipt, settling } in batch {
        match groups.iter_mut().find(|(how, _)| *how == settling) {
            Some((_, receipts)) => receipts.push(receipt),
            None => groups.push((settling, vec![receipt])),
        }
    }
    groups
}

/// Settles messages, with retries. A message that cannot be settled comes back when its lease ends.
pub(crate) async fn settle(
    service: &Service,
    queue: &str,
    receipts: Vec<Receipt>,
    how: SettleAction,
) {
    let until = Instant::now() + SETTLE_MAX;
    let receipts: Vec<_> = receipts.into_iter().map(Some).collect();
    loop {
        let settled =
            service
                .messaging()
                .settle(Principal::BROKER, queue, receipts.clone(), how.clone());
        let Err(denied) = settled.await else {
            return;
        };
        if Instant::now() >= until || denied.code() == "queue_not_found" {
            return tracing::debug!(queue, code = denied.code(), "cannot settle pushed messages");
        }
        tokio::time::sleep(TRY_AGAIN_AFTER).await;
    }
}

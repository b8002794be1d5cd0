//! Looks after the messages that a link has received and cannot store, so that waiting uses up none
//! of their attempts at the source.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::pull::{Batch, Puller, receipts};
use crate::source::{SourceMessage, VISIBILITY_SECONDS};

/// Most messages that a link holds. The leases of further ones expire.
const HELD_MAX: usize = 2_000;

/// How often messages are tried that wait for the destination.
const TICK: Duration = Duration::from_secs(1);

/// How often rejected ones are tried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A lease is renewed when it has less time left.
const RENEW_WITHIN: Duration = Duration::from_secs(20);

/// A message with less time left is not stored, since a consumer there may get it first.
const MARGIN: Duration = Duration::from_secs(2);

/// The time for a source to notice that a stopped link has closed its long polls. A message that
/// is released sooner can be leased to one of them, and lose an attempt.
const DISCONNECT_TIME: Duration = Duration::from_millis(500);

impl Puller {
    /// Releases the `blocked` messages if the source allows it, and holds the others. A released
    /// message that is `rejected` would come back at once.
    pub(super) async fn put_back(
        &self,
        rejected: Vec<SourceMessage>,
        mut blocked: Vec<SourceMessage>,
    ) {
        self.release(&mut blocked).await;
        if rejected.is_empty() && blocked.is_empty() {
            return;
        }

        let mut held = self.held.lock().await;
        self.is_blocked.fetch_or(!blocked.is_empty(), Relaxed);
        let free = HELD_MAX - held.len();
        let messages = rejected.into_iter().chain(blocked).take(free);
        held.extend(messages.map_while(|message| message.detached(&self.worker)));
    }

    /// Retries the held messages and renews their leases, until the link stops.
    pub(super) async fn keep_held(&self) {
        let mut tried_at = Instant::now();
        while self.worker.unless_stopped(sleep(TICK)).await.is_some() {
            if !self.is_blocked() && tried_at.elapsed() < RETRY_INTERVAL {
                continue;
            }

            let mut held = self.held.lock().await;
            tried_at = Instant::now();
            held.retain(|message| message.leased_until > tried_at + MARGIN);

            let mut batch = Batch::new(std::mem::take(&mut *held));
            let is_blocked = self.transfer(&mut batch).await.is_err();
            self.is_blocked.store(is_blocked, Relaxed);
            if batch.moved > 0 && batch.rejected.is_empty() && !is_blocked {
                self.clear_message_error();
            }

            held.extend(batch.rejected.into_iter().chain(batch.open));

            // Before a lease expires, renew it, or else return the message to its source.
            let is_due =
                |message: &SourceMessage| message.leased_until < Instant::now() + RENEW_WITHIN;
            if held.iter().any(is_due) {
                let is_kept = self.extend(&mut held).await || self.release(&mut held).await;
                self.can_keep.store(is_kept, Relaxed);
            }
        }
    }

    pub(super) async fn release_held(&self) {
        let mut held = self.held.lock().await;
        if !held.is_empty() {
            sleep(DISCONNECT_TIME).await;
            self.release(&mut held).await;
        }
    }

    /// Empties `messages` if the source takes them back, and returns whether it did.
    async fn release(&self, messages: &mut Vec<SourceMessage>) -> bool {
        for part in receipts(messages).chunks(self.part_size()) {
            if self.source.release(&self.worker, part).await.is_err() {
                return false;
            }
        }
        messages.clear();
        true
    }

    /// Renews the leases, and drops the messages whose lease is gone. Returns whether it could.
    async fn extend(&self, messages: &mut Vec<SourceMessage>) -> bool {
        let mut is_kept = true;
        for part in messages.chunks_mut(self.part_size()) {
            let now = Instant::now();
            let receipts = receipts(part);
            let Ok(results) = self.source.extend(&self.worker, &receipts).await else {
                is_kept = false;
                break;
            };
            for (message, is_leased) in part.iter_mut().zip(results) {
                let seconds = if is_leased { VISIBILITY_SECONDS } else { 0 };
                message.leased_until = now + Duration::from_secs(seconds.into());
            }
        }

        messages.retain(|message| message.leased_until > Instant::now());
        is_kept
    }

    fn part_size(&self) -> usize {
        self.source.limits(&self.worker).batch as usize
    }
}

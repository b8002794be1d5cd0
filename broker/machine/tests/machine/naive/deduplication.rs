//! The model of idempotency keys and deduplication ids.

use millrace_model::log::command::EventOptions;
use millrace_model::log::outcome::Accepted;
use millrace_model::{DeduplicationKey, Feature, KeyScope, QueueId, Refusal, Timestamp};

use super::Naive;

/// The owner of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyOwner {
    Request,
    Event,
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    scope: KeyScope,
    by: KeyOwner,
    key: DeduplicationKey,
    expires: Timestamp,
    outcome: Vec<Result<Accepted, Refusal>>,
}

/// A key with its window.
type KeyWindow = Option<(DeduplicationKey, u64)>;

impl Naive {
    /// Returns the recorded result for a key, unless it has expired.
    pub(super) fn lookup(
        &self,
        scope: KeyScope,
        key_window: KeyWindow,
    ) -> Option<Result<Vec<Result<Accepted, Refusal>>, Refusal>> {
        let (key, _) = key_window?;
        let mut seen = self.records.iter();
        let seen = seen.find(|seen| {
            seen.scope == scope && seen.key.key == key.key && self.at < seen.expires
        })?;
        Some(if seen.key.request == key.request {
            Ok(seen.outcome.clone())
        } else {
            Err(Refusal::KeyReused)
        })
    }

    pub(super) fn record(
        &mut self,
        scope: KeyScope,
        by: KeyOwner,
        key_window: KeyWindow,
        outcome: &[Result<Accepted, Refusal>],
    ) {
        if let Some((key, window_ms)) = key_window
            && outcome.iter().any(Result::is_ok)
        {
            self.records.push(Record {
                scope,
                by,
                key,
                expires: self.at.plus_ms(window_ms),
                outcome: outcome.to_vec(),
            });
        }
    }

    /// Calls `accept`, unless the event's deduplication id is known.
    pub(super) fn once(
        &mut self,
        scope: KeyScope,
        options: &EventOptions,
        accept: impl FnOnce(&mut Self) -> Result<Accepted, Refusal>,
    ) -> Result<Accepted, Refusal> {
        let key_window = options.once.map(|once| (once.key, once.window_ms));
        if let Some(seen) = self.lookup(scope, key_window) {
            let mut first = seen?.remove(0)?;
            first.is_duplicate = true;
            return Ok(first);
        }
        let result = accept(self);
        let results = std::slice::from_ref(&result);
        self.record(scope, KeyOwner::Event, key_window, results);
        result
    }

    /// Releases the ids of the `purged` entries, or at format 1 of all events of the queue. The
    /// keys of requests stay.
    pub(super) fn forget_events(&mut self, queue: QueueId, purged: &[u64]) {
        let own = (KeyScope::Queue(queue), KeyOwner::Event);
        let is_exact = self.format.has(Feature::ExactPurge);
        self.records.retain(|seen| {
            let mut accepted = seen.outcome.iter().flatten();
            let is_purged = !is_exact || accepted.all(|it| purged.contains(&it.sequence));
            (seen.scope, seen.by) != own || !is_purged
        });
    }
}

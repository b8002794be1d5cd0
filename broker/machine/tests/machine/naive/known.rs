//! What requests and events are known by, for a while.

use millrace_model::log::command::EventOptions;
use millrace_model::log::outcome::Accepted;
use millrace_model::{DeduplicationKey, Feature, KeyScope, QueueId, Refusal, Timestamp};

use super::Naive;

/// What has a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ByWhat {
    Request,
    Event,
}

#[derive(Clone, Debug)]
pub(super) struct Remembered {
    scope: KeyScope,
    by: ByWhat,
    key: DeduplicationKey,
    expires: Timestamp,
    outcome: Vec<Result<Accepted, Refusal>>,
}

/// A key with its window.
type Asked = Option<(DeduplicationKey, u64)>;

impl Naive {
    /// What was answered to a key within its window.
    pub(super) fn recall(
        &self,
        scope: KeyScope,
        asked: Asked,
    ) -> Option<Result<Vec<Result<Accepted, Refusal>>, Refusal>> {
        let (key, _) = asked?;
        let mut seen = self.remembered.iter();
        let seen = seen.find(|seen| {
            seen.scope == scope && seen.key.key == key.key && self.at < seen.expires
        })?;
        Some(if seen.key.request == key.request {
            Ok(seen.outcome.clone())
        } else {
            Err(Refusal::KeyReused)
        })
    }

    pub(super) fn remember(
        &mut self,
        (scope, by): (KeyScope, ByWhat),
        asked: Asked,
        outcome: &[Result<Accepted, Refusal>],
    ) {
        if let Some((key, window_ms)) = asked
            && outcome.iter().any(Result::is_ok)
        {
            self.remembered.push(Remembered {
                scope,
                by,
                key,
                expires: self.at.plus_ms(window_ms),
                outcome: outcome.to_vec(),
            });
        }
    }

    /// Does `accept`, unless the event's own key was seen.
    pub(super) fn once(
        &mut self,
        scope: KeyScope,
        options: &EventOptions,
        accept: impl FnOnce(&mut Self) -> Result<Accepted, Refusal>,
    ) -> Result<Accepted, Refusal> {
        let asked = options.once.map(|once| (once.key, once.window_ms));
        if let Some(seen) = self.recall(scope, asked) {
            let mut first = seen?.remove(0)?;
            first.is_duplicate = true;
            return Ok(first);
        }
        let result = accept(self);
        let results = std::slice::from_ref(&result);
        self.remember((scope, ByWhat::Event), asked, results);
        result
    }

    /// A purge forgets the ids of the `purged` entries; at format 1, of all events of the queue.
    /// Requests stay known.
    pub(super) fn forget_events(&mut self, queue: QueueId, purged: &[u64]) {
        let own = (KeyScope::Queue(queue), ByWhat::Event);
        let is_exact = self.format.has(Feature::ExactPurge);
        self.remembered.retain(|seen| {
            let mut accepted = seen.outcome.iter().flatten();
            let is_purged = !is_exact || accepted.all(|it| purged.contains(&it.sequence));
            (seen.scope, seen.by) != own || !is_purged
        });
    }
}

//! Idempotency keys of requests that carry no events, such as a purge or a redrive.

use millrace_model::base::digest::Digester;
use millrace_model::catalog::{Queue, Topic};
use millrace_model::log::command::{EventDeduplication, IdempotentCommand, TypedCommand};
use millrace_model::log::outcome::Accepted;
use millrace_model::{
    Command, DeduplicationKey, Feature, GroupId, KeyScope, Outcome, Proposal, Query, Refusal,
};

use crate::context::commit::GroupResult;
use crate::{Context, ServiceError};

/// A client's key together with its request. The same key with another request is another key:
/// clients of release 0.1.0, which ignored the key here, may use one key for several requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotencyKey([u8; 16]);

impl IdempotencyKey {
    /// Derives the key of a request to `path` with this body.
    #[must_use]
    pub fn new(key: &[u8], path: &str, body: &[u8]) -> Self {
        let mut digester = Digester::default();
        digester.row(path.as_bytes(), body);
        digester.row(b"key", key);
        Self::of(&digester)
    }

    /// Derives the key of one command of a request that needs several.
    pub(crate) fn step(self, number: u64) -> Self {
        let mut digester = Digester::default();
        digester.row(&self.0, &number.to_be_bytes());
        Self::of(&digester)
    }

    pub(crate) fn digests(self) -> DeduplicationKey {
        DeduplicationKey {
            key: self.0,
            request: 0,
        }
    }

    fn of(digester: &Digester) -> Self {
        let digest = digester.finish().0;
        Self(std::array::from_fn(|at| digest[at]))
    }
}

/// Where a command is committed, and the key under which it runs once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    group: GroupId,
    scope: KeyScope,
    /// `None` without a key, without a window, and in a cluster whose format lacks the command.
    once: Option<EventDeduplication>,
    /// The group that a moving queue has left. It hands its keys over last.
    old_group: Option<GroupId>,
}

/// The result of a command that may have run before.
#[derive(Debug)]
pub(crate) enum Execution<T> {
    First(T),
    /// The record of the first run: see [`IdempotentCommand`].
    Repeat(Vec<u64>),
}

impl<T> Execution<T> {
    /// Returns the result of a command that had no key.
    pub(crate) fn first(self) -> Result<T, ServiceError> {
        match self {
            Self::First(result) => Ok(result),
            Self::Repeat(_) => Err(ServiceError::bug(
                "a command without an idempotency key was reported as repeated",
            )),
        }
    }
}

impl Execution<u64> {
    /// Returns the result of a command that counts what it did.
    pub(crate) fn count(self) -> Result<u64, ServiceError> {
        match self {
            Self::First(count) => Ok(count),
            Self::Repeat(record) => Ok(numbers::<1>(&record)?[0]),
        }
    }
}

/// Returns the numbers of a record whose length is known.
pub(crate) fn numbers<const N: usize>(record: &[u64]) -> Result<[u64; N], ServiceError> {
    let numbers = record.try_into();
    numbers.map_err(|_| ServiceError::bug("an idempotency key holds the record of another command"))
}

impl Context {
    pub(crate) fn queue_target(&self, queue: &Queue, key: Option<IdempotencyKey>) -> Target {
        Target {
            group: queue.group,
            scope: KeyScope::Queue(queue.id),
            once: self.once(key, queue.settings.config.deduplication_seconds),
            old_group: queue
                .moving
                .filter(|moving| moving.handover_started)
                .map(|moving| moving.from),
        }
    }

    pub(crate) fn topic_target(&self, topic: &Topic, key: Option<IdempotencyKey>) -> Target {
        Target {
            group: topic.group,
            scope: KeyScope::Topic(topic.id),
            once: self.once(key, topic.settings.config.deduplication_seconds),
            old_group: None,
        }
    }

    fn once(&self, key: Option<IdempotencyKey>, seconds: u64) -> Option<EventDeduplication> {
        let key = key?;
        if seconds == 0 || !self.full_catalog().has(Feature::KeyedRequests) {
            return None;
        }

        Some(EventDeduplication {
            key: key.digests(),
            window_ms: seconds * 1_000,
        })
    }

    /// Commits a command, unless its key was seen. `context` goes in front of its record.
    pub(crate) async fn commit_keyed<C: TypedCommand>(
        &self,
        target: Target,
        context: &[u64],
        proposal: Proposal<C>,
    ) -> GroupResult<Execution<C::Outcome>> {
        let Some(once) = target.once else {
            let outcome = self.commit(target.group, proposal).await?;
            return Ok(outcome.map(Execution::First));
        };

        // During a move, the key may still be stored in the old group.
        if let Some(group) = target.old_group {
            match self.record_in(group, target, true).await? {
                Ok(None) => {}
                Ok(Some(record)) => return Ok(Ok(Execution::Repeat(record))),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }

        let command = Command::Idempotent(IdempotentCommand {
            scope: target.scope,
            once,
            context: context.to_vec(),
            command: Some(Box::new(proposal.command.into())),
        });
        let payloads = proposal.payloads;
        let read = |outcome: Outcome| match record(&outcome) {
            Some(record) => Some(Execution::Repeat(record)),
            None => C::from_outcome(outcome).map(Execution::First),
        };
        self.commit_any(target.group, Proposal { command, payloads }, read)
            .await
    }

    /// Commits a command without payloads in the group of `queue`, unless `key` was seen there.
    pub(crate) fn commit_once<C: TypedCommand>(
        &self,
        queue: &Queue,
        key: Option<IdempotencyKey>,
        command: C,
    ) -> impl Future<Output = GroupResult<Execution<C::Outcome>>> {
        self.commit_keyed(self.queue_target(queue, key), &[], Proposal::bare(command))
    }

    /// Records `context` under a topic's key, unless the key was seen. Returns the context of the
    /// first request.
    pub(crate) async fn first_context(
        &self,
        target: Target,
        context: Vec<u64>,
    ) -> Result<Vec<u64>, ServiceError> {
        let Some(once) = target.once else {
            return Ok(context);
        };
        let proposal = Proposal::bare(Command::Idempotent(IdempotentCommand {
            scope: target.scope,
            once,
            context,
            command: None,
        }));
        let first = self.commit_any(target.group, proposal, |outcome| record(&outcome));
        Ok(first.await??)
    }

    /// Returns the record that a topic has under the key, if any.
    pub(crate) async fn find_earlier_record(
        &self,
        target: Target,
    ) -> Result<Option<Vec<u64>>, ServiceError> {
        Ok(self.record_in(target.group, target, false).await??)
    }

    async fn record_in(
        &self,
        group: GroupId,
        target: Target,
        has_left: bool,
    ) -> GroupResult<Option<Vec<u64>>> {
        let Some(once) = target.once else {
            return Ok(Ok(None));
        };
        let results = self.results_of_key(group, target.scope, once.key, has_left);
        Ok(results.await?.map(|results| {
            let accepted = results?.into_iter().flatten();
            Some(accepted.map(|result| result.sequence).collect())
        }))
    }

    /// Returns the results that `group` has recorded for an idempotency key, one for each event.
    /// With `has_left`, the query is refused until the topic or queue has left that group.
    pub(crate) async fn results_of_key(
        &self,
        group: GroupId,
        scope: KeyScope,
        key: DeduplicationKey,
        has_left: bool,
    ) -> GroupResult<Option<Vec<Result<Accepted, Refusal>>>> {
        let query = Query::IdempotentResult {
            scope,
            key,
            has_left,
        };
        self.read(group, query).await
    }
}

fn record(outcome: &Outcome) -> Option<Vec<u64>> {
    match outcome {
        Outcome::Accepted(results) => Some(
            results
                .iter()
                .flatten()
                .map(|result| result.sequence)
                .collect(),
        ),
        _ => None,
    }
}

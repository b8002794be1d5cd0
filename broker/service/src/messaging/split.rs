//! Stores a split body for a log shipper, which reads only the status, and repeats or drops a whole
//! request.
//!
//! The records are stored in *parts* of the size of a batch, one after the other, so that memory and
//! log entries stay small. Only the first part can meet a limit. Each part has an idempotency key,
//! by which this node retries it after a failover, and by which a repeat of a request that failed
//! midway skips what was stored.

mod capacity;
mod unfinished;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::base::digest;
use millrace_model::catalog::{Queue, Topic};
use millrace_model::log::command::{Publish, SplitPart, Transferred, TypedCommand};
use millrace_model::{
    Command, DeduplicationKey, Feature, GroupId, KeyScope, Proposal, Timestamp, Unavailable, limit,
};
use tokio::time::Instant;

use super::event::key_of;
use super::publish::PendingResult;
use crate::base::backoff;
use crate::context::commit::GroupResult;
use crate::{Context, Incoming, Messaging, Options, Permit, Published, Refused, ServiceError};

pub(super) use unfinished::UnfinishedSplits;

/// How long a repeat skips the parts that an earlier attempt stored, in milliseconds. Fluent Bit
/// waits up to 2,000 s between two attempts.
const REPEAT_WINDOW_MS: u64 = 3_600_000;

/// How long one part is retried once the request may have stored something. It covers an election.
const PART_RETRY_MAX: Duration = Duration::from_secs(15);

/// The records of a split body, which its protocol decodes part by part.
pub trait SplitRecords: Sync {
    /// Their number, at least one.
    fn count(&self) -> usize;

    /// The bytes of the records in `range`.
    fn bytes(&self, range: Range<usize>) -> usize;

    /// A digest of the request, which its repeat has too.
    fn request_digest(&self) -> u64;

    /// Decodes the records in `range`. The same seed gives them the same ids.
    fn decode(&self, range: Range<usize>, seed: SplitSeed) -> Vec<Result<Incoming, Refused>>;

    /// Tells the errors whose status makes a shipper repeat its request.
    fn retryable(&self) -> fn(&ServiceError) -> bool;

    /// Whether the records are stored in one part.
    fn is_one_part(&self) -> bool {
        part_from(self, 0).end == self.count()
    }
}

/// The part that begins at a record. It has the limits of a batch, and at least one record.
fn part_from(records: &(impl SplitRecords + ?Sized), start: usize) -> Range<usize> {
    let end_max = records.count().min(start + limit::REQUEST_EVENTS_MAX);
    let mut bytes = 0;
    for index in start..end_max {
        bytes += records.bytes(index..index + 1);
        if bytes > limit::REQUEST_BYTES_MAX && index > start {
            return start..index;
        }
    }
    start..end_max
}

/// The topic or queue of a split.
#[derive(Clone, Copy)]
pub enum SplitTarget<'a> {
    /// A topic.
    Topic {
        /// As looked up for the request.
        topic: &'a Arc<Topic>,
        /// Whether the results include each subscription's decision.
        explain: bool,
    },
    /// A queue.
    Queue(&'a Queue),
}

/// What the attempts of one request share.
#[derive(Clone, Copy, Debug)]
pub struct SplitSeed {
    /// When the first attempt began.
    pub began_at: Timestamp,
    /// Random bytes.
    pub nonce: [u8; 16],
}

/// The place of a part in its split.
#[derive(Clone, Copy, Debug)]
pub struct SplitStep {
    /// Set for the first part, which is subject to limits.
    pub(super) rest: Option<Rest>,
    is_retryable: fn(&ServiceError) -> bool,
}

/// The size of the parts after the first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rest {
    pub(super) records: usize,
    pub(super) bytes: usize,
}

impl SplitTarget<'_> {
    fn scope(self) -> KeyScope {
        match self {
            Self::Topic { topic, .. } => KeyScope::Topic(topic.id),
            Self::Queue(queue) => KeyScope::Queue(queue.id),
        }
    }

    fn remembers_keys(self) -> bool {
        match self {
            Self::Topic { topic, .. } => topic.settings.config.deduplication_seconds > 0,
            Self::Queue(queue) => queue.settings.config.deduplication_seconds > 0,
        }
    }
}

impl SplitStep {
    /// Refuses all events of a part if a repeat could store one of those that are refused already.
    /// Returns whether it did.
    pub(super) fn refuse_together(self, pending: &mut [PendingResult]) -> bool {
        let mut errors = pending.iter().filter_map(|event| event.refused.as_ref());
        let Some(error) = errors.find(|error| (self.is_retryable)(error)).cloned() else {
            return false;
        };

        for event in pending {
            event.refused.get_or_insert_with(|| error.clone());
        }
        true
    }

    /// Commits all events of a part, or none.
    pub(super) async fn commit(
        self,
        context: &Context,
        group: GroupId,
        events: Transferred,
        payloads: Vec<Bytes>,
    ) -> GroupResult<<Publish as TypedCommand>::Outcome> {
        let part = SplitPart {
            needs_capacity: self.rest.is_some(),
            events,
        };
        let command = Command::SplitPart(Box::new(part));
        context
            .commit_any(group, Proposal { command, payloads }, Publish::from_outcome)
            .await
    }

    /// The step for a command whose capacity was checked beforehand.
    pub(super) fn without_limits(self) -> Self {
        Self { rest: None, ..self }
    }
}

impl Messaging<'_> {
    /// Returns the most records of a split body. Before format 6, a split is an ordinary batch.
    #[must_use]
    pub fn split_records_max(self, body_bytes: usize) -> usize {
        if self.context.format().has(Feature::Pressure) {
            limit::SPLIT_RECORDS_MAX.max(body_bytes / limit::SPLIT_BYTES_PER_RECORD_MIN)
        } else {
            limit::REQUEST_EVENTS_MAX
        }
    }

    /// Returns the most bytes of a split body, where other requests may have `request_bytes`.
    #[must_use]
    pub fn split_bytes_max(self, request_bytes: usize) -> usize {
        if self.context.format().has(Feature::Pressure) {
            request_bytes * (limit::SPLIT_BYTES_MAX / limit::REQUEST_BYTES_MAX)
        } else {
            request_bytes
        }
    }

    /// Stores the records of a split body. `collect` gets the results of each part, with the index
    /// of its first record. No part follows one that a repeat could solve, or one that ends an
    /// ordered request.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub async fn store_split(
        self,
        target: SplitTarget<'_>,
        records: &dyn SplitRecords,
        mut options: Options,
        permit: &mut Permit,
        collect: &mut (dyn FnMut(usize, Published) + Send),
    ) -> Result<(), ServiceError> {
        options.deduplication.take_if(|_| !target.remembers_keys());
        let is_whole = self.context.format().has(Feature::Pressure);
        let request = (target.scope(), records.request_digest());
        let mut attempt = self.state.unfinished_splits.begin(self.context, request);
        let split = Split {
            messaging: self,
            target,
            records,
            options,
            seed: attempt.seed(),
            is_whole,
        };
        if !attempt.is_repeat() {
            Box::pin(split.check_later_parts()).await?;
        }

        let mut has_stored = attempt.is_repeat();
        for range in split.parts() {
            // The parts run one at a time, so the memory of the first stands for each.
            let mut uncharged = Permit::default();
            let permit = if range.start == 0 {
                &mut *permit
            } else {
                &mut uncharged
            };

            // A request that is cancelled while it waits may have stored the part.
            attempt.set_unfinished(split.has_own_keys());
            let result = split
                .store_with_retries(&range, &mut has_stored, permit)
                .await;
            attempt.set_unfinished(split.has_own_keys() && has_stored);

            let published = result?;
            let will_be_repeated = published.errors().any(records.retryable());
            let ends_order = options.is_ordered && published.errors().next().is_some();
            collect(range.start, published);
            if will_be_repeated {
                return Ok(());
            }
            if ends_order {
                break;
            }
            // A part of invalid records waits for nothing.
            tokio::task::yield_now().await;
        }

        attempt.set_unfinished(false);
        Ok(())
    }
}

/// One attempt to store a split body.
struct Split<'a> {
    messaging: Messaging<'a>,
    target: SplitTarget<'a>,
    records: &'a dyn SplitRecords,
    /// The options of the request. They have a key only if the client sent one.
    options: Options,
    seed: SplitSeed,
    /// False before format 6, where the only part is an ordinary batch.
    is_whole: bool,
}

impl Split<'_> {
    /// Whether the broker makes the keys of the parts. A client that sends a key retries by itself.
    fn has_own_keys(&self) -> bool {
        self.is_whole && self.options.deduplication.is_none()
    }

    fn parts(&self) -> Vec<Range<usize>> {
        let next = |part: &Range<usize>| {
            (part.end < self.records.count()).then(|| part_from(self.records, part.end))
        };
        std::iter::successors(Some(part_from(self.records, 0)), next).collect()
    }

    /// Stores a part. Once the request may have stored something, an error would cost the shipper a
    /// repeat that only this node recognizes, so the part is retried here first.
    async fn store_with_retries(
        &self,
        range: &Range<usize>,
        has_stored: &mut bool,
        permit: &mut Permit,
    ) -> Result<Published, ServiceError> {
        let is_retryable = self.records.retryable();
        let deadline = Instant::now() + PART_RETRY_MAX;
        let mut attempts = 0;
        loop {
            let result = self.store(range, permit).await;
            *has_stored |= match &result {
                Ok(published) => published.events().any(|(_, event)| event.result.is_ok()),
                Err(error) => may_have_stored(error),
            };

            let may_retry = *has_stored
                && self.has_own_keys()
                && Instant::now() < deadline
                && !self.messaging.context.is_stopping();
            match result {
                Err(error) if may_retry && is_retryable(&error) => {
                    attempts += 1;
                    backoff::wait(attempts).await;
                }
                result => return result,
            }
        }
    }

    async fn store(
        &self,
        range: &Range<usize>,
        permit: &mut Permit,
    ) -> Result<Published, ServiceError> {
        let events = self.records.decode(range.clone(), self.seed);
        let options = self.options_of(range);
        match self.target {
            SplitTarget::Topic { topic, explain } => {
                Box::pin(
                    self.messaging
                        .publish(topic, events, options, explain, permit),
                )
                .await
            }
            SplitTarget::Queue(queue) => {
                Box::pin(self.messaging.send(queue, events, options)).await
            }
        }
    }

    fn options_of(&self, range: &Range<usize>) -> Options {
        let mut options = self.options;
        if !self.is_whole {
            return options;
        }

        let later = range.end..self.records.count();
        let rest = (range.start == 0).then(|| Rest {
            records: later.len(),
            bytes: self.records.bytes(later),
        });
        options.split = Some(SplitStep {
            rest,
            is_retryable: self.records.retryable(),
        });

        match options.deduplication {
            Some(_) if range.start == 0 => {}
            Some(given) => {
                let key = part_key(given.key, range.start).key;
                options.deduplication = Some(DeduplicationKey { key, ..given });
            }
            None => {
                options.deduplication = Some(part_key(self.seed.nonce, range.start));
                options.window_ms = Some(REPEAT_WINDOW_MS);
            }
        }
        options
    }
}

impl SplitSeed {
    /// Returns bytes for the id of the record with this number.
    #[must_use]
    pub fn random_bytes(self, number: usize) -> [u8; 10] {
        let digest = digest::of(&[&self.nonce[..], &(number as u64).to_le_bytes()].concat());
        std::array::from_fn(|at| digest.0[at])
    }
}

fn part_key(request: [u8; 16], first_record: usize) -> DeduplicationKey {
    let position = (first_record as u64).to_le_bytes();
    key_of("split", &[&request[..], &position].concat())
}

fn may_have_stored(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Unavailable(Unavailable::OutcomeUnknown | Unavailable::Fault(_))
    )
}

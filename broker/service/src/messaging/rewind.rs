//! Restores the acked messages of a queue.

use std::ops::Range;

use millrace_model::base::refusal::EarlyRejection;
use millrace_model::catalog::Queue;
use millrace_model::log::command::Rewind;
use millrace_model::log::outcome::Rewound;
use millrace_model::{Feature, Query, Refusal, Timestamp, messaging::partition};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::context::idempotency::{Execution, numbers};
use crate::{IdempotencyKey, Messaging, Principal, ServiceError};

/// Selects the acked messages that a rewind restores.
#[derive(Clone, Copy, Debug)]
pub enum RewindTo {
    /// Messages that were accepted at this time or later.
    Time(Timestamp),
    /// Messages with this sequence or a larger one.
    Sequence(u64),
}

/// The acked messages to restore.
#[derive(Clone, Copy, Debug)]
pub struct RewindRequest {
    /// Where they begin.
    pub to: RewindTo,
    /// Only messages that were accepted before this time.
    pub until: Option<Timestamp>,
    /// Whether to only count them.
    pub dry_run: bool,
}

impl From<RewindTo> for RewindRequest {
    fn from(to: RewindTo) -> Self {
        Self {
            to,
            until: None,
            dry_run: false,
        }
    }
}

struct PartitionRewind {
    restored: u64,
    /// False if the queue filled up before all messages were restored.
    is_complete: bool,
}

impl Messaging<'_> {
    /// Restores the acked messages that the queue still retains, and returns their number. They are
    /// appended in their order, with new sequences. A retry with `key` skips the completed steps.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `invalid_value`, `upgrade_first`, `rewind_off`,
    /// `queue_moving`, `account_full`, `queue_full`, or an availability error. Some messages may
    /// have been restored by then.
    pub async fn rewind(
        self,
        principal: Principal,
        queue: &str,
        request: RewindRequest,
        key: Option<IdempotencyKey>,
    ) -> Result<u64, ServiceError> {
        let RewindRequest { to, until, dry_run } = request;
        let resource = Resource::Queue(queue);
        self.auth()
            .authorize(principal, Action::Redrive, resource)
            .await?;

        if let (RewindTo::Time(since), Some(until)) = (to, until)
            && until <= since
        {
            let detail = "must be after the start of the rewind";
            return Err(ServiceError::problem("/until", "invalid_value", detail));
        }
        if until.is_some() || dry_run {
            let what = "a rewind with an end or a dry run";
            check_feature(&*self.context.fresh().await?, Feature::History, what)?;
        }
        if !dry_run {
            self.auth()
                .audit(principal, Action::Redrive, resource)
                .await?;
        }

        let count = self.partition_count(queue).await?;
        let (since, from, indexes) = match to {
            RewindTo::Time(since) => (since, 0, 0..count),
            // A sequence number says nothing about the other partitions.
            RewindTo::Sequence(from) => {
                let index = partition::of_sequence(from).min(count - 1);
                (Timestamp(0), from, index..index + 1)
            }
        };

        let mut rewound = 0;
        for index in indexes {
            let from = from.max(partition::first_sequence(index) - 1);
            if dry_run {
                let accepted = since..until.unwrap_or(Timestamp::MAX);
                rewound += self.count_rewindable(queue, index, accepted, from).await?;
                continue;
            }

            let partition = self
                .rewind_partition(queue, index, (since, until), from, key)
                .await?;
            rewound += partition.restored;
            if !partition.is_complete {
                return Err(queue_full_error(queue, rewound));
            }
        }
        Ok(rewound)
    }

    /// Counts the messages that a rewind would restore to one partition.
    async fn count_rewindable(
        self,
        queue: &str,
        index: u32,
        accepted: Range<Timestamp>,
        mut from: u64,
    ) -> Result<u64, ServiceError> {
        let accepted = &accepted;
        let mut count = 0;
        let mut end = u64::MAX;
        while from < end {
            let step = self.context.locate(queue, |_, queue| async move {
                check_retains_acked(&queue)?;
                let queue = queue.partition(index);
                let query = Query::Rewindable {
                    queue: queue.id,
                    accepted: accepted.clone(),
                    from,
                };
                self.context.read::<Rewound>(queue.group, query).await
            });

            let step = step.await?;
            count += step.moved;
            // The first step fixes the end, which consumers could otherwise keep moving.
            let Some((next, tail)) = step.next else { break };
            from = next;
            end = end.min(tail);
        }
        Ok(count)
    }

    /// Rewinds one partition in bounded steps. The first step fixes the end of the range.
    async fn rewind_partition(
        self,
        queue: &str,
        index: u32,
        (since, before): (Timestamp, Option<Timestamp>),
        mut from: u64,
        key: Option<IdempotencyKey>,
    ) -> Result<PartitionRewind, ServiceError> {
        let mut rewound = 0;
        let mut until = None;
        loop {
            self.check_storage()?;
            let key = key.map(|key| key.step(from));
            let step = self.context.locate(queue, |_, queue| async move {
                check_retains_acked(&queue)?;
                let queue = queue.partition(index);
                let rewind = Rewind {
                    queue: queue.id,
                    since,
                    from,
                    until,
                    before,
                };
                self.context.commit_once(queue, key, rewind).await
            });

            let step = match step.await? {
                Execution::First(step) => step,
                Execution::Repeat(record) => recorded_step(&record)?,
            };
            rewound += step.moved;

            let Some((next, end)) = step.next else {
                return Ok(PartitionRewind {
                    restored: rewound,
                    is_complete: true,
                });
            };
            // Only a full queue keeps a step from advancing.
            if next == from {
                return Ok(PartitionRewind {
                    restored: rewound,
                    is_complete: false,
                });
            }
            from = next;
            until = Some(end);
        }
    }
}

fn check_retains_acked(queue: &Queue) -> Result<(), ServiceError> {
    if queue.settings.config.rewind_seconds > 0 {
        return Ok(());
    }
    let detail = "the queue does not retain acked messages: set its `rewind_seconds`";
    Err(ServiceError::problem("", "rewind_off", detail))
}

/// Builds the error for a full queue. Unlike other refusals, it follows a partial effect.
fn queue_full_error(queue: &str, rewound: u64) -> ServiceError {
    let detail = format!(
        "queue {queue:?} is full, after the rewind has restored {rewound} messages: raise its \
         limit, or consume and retry with the same Idempotency-Key. A new rewind also restores \
         what was acked meanwhile"
    );
    let declined = EarlyRejection {
        code: "queue_full".to_owned(),
        detail,
        pointer: None,
        errors: Vec::new(),
    };
    Refusal::EarlyRejection(Box::new(declined)).into()
}

fn recorded_step(record: &[u64]) -> Result<Rewound, ServiceError> {
    if let [moved] = *record {
        return Ok(Rewound { moved, next: None });
    }
    let [moved, from, until] = numbers(record)?;
    let next = Some((from, until));
    Ok(Rewound { moved, next })
}

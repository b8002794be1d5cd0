//! Restores the acked messages of a queue.

use millrace_model::base::refusal::EarlyRejection;
use millrace_model::log::command::Rewind;
use millrace_model::log::outcome::Rewound;
use millrace_model::{Refusal, Timestamp, messaging::partition};

use crate::auth::access::{Action, Resource};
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
    /// `queue_not_found`, `invalid_name`, `rewind_off`, `queue_moving`, `account_full`,
    /// `queue_full`, or an availability error. Some messages may have been restored by then.
    pub async fn rewind(
        self,
        principal: Principal,
        queue: &str,
        to: RewindTo,
        key: Option<IdempotencyKey>,
    ) -> Result<u64, ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Redrive, Resource::Queue(queue))
            .await?;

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
            let partition = self
                .rewind_partition(queue, index, since, from, key)
                .await?;
            rewound += partition.restored;
            if !partition.is_complete {
                return Err(queue_full_error(queue, rewound));
            }
        }
        Ok(rewound)
    }

    /// Rewinds one partition in bounded steps. The first step fixes the end of the range.
    async fn rewind_partition(
        self,
        queue: &str,
        index: u32,
        since: Timestamp,
        mut from: u64,
        key: Option<IdempotencyKey>,
    ) -> Result<PartitionRewind, ServiceError> {
        let mut rewound = 0;
        let mut until = None;
        loop {
            self.check_storage()?;
            let key = key.map(|key| key.step(from));
            let step = self.context.locate(queue, |_, queue| async move {
                if queue.settings.config.rewind_seconds == 0 {
                    let detail =
                        "the queue does not retain acked messages: set its `rewind_seconds`";
                    return Err(ServiceError::problem("", "rewind_off", detail));
                }
                let queue = queue.partition(index);
                let rewind = Rewind {
                    queue: queue.id,
                    since,
                    from,
                    until,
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

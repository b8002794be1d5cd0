//! Where the next step of a redo begins. The client carries this from step to step.

use std::fmt;
use std::ops::Range;

use millrace_model::{QueueId, Revision, Timestamp, TopicId};

use super::scope::Scope;
use crate::ServiceError;

/// Most full queues that a redo skips. At a further one, it waits.
pub(super) const SKIPPED_MAX: usize = 100;

/// The topic of a position after the last event.
pub(super) const ALL_READ: TopicId = TopicId(u32::MAX);

#[derive(Clone)]
pub(super) struct Position {
    /// The latest transition of the change, after which the redo must start again.
    transition: Revision,
    pub(super) topic: TopicId,
    pub(super) sequence: u64,
    /// The queues to which the redo returns once it has read all events.
    pub(super) skipped: Vec<Skipped>,
}

/// A queue that had no room, with the events of one topic that wait for it.
#[derive(Clone)]
pub(super) struct Skipped {
    pub(super) queue: QueueId,
    pub(super) topic: TopicId,
    pub(super) events: Range<u64>,
    /// How many of these events have a correction for it.
    pub(super) count: u64,
    /// A digest of what the queue held when it was last looked at.
    pub(super) digest: u64,
    /// Since when only the redo has changed that.
    pub(super) unused_since: Timestamp,
}

impl Position {
    /// Reads `after`, or else returns the start.
    pub(super) fn of(scope: &Scope) -> Result<Self, ServiceError> {
        let change = scope.change();
        let transition = change.map_or(Revision(0), |change| change.latest.revision);
        let Some(text) = &scope.request.after else {
            return Ok(Self {
                transition,
                topic: TopicId(0),
                sequence: 0,
                skipped: Vec::new(),
            });
        };

        let invalid = || {
            let detail = "must be `next` of the previous step";
            ServiceError::problem("/after", "invalid_value", detail)
        };
        let position = Self::parse(text).ok_or_else(invalid)?;
        match change {
            _ if position.transition == transition => Ok(position),
            None => Err(invalid()),
            Some(change) => {
                let detail = format!(
                    "change {} was rolled back during this redo: start the redo again",
                    change.number
                );
                Err(ServiceError::problem("", "change_ended", detail))
            }
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('-');
        let mut position = Self {
            transition: Revision(fields.next()?.parse().ok()?),
            topic: TopicId(fields.next()?.parse().ok()?),
            sequence: fields.next()?.parse().ok()?,
            skipped: Vec::new(),
        };

        for field in fields {
            let numbers: Result<Vec<u64>, _> = field.splitn(7, '.').map(str::parse).collect();
            let &[queue, topic, start, end, count, digest, since] = &numbers.ok()?[..] else {
                return None;
            };
            if position.skipped.len() == SKIPPED_MAX {
                return None;
            }
            position.skipped.push(Skipped {
                queue: QueueId(queue.try_into().ok()?),
                topic: TopicId(topic.try_into().ok()?),
                events: start..end,
                count,
                digest,
                unused_since: Timestamp(since),
            });
        }
        Some(position)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{}-{}",
            self.transition.0, self.topic.0, self.sequence
        )?;
        for skipped in &self.skipped {
            let Range { start, end } = skipped.events;
            write!(f, "-{}.{}.{start}.{end}", skipped.queue.0, skipped.topic.0)?;
            let since = skipped.unused_since.0;
            write!(f, ".{}.{}.{since}", skipped.count, skipped.digest)?;
        }
        Ok(())
    }
}

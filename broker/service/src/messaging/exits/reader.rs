//! Reads the history of a queue in the order of time, from all groups that it is or was in.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::messaging::exit::{ExitFilter, ExitPage, ExitPosition, ExitRecord};
use millrace_model::{GroupId, Query, QueueId, Timestamp};
use tokio::time::Instant;

use crate::{Context, ServiceError};

/// How long a read waits for the exits of a purge, which ticks record.
const PURGE_WAIT: Duration = Duration::from_secs(2);
const PURGE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Where a read of a history continues. Its order is that of the exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExitCursor {
    at: Timestamp,
    /// The partition and the group, which order the exits of one millisecond.
    stream: (QueueId, GroupId),
    number: u64,
}

impl ExitCursor {
    /// Returns the cursor before all exits of a time.
    pub(crate) fn at(at: Timestamp) -> Self {
        Self {
            at,
            stream: (QueueId(0), GroupId(0)),
            number: 0,
        }
    }

    /// Returns the inverse of `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let [at, queue, group, number] = Vec::from_iter(text.split('-')).try_into().ok()?;
        Some(Self {
            at: Timestamp(at.parse().ok()?),
            stream: (QueueId(queue.parse().ok()?), GroupId(group.parse().ok()?)),
            number: number.parse().ok()?,
        })
    }

    /// Returns the first position of a stream that is not before this cursor.
    fn position_in(self, stream: (QueueId, GroupId)) -> ExitPosition {
        let (at, number) = match stream.cmp(&self.stream) {
            std::cmp::Ordering::Less => (self.at.plus_ms(1), 0),
            std::cmp::Ordering::Equal => (self.at, self.number),
            std::cmp::Ordering::Greater => (self.at, 0),
        };
        ExitPosition { at, number }
    }
}

impl fmt::Display for ExitCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (queue, group) = self.stream;
        write!(f, "{}-{}-{}-{}", self.at.0, queue.0, group.0, self.number)
    }
}

/// The exits that one group has recorded for one partition.
struct Stream {
    id: (QueueId, GroupId),
    read: VecDeque<ExitRecord>,
    /// Where the next query continues; `None` at the end.
    unread: Option<ExitPosition>,
}

impl Stream {
    /// Returns a cursor that is not after any exit that the stream has left.
    fn front(&self) -> Option<ExitCursor> {
        let first = self.read.front().map(|exit| exit.position);
        let ExitPosition { at, number } = first.or(self.unread)?;
        Some(ExitCursor {
            at,
            stream: self.id,
            number,
        })
    }
}

/// Merges the streams of one queue.
pub(crate) struct ExitReader<'c> {
    context: &'c Context,
    filter: ExitFilter,
    page_exits: u32,
    streams: Vec<Stream>,
    created_at: Timestamp,
    /// From this time on, no exit is missing; `None` if the queue records none.
    pub(crate) complete_since: Option<Timestamp>,
    /// Whether a purge has removed messages whose exits are yet to be recorded.
    pub(crate) is_purging: bool,
}

impl<'c> ExitReader<'c> {
    /// Reads the first page of each stream. The cluster must have `Feature::History`.
    pub(crate) async fn open(
        context: &'c Context,
        queue: &Queue,
        (filter, from): (ExitFilter, ExitCursor),
        page_exits: u32,
    ) -> Result<Self, ServiceError> {
        let mut reader = Self {
            context,
            filter,
            page_exits,
            streams: Vec::new(),
            created_at: queue.settings.created_at,
            complete_since: None,
            is_purging: false,
        };

        let existing_groups = context.log().data_groups();
        let mut complete_since = reader.created_at;
        for partition in queue.partitions() {
            let mut groups = BTreeSet::from_iter(partition.left.iter().copied());
            let removed = groups.extract_if(.., |group| !existing_groups.contains(group));
            let has_lost_a_group = removed.count() > 0;
            groups.extend([partition.delivered_to(), partition.target()]);

            for group in groups {
                let id = (partition.id, group);
                let page = reader.first_page(id, from.position_in(id)).await?;
                complete_since = complete_since.max(page.complete_since);
                // The partition has been in its present group at least since its first exit there.
                if has_lost_a_group && group == partition.group {
                    let arrived_by = page.oldest_at.unwrap_or(context.clock().now());
                    complete_since = complete_since.max(arrived_by);
                }

                reader.is_purging |= page.is_purging;
                reader.streams.push(Stream {
                    id,
                    read: page.exits.into(),
                    unread: page.next,
                });
            }
        }

        if queue.settings.config.history {
            reader.complete_since = Some(complete_since);
        }
        Ok(reader)
    }

    /// Returns whether no exit from `time` on is missing.
    pub(crate) fn covers(&self, time: Timestamp) -> bool {
        let since = self.complete_since;
        since.is_some_and(|since| since <= time.max(self.created_at))
    }

    /// Returns where a later read continues, or `None` at the end.
    pub(crate) fn cursor(&self) -> Option<ExitCursor> {
        self.streams.iter().filter_map(Stream::front).min()
    }

    /// Returns the next exit. After `deadline`, it sends no further query, and [`Self::cursor`] may
    /// not be at the end.
    pub(crate) async fn next(
        &mut self,
        deadline: Option<Instant>,
    ) -> Result<Option<ExitRecord>, ServiceError> {
        loop {
            let fronts = self.streams.iter().enumerate();
            let fronts = fronts.filter_map(|(index, stream)| Some((stream.front()?, index)));
            let Some((front, index)) = fronts.min() else {
                return Ok(None);
            };
            if let Some(exit) = self.streams[index].read.pop_front() {
                return Ok(Some(exit));
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Ok(None);
            }

            let page = self.page(front.stream, front.position_in(front.stream));
            let page = page.await?;
            self.streams[index].read = page.exits.into();
            self.streams[index].unread = page.next;
        }
    }

    /// As [`Self::page`], but waits a moment for the exits of a purge.
    async fn first_page(
        &self,
        stream: (QueueId, GroupId),
        from: ExitPosition,
    ) -> Result<ExitPage, ServiceError> {
        let until = Instant::now() + PURGE_WAIT;
        loop {
            let page = self.page(stream, from).await?;
            if !page.is_purging || self.is_purging || Instant::now() >= until {
                return Ok(page);
            }
            tokio::time::sleep(PURGE_POLL_INTERVAL).await;
        }
    }

    async fn page(
        &self,
        (queue, group): (QueueId, GroupId),
        from: ExitPosition,
    ) -> Result<ExitPage, ServiceError> {
        let query = Query::Exits {
            queue,
            from,
            filter: self.filter.clone(),
            limit: self.page_exits,
        };
        Ok(self.context.read(group, query).await??)
    }
}

//! Bounded scans over the messages of a queue or the retained events of a topic.
//!
//! A scan keeps no state between requests. The client resumes it with a [`ScanPosition`], on any
//! node, and cancels it by not resuming.

use std::fmt;
use std::ops::{ControlFlow, RangeInclusive};
use std::time::Duration;

use bytes::Bytes;
use millrace_model::catalog::Topic;
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::{EventsWanted, KeptEvent, Peeked};
use millrace_model::{
    Account, Query, Refusal, Timestamp, Unavailable, limit, messaging::partition,
};
use tokio::time::Instant;

use super::Messaging;
use super::peek::PeekRequest;
use crate::ServiceError;
use crate::limits::memory::cut;

/// How long one request scans.
pub(crate) const SCAN_TIME: Duration = Duration::from_millis(500);

/// The group applies no commands while it reads a page of a queue, so pages are small.
const PAGE_ENTRIES: u32 = 256;

/// How often a page is read again if its messages were deleted meanwhile.
const RETRIES_MAX: u32 = 3;

/// Where a scan continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanPosition {
    sequence: u64,
    /// How many more events of the topic or partition to examine. This ends a scan that producers
    /// keep up with.
    left: u64,
}

impl ScanPosition {
    /// Returns the inverse of `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (sequence, left) = text.split_once('-')?;
        Some(Self {
            sequence: sequence.parse().ok()?,
            left: left.parse().ok()?,
        })
    }
}

impl fmt::Display for ScanPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.sequence, self.left)
    }
}

/// How far one request has advanced a scan.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScanProgress {
    /// The number of events that were examined.
    pub scanned: u64,
    /// The number of events for which the filter exceeded its work limit.
    pub undecided: u64,
    /// The number of pushes that ran out of attempts, and that match all conditions but the reason
    /// `rejected`.
    pub exhausted_pushes: u64,
    /// An estimate of the number of events left.
    pub remaining: u64,
    /// `None` at the end.
    pub next: Option<ScanPosition>,
}

/// One request's part of a scan over a queue.
pub(crate) struct QueueScan<'a> {
    pub(crate) queue: &'a str,
    pub(crate) sequences: RangeInclusive<u64>,
    pub(crate) from: Option<ScanPosition>,
    /// The scan makes some progress even after this time.
    pub(crate) deadline: Instant,
    /// Chooses the messages to visit.
    pub(crate) selects: &'a dyn Fn(&Peeked) -> bool,
    /// Without this, visitors get empty events.
    pub(crate) reads_events: bool,
}

/// Gets each item with its event. A break ends the request after that item.
type Visitor<'a, T> = &'a mut dyn FnMut(T, Bytes) -> ControlFlow<()>;

impl Messaging<'_> {
    /// Runs `work` on a thread of the account's lane. That includes its reads, which would
    /// otherwise copy from the page cache on the threads that serve publishers.
    pub(crate) async fn in_scan_lane<T: Send + 'static>(
        self,
        work: impl AsyncFnOnce(Messaging<'_>) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        self.in_lane_of(self.context.account(), work).await
    }

    /// As [`Self::in_scan_lane`], for work that an account does on full names.
    pub(crate) async fn in_lane_of<T: Send + 'static>(
        self,
        account: Account,
        work: impl AsyncFnOnce(Messaging<'_>) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let (owned, runtime) = (self.owned(), tokio::runtime::Handle::current());
        let job = move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = owned.part().context.stopped() => {
                            Err(Unavailable::NotReady("the node is stopping".into()).into())
                        }
                    result = work(owned.part()) => result,
                }
            })
        };
        self.state
            .scans
            .run(account, job)
            .await
            .map_err(|_| ServiceError::bug("a scan panicked"))?
    }

    /// Visits messages in the order of their sequences, one partition after the other.
    pub(crate) async fn scan_queue(
        self,
        scan: &QueueScan<'_>,
        visit: Visitor<'_, Peeked>,
    ) -> Result<ScanProgress, ServiceError> {
        let first = scan.from.map_or(*scan.sequences.start(), |it| it.sequence);
        let mut parts = Vec::new();
        for index in (partition::of_sequence(first)..self.partition_count(scan.queue).await?).rev()
        {
            let start = ScanPosition {
                sequence: partition::first_sequence(index).max(first),
                left: self.settled_length(scan.queue, index).await?,
            };
            parts.push(
                scan.from
                    .filter(|_| index == partition::of_sequence(first))
                    .unwrap_or(start),
            );
        }
        parts.retain(|it| it.left > 0);
        let (mut scanned, mut is_over) = (0, false);
        while !is_over && let Some(at) = parts.last_mut() {
            let page = self.queue_page(scan, *at).await?;
            if page.is_empty() {
                at.left = 0;
            }
            for (entry, event) in page {
                (at.sequence, at.left, scanned) = (entry.sequence + 1, at.left - 1, scanned + 1);
                is_over = event.is_some_and(|it| {
                    visit(entry, it).is_break() || Instant::now() >= scan.deadline
                });
                if is_over {
                    break;
                }
            }
            is_over |= Instant::now() >= scan.deadline;
            parts.retain(|it| it.left > 0 && it.sequence <= *scan.sequences.end());
        }
        let remaining = parts.iter().map(|it| it.left).fold(0, u64::saturating_add);
        Ok(ScanProgress {
            scanned,
            undecided: 0,
            exhausted_pushes: 0,
            remaining,
            next: parts.pop(),
        })
    }

    /// Counts the messages of a partition. Waits while some are in transit, and so invisible.
    async fn settled_length(self, queue: &str, index: u32) -> Result<u64, ServiceError> {
        self.context
            .locate(queue, |_, queue| async move {
                let queue = queue.partition(index);
                if queue.moving.is_some()
                    && self
                        .context
                        .read(queue.group, Query::Moving(queue.id))
                        .await?
                        != Ok(0_u64)
                {
                    return Ok(Err(Refusal::QueueMoving(queue.id.into())));
                }
                Ok(self
                    .context
                    .read::<QueueCounters>(queue.group, Query::Counters(queue.id))
                    .await?
                    .map(|it| it.entries()))
            })
            .await
    }

    /// Reads the next messages of a partition. Only the selected ones come with an event.
    async fn queue_page(
        self,
        scan: &QueueScan<'_>,
        at: ScanPosition,
    ) -> Result<Vec<(Peeked, Option<Bytes>)>, ServiceError> {
        let index = partition::of_sequence(at.sequence);
        let request = PeekRequest {
            limit: at.left.min(PAGE_ENTRIES.into()) as u32,
            ..PeekRequest::at(at.sequence)
        };
        let mut retries = 0;
        loop {
            let before = self.context.queue(scan.queue).await?;
            if before.partition(index).moving.is_some() {
                self.settled_length(scan.queue, index).await?;
            }
            let (group, mut entries) = self.entries(scan.queue, index, request).await?;
            if group != before.partition(index).group {
                continue;
            }
            entries.retain(|it| it.sequence <= *scan.sequences.end());
            let mut events = Vec::new().into_iter();
            if scan.reads_events {
                cut(&mut entries, |it| it.payload);
                let places = entries
                    .iter()
                    .filter(|it| (scan.selects)(it))
                    .map(|it| it.payload)
                    .collect();
                match self.context.log().payloads(group, places).await {
                    Err(Unavailable::Fault(_)) if retries < RETRIES_MAX => {
                        retries += 1;
                        continue;
                    }
                    read => events = read?.into_iter(),
                }
            }
            return Ok(entries
                .into_iter()
                .map(|entry| {
                    let event = (scan.selects)(&entry).then(|| events.next().unwrap_or_default());
                    (entry, event)
                })
                .collect());
        }
    }

    /// Returns the start of a scan over the events that a topic accepted in the times `from..to`.
    pub(super) async fn topic_span(
        self,
        topic: &Topic,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<ScanPosition, ServiceError> {
        let first_since = async |time| {
            let page = self
                .retained_page(topic, EventsWanted::Since(time), 1)
                .await?;
            Ok::<_, ServiceError>(page.events.first().map_or(page.last + 1, |it| it.sequence))
        };
        let sequence = first_since(from).await?;
        Ok(ScanPosition {
            sequence,
            left: first_since(to).await?.saturating_sub(sequence),
        })
    }

    /// Visits retained events, oldest first.
    pub(super) async fn scan_topic(
        self,
        topic: &Topic,
        from: ScanPosition,
        visit: Visitor<'_, KeptEvent>,
    ) -> Result<ScanProgress, ServiceError> {
        let (mut sequence, end) = (from.sequence, from.sequence.saturating_add(from.left));
        let (mut scanned, deadline) = (0, Instant::now() + SCAN_TIME);
        'scan: while sequence < end {
            let limit = (end - sequence).min(limit::PAGE_ITEMS_MAX.into()) as u32;
            let mut page = self
                .read_retained(topic, EventsWanted::From(sequence), limit)
                .await?;
            page.items.retain(|(kept, _)| kept.sequence < end);
            if page.items.is_empty() {
                sequence = end;
            }
            for (kept, event) in page.items {
                (sequence, scanned) = (kept.sequence + 1, scanned + 1);
                if visit(kept, event).is_break() || Instant::now() >= deadline {
                    break 'scan;
                }
            }
        }
        let left = end - sequence;
        Ok(ScanProgress {
            scanned,
            undecided: 0,
            exhausted_pushes: 0,
            remaining: left,
            next: (left > 0).then_some(ScanPosition { sequence, left }),
        })
    }
}

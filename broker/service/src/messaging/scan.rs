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
use millrace_model::log::query::{EventsWanted, PeekedEntry, RetainedEventRef};
use millrace_model::{
    Account, Query, Refusal, Timestamp, Unavailable, limit, messaging::partition,
};
use tokio::time::Instant;

use super::Messaging;
use super::peek::PeekRequest;
use crate::ServiceError;
use crate::limits::memory::truncate_to_response_limit;

/// How long one request scans.
pub(crate) const SCAN_TIME: Duration = Duration::from_millis(500);

/// The group applies no commands while it reads a page of a queue, so pages are small.
pub(super) const PAGE_ENTRIES: u32 = 256;

/// How often a page is read again if its messages were deleted meanwhile.
pub(super) const RETRIES_MAX: u32 = 3;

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
    pub(crate) selects: &'a dyn Fn(&PeekedEntry) -> bool,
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
        let owned = self.owned();

        // Simulated time stands still while a real thread runs, so the work would wait for ever.
        if cfg!(simulation) {
            let task = tokio::task::spawn_local(async move { work(owned.part()).await });
            return task
                .await
                .map_err(|_| ServiceError::bug("a scan panicked"))?;
        }

        let runtime = tokio::runtime::Handle::current();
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
        visit: Visitor<'_, PeekedEntry>,
    ) -> Result<ScanProgress, ServiceError> {
        let mut partitions = self.start_positions(scan).await?;
        let mut scanned = 0;
        let mut must_stop = false;
        while !must_stop && let Some(position) = partitions.last_mut() {
            let page = self.queue_page(scan, *position).await?;
            if page.is_empty() {
                position.left = 0;
            }

            for (entry, event) in page {
                position.sequence = entry.sequence + 1;
                position.left -= 1;
                scanned += 1;

                let Some(event) = event else { continue };
                if visit(entry, event).is_break() || Instant::now() >= scan.deadline {
                    must_stop = true;
                    break;
                }
            }

            must_stop |= Instant::now() >= scan.deadline;
            partitions
                .retain(|position| position.left > 0 && position.sequence <= *scan.sequences.end());
        }

        let remaining = partitions
            .iter()
            .map(|position| position.left)
            .fold(0, u64::saturating_add);
        Ok(ScanProgress {
            scanned,
            undecided: 0,
            exhausted_pushes: 0,
            remaining,
            next: partitions.pop(),
        })
    }

    /// Returns where the scan starts in each partition that has messages left for it. The partition
    /// to scan first comes last.
    async fn start_positions(
        self,
        scan: &QueueScan<'_>,
    ) -> Result<Vec<ScanPosition>, ServiceError> {
        let first_sequence = scan
            .from
            .map_or(*scan.sequences.start(), |from| from.sequence);
        let first_partition = partition::of_sequence(first_sequence);
        let partition_count = self.partition_count(scan.queue).await?;

        let mut positions = Vec::new();
        for index in (first_partition..partition_count).rev() {
            let length = self.settled_length(scan.queue, index).await?;
            let position = match scan.from {
                Some(resumed) if index == first_partition => resumed,
                _ => ScanPosition {
                    sequence: partition::first_sequence(index).max(first_sequence),
                    left: length,
                },
            };
            if position.left > 0 {
                positions.push(position);
            }
        }
        Ok(positions)
    }

    /// Counts the messages of a partition. Waits while some are in transit, and so invisible.
    async fn settled_length(self, queue: &str, index: u32) -> Result<u64, ServiceError> {
        self.context
            .locate(queue, |_, queue| async move {
                let partition = queue.partition(index);
                if partition.moving.is_some() {
                    let query = Query::Moving(partition.id);
                    let in_transit = self.context.read::<u64>(partition.group, query).await?;
                    if in_transit != Ok(0) {
                        return Ok(Err(Refusal::QueueMoving(partition.id.into())));
                    }
                }

                let query = Query::Counters(partition.id);
                let counters = self
                    .context
                    .read::<QueueCounters>(partition.group, query)
                    .await?;
                Ok(counters.map(|counters| counters.entries()))
            })
            .await
    }

    /// Reads the next messages of a partition. Only the selected ones come with an event.
    async fn queue_page(
        self,
        scan: &QueueScan<'_>,
        position: ScanPosition,
    ) -> Result<Vec<(PeekedEntry, Option<Bytes>)>, ServiceError> {
        let index = partition::of_sequence(position.sequence);
        let request = PeekRequest {
            limit: position.left.min(PAGE_ENTRIES.into()) as u32,
            ..PeekRequest::at(position.sequence)
        };

        let mut retries = 0;
        loop {
            // A page misses messages that are in transit, so wait for a move, and read again if the
            // partition has changed groups meanwhile.
            let queue = self.context.queue(scan.queue).await?;
            if queue.partition(index).moving.is_some() {
                self.settled_length(scan.queue, index).await?;
            }
            let (group, mut entries) = self.entries(scan.queue, index, request).await?;
            if group != queue.partition(index).group {
                continue;
            }
            entries.retain(|entry| entry.sequence <= *scan.sequences.end());

            let mut events = Vec::new();
            if scan.reads_events {
                truncate_to_response_limit(&mut entries, |entry| entry.payload);
                let payloads = entries
                    .iter()
                    .filter(|entry| (scan.selects)(entry))
                    .map(|entry| entry.payload)
                    .collect();
                match self.context.log().payloads(group, payloads).await {
                    // A message may have been deleted since the page was read.
                    Err(Unavailable::Fault(_)) if retries < RETRIES_MAX => {
                        retries += 1;
                        continue;
                    }
                    read => events = read?,
                }
            }

            let mut events = events.into_iter();
            let page = entries.into_iter().map(|entry| {
                let event = (scan.selects)(&entry).then(|| events.next().unwrap_or_default());
                (entry, event)
            });
            return Ok(page.collect());
        }
    }

    /// Returns the start of a scan over the events that a topic accepted in the times `from..to`.
    pub(super) async fn topic_span(
        self,
        topic: &Topic,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<ScanPosition, ServiceError> {
        let sequence = self.first_sequence_since(topic, from).await?;
        let end = self.first_sequence_since(topic, to).await?;
        Ok(ScanPosition {
            sequence,
            left: end.saturating_sub(sequence),
        })
    }

    /// Returns the sequence of the first retained event from `time` on, or else the next sequence.
    async fn first_sequence_since(
        self,
        topic: &Topic,
        time: Timestamp,
    ) -> Result<u64, ServiceError> {
        let page = self
            .retained_page(topic, EventsWanted::Since(time), 1)
            .await?;
        Ok(page
            .events
            .first()
            .map_or(page.last + 1, |event| event.sequence))
    }

    /// Visits retained events, oldest first.
    pub(super) async fn scan_topic(
        self,
        topic: &Topic,
        from: ScanPosition,
        visit: Visitor<'_, RetainedEventRef>,
    ) -> Result<ScanProgress, ServiceError> {
        let end = from.sequence.saturating_add(from.left);
        let deadline = Instant::now() + SCAN_TIME;

        let mut sequence = from.sequence;
        let mut scanned = 0;
        'scan: while sequence < end {
            let limit = (end - sequence).min(limit::PAGE_ITEMS_MAX.into()) as u32;
            let mut page = self
                .read_retained(topic, EventsWanted::From(sequence), limit)
                .await?;
            page.items.retain(|(retained, _)| retained.sequence < end);
            if page.items.is_empty() {
                sequence = end;
            }

            for (retained, event) in page.items {
                sequence = retained.sequence + 1;
                scanned += 1;
                if visit(retained, event).is_break() || Instant::now() >= deadline {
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

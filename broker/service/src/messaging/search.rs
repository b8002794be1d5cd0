//! Searches topics and queues by time and filter.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range, RangeInclusive};

use bytes::Bytes;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::Catalog;
use millrace_model::filter::{Budget, FilterConfig, PropertyPaths};
use millrace_model::log::query::{PeekedEntry, RetainedEventRef};
use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_model::{Event, Filter, PayloadRef, Timestamp, limit};
use tokio::time::Instant;

use super::Messaging;
use super::scan::{QueueScan, SCAN_TIME, ScanPosition, ScanProgress};
use crate::base::lookup;
use crate::limits::memory::response_bytes;
use crate::{Principal, ReservedPage, ServiceError};

/// The events that a scan looks for, and where it continues.
#[derive(Clone, Debug, Default)]
pub struct Search {
    /// A filter in the syntax of subscriptions.
    pub filter: Option<FilterConfig>,
    /// Only events that entered the topic or queue at this time or later.
    pub from_time: Option<Timestamp>,
    /// Only those that entered before this time.
    pub to_time: Option<Timestamp>,
    /// The position that the previous request returned.
    pub after: Option<ScanPosition>,
}

/// Conditions on dead letters, all of which must hold. The default selects every dead letter.
#[derive(Clone, Debug, Default)]
pub struct LetterSelection {
    /// The name of the source queue.
    pub source: Option<String>,
    /// Why they became dead letters.
    pub reason: Option<DeadLetterReason>,
    /// The exact text of the rejection; empty for those without one.
    pub detail: Option<String>,
    /// Their sequences in the dead-letter queue.
    pub sequences: Option<BTreeSet<u64>>,
    /// The highest sequence. It excludes letters that arrive after a count.
    pub to_sequence: Option<u64>,
}

impl LetterSelection {
    fn range(&self) -> Result<RangeInclusive<u64>, ServiceError> {
        let last = self.to_sequence.unwrap_or(u64::MAX);
        let Some(chosen) = &self.sequences else {
            return Ok(0..=last);
        };
        match chosen.first().zip(chosen.last()) {
            Some((first, end)) if chosen.len() <= limit::REDRIVE_MESSAGES_MAX as usize => {
                Ok(*first..=last.min(*end))
            }
            _ => Err(ServiceError::problem(
                "/dead_letter/sequences",
                "out_of_range",
                format!("must have 1 to {} items", limit::REDRIVE_MESSAGES_MAX),
            )),
        }
    }

    /// Returns whether the reason `rejected` is selected, and `entry` is a push that ran out of
    /// attempts. Those had that reason before format 5, so a script may still mean them.
    fn misses_exhausted_push(&self, catalog: &Catalog, entry: &PeekedEntry) -> bool {
        let Some(letter) = &entry.dead_letter else {
            return false;
        };
        if self.reason != Some(DeadLetterReason::Rejected)
            || letter.cause != DeadLetterReason::Receives
        {
            return false;
        }
        match catalog.queue(letter.queue) {
            Some(source) => source.settings.config.push.is_some(),
            // The source is deleted. A failed push always has a detail.
            None => letter.reason.is_some(),
        }
    }

    /// Returns whether `entry` is selected, or is an exhausted push that only its reason excludes.
    fn examines(&self, catalog: &Catalog, entry: &PeekedEntry) -> bool {
        let Some(letter) = &entry.dead_letter else {
            return false;
        };

        let has_source = self
            .source
            .as_ref()
            .is_none_or(|source| *source == letter.name);
        let has_reason = self.reason.is_none_or(|reason| reason == letter.cause);
        let letter_detail = letter.reason.as_deref().unwrap_or_default();
        let has_detail = self
            .detail
            .as_ref()
            .is_none_or(|detail| detail == letter_detail);
        let sequences = self.sequences.as_ref();
        has_source
            && (has_reason || self.misses_exhausted_push(catalog, entry))
            && has_detail
            && sequences.is_none_or(|sequences| sequences.contains(&entry.sequence))
    }
}

/// A compiled [`Search`].
pub(crate) struct Matcher {
    times: Range<Timestamp>,
    filter: Option<(PropertyPaths, Filter)>,
    /// The number of events that could not be parsed, or exceeded the filter's work limit.
    pub(crate) undecided: u64,
}

impl Matcher {
    pub(crate) fn new(search: &Search) -> Result<Self, ServiceError> {
        let times = search.from_time.unwrap_or_default()..search.to_time.unwrap_or(Timestamp::MAX);
        if times.start > times.end {
            return Err(ServiceError::problem(
                "/to_time",
                "invalid_value",
                "must not be before `from_time`",
            ));
        }

        ServiceError::check(
            search
                .filter
                .iter()
                .filter_map(FilterConfig::path_problem)
                .collect(),
        )?;
        let filter = search
            .filter
            .as_ref()
            .map(Filter::compile)
            .transpose()
            .map_err(ServiceError::Problems)?;

        Ok(Self {
            times,
            filter: filter.map(|filter| (PropertyPaths::of([&filter]), filter)),
            undecided: 0,
        })
    }

    pub(crate) fn matches(&mut self, stored: &Bytes) -> bool {
        let Some((paths, filter)) = &self.filter else {
            return true;
        };

        let mut budget = Budget::new(limit::EVENT_FILTER_STEPS_MAX);
        let event = Event::from_stored(stored.clone()).ok();
        let result = event.and_then(|event| {
            filter
                .matches_with(&event, || paths.read(&event), &mut budget)
                .ok()
        });
        if result.is_none() {
            self.undecided += 1;
        }
        result == Some(true)
    }
}

/// The matches of one response.
struct Matches<T> {
    items: Vec<(T, Bytes)>,
    limit: usize,
    bytes: u64,
}

impl<T> Matches<T> {
    fn new(limit: u32) -> Result<Self, ServiceError> {
        ServiceError::check_range("/limit", limit.into(), 1, limit::PAGE_ITEMS_MAX.into())?;
        Ok(Self {
            items: Vec::new(),
            limit: limit as usize,
            bytes: 0,
        })
    }

    /// Adds a match, and breaks when the response is full.
    fn add(&mut self, item: T, event: &[u8]) -> ControlFlow<()> {
        // A slice would keep the buffer of its whole page alive.
        self.items.push((item, Bytes::copy_from_slice(event)));
        self.bytes += event.len() as u64;
        stop_if(self.items.len() >= self.limit || self.bytes >= limit::RECEIVE_BYTES_MAX)
    }

    /// Reserves memory for the response, and returns it as a page.
    async fn into_page(
        self,
        messaging: Messaging<'_>,
        payload_of: fn(&T) -> PayloadRef,
    ) -> Result<ReservedPage<T>, ServiceError> {
        let bytes = response_bytes(self.items.iter().map(|(item, _)| payload_of(item)));
        let charge = messaging.context.charge(bytes).await?;
        Ok(ReservedPage {
            items: self.items,
            next: None,
            bytes,
            charge,
        })
    }
}

pub(crate) fn stop_if(condition: bool) -> ControlFlow<()> {
    if condition {
        ControlFlow::Break(())
    } else {
        ControlFlow::Continue(())
    }
}

impl Messaging<'_> {
    /// Scans retained events until `limit` of them match, or the time of one request is over.
    ///
    /// # Errors
    /// `topic_not_found`, `invalid_filter`, `invalid_value`, `out_of_range`, or an availability
    /// error.
    pub async fn search_topic(
        self,
        principal: Principal,
        topic: &str,
        search: Search,
        limit: u32,
    ) -> Result<(ReservedPage<RetainedEventRef>, ScanProgress), ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Topic(topic))
            .await?;
        let mut matches = Matches::new(limit)?;
        let topic = lookup::topic(&*self.context.fresh_for_topic(topic).await?, topic)?
            .topic
            .clone();

        self.in_scan_lane(async move |messaging| {
            let mut matcher = Matcher::new(&search)?;
            let Range { start, end } = matcher.times;
            let from = match search.after {
                Some(position) => position,
                None => messaging.topic_span(&topic, start, end).await?,
            };

            let mut visit = |retained: RetainedEventRef, event| {
                if matcher.times.contains(&retained.accepted_at) && matcher.matches(&event) {
                    matches.add(retained, &event)
                } else {
                    ControlFlow::Continue(())
                }
            };
            let mut progress = messaging.scan_topic(&topic, from, &mut visit).await?;
            progress.undecided = matcher.undecided;

            let page = matches
                .into_page(messaging, |retained| retained.payload)
                .await?;
            Ok((page, progress))
        })
        .await
    }

    /// As [`Self::search_topic`], for the messages of a queue in any state. With `letters`, only
    /// dead letters match.
    ///
    /// # Errors
    /// `queue_not_found`, `queue_moving`, or as [`Self::search_topic`].
    pub async fn search_queue(
        self,
        principal: Principal,
        queue: &str,
        search: Search,
        letters: Option<LetterSelection>,
        limit: u32,
    ) -> Result<(ReservedPage<PeekedEntry>, ScanProgress), ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Queue(queue))
            .await?;
        let mut matches = Matches::new(limit)?;
        let queue = queue.to_owned();

        self.in_scan_lane(async move |messaging| {
            let mut visit = |entry, event: &[u8]| matches.add(entry, event);
            let progress = messaging
                .each_match(&queue, &search, letters.as_ref(), true, &mut visit)
                .await?;
            let page = matches.into_page(messaging, |entry| entry.payload).await?;
            Ok((page, progress))
        })
        .await
    }

    /// Visits the matching messages of a queue for the time of one request.
    pub(super) async fn each_match(
        self,
        queue: &str,
        search: &Search,
        letters: Option<&LetterSelection>,
        needs_events: bool,
        visit: &mut dyn FnMut(PeekedEntry, &[u8]) -> ControlFlow<()>,
    ) -> Result<ScanProgress, ServiceError> {
        let mut matcher = Matcher::new(search)?;
        let times = matcher.times.clone();
        let catalog = self.context.log().catalog();
        let scan = QueueScan {
            queue,
            sequences: letters.map_or(Ok(0..=u64::MAX), LetterSelection::range)?,
            from: search.after,
            deadline: Instant::now() + SCAN_TIME,
            selects: &|entry| {
                times.contains(&entry.enqueued_at)
                    && letters.is_none_or(|letters| letters.examines(&catalog, entry))
            },
            reads_events: needs_events || search.filter.is_some(),
        };

        let mut exhausted_pushes = 0;
        let progress = self
            .scan_queue(&scan, &mut |entry, event| {
                if !matcher.matches(&event) {
                    return ControlFlow::Continue(());
                }
                if letters.is_some_and(|letters| letters.misses_exhausted_push(&catalog, &entry)) {
                    exhausted_pushes += 1;
                    return ControlFlow::Continue(());
                }
                visit(entry, &event)
            })
            .await?;
        Ok(ScanProgress {
            exhausted_pushes,
            undecided: matcher.undecided,
            ..progress
        })
    }
}

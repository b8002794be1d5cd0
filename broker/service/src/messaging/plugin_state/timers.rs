//! The timers of a plugin while one step of its subscription is planned.

use std::collections::VecDeque;

use millrace_model::messaging::memory::{PluginStateAccess as _, StateConflict};
use millrace_model::messaging::state::{StateSelection, StateWriteError, Value, Write};
use millrace_model::messaging::timer::{Timer, TimerPage, TimerSelection};
use millrace_model::{Feature, GroupId, Query, QueryResponse, SubscriptionId, Timestamp};

use super::{COPY_BYTES_MAX, StepMemory};
use crate::{Messaging, ServiceError};

pub(crate) const NEXT_TIMER: TimerSelection = TimerSelection::Due {
    until: Timestamp::MAX,
    limit: 1,
};

/// The timers that may fire in a step: a page of committed ones, merged with those that it sets.
pub(crate) struct DueTimers<'m> {
    memory: &'m StepMemory,
    committed: VecDeque<Timer>,
    /// Whether more committed timers may be due.
    is_cut: bool,
}

/// The next item that a step must process.
pub(crate) enum NextItem {
    Timer(Timer),
    /// No timer is due.
    Event,
    /// The page of committed timers is used up, so the step must end.
    Unknown,
}

impl DueTimers<'_> {
    /// Returns the first timer that is due by `until`. Returns the same one until it is removed
    /// from the state.
    pub(crate) fn next(&mut self, until: Timestamp) -> NextItem {
        // A committed timer that the step has replaced or deleted no longer counts.
        {
            let changed = &self.memory.changes.lock().timers.written;
            let is_changed = |timer: &mut Timer| changed.contains_key(&timer.id.key);
            while self.committed.pop_front_if(is_changed).is_some() {}
        }
        if self.committed.is_empty() && self.is_cut {
            return NextItem::Unknown;
        }

        let candidates = [self.committed.front().cloned(), self.memory.next_timer()];
        let first = candidates
            .into_iter()
            .flatten()
            .min_by(|left, right| left.id.cmp(&right.id));
        first
            .filter(|timer| timer.id.due <= until)
            .map_or(NextItem::Event, NextItem::Timer)
    }
}

impl Messaging<'_> {
    /// Reads the timers of a subscription. An older format has none.
    pub(crate) async fn timers_of(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        wanted: TimerSelection,
    ) -> Result<TimerPage, ServiceError> {
        if !self.context.full_catalog().has(Feature::Timers) {
            return Ok(TimerPage::default());
        }
        let query = Query::Timers {
            subscription,
            step: None,
            wanted,
        };
        Ok(self.context.read(group, query).await??)
    }

    /// Returns the next timer of a subscription, and how many are pending and overdue.
    pub(crate) async fn summarize_timers(
        self,
        group: GroupId,
        subscription: SubscriptionId,
    ) -> Result<TimerPage, ServiceError> {
        let next = self.timers_of(group, subscription, NEXT_TIMER).await?;
        let Some(due) = next.first_due() else {
            return Ok(next);
        };
        match self.group_time(group).await? {
            now if now < due => Ok(next),
            now => {
                self.timers_of(group, subscription, TimerSelection::Summary(now))
                    .await
            }
        }
    }

    /// Reads the group's clock, which decides when timers fire and ignores wall-clock jumps.
    pub(crate) async fn group_time(self, group: GroupId) -> Result<Timestamp, ServiceError> {
        if !self.context.full_catalog().has(Feature::Timers) {
            return Ok(self.context.clock().now());
        }
        match self.context.log().query(group, Query::Time).await? {
            QueryResponse::Time(now) => Ok(now),
            _ => Err(ServiceError::bug("expected a time")),
        }
    }
}

impl StepMemory {
    /// Reads up to `limit` of the timers that are due by `until`.
    pub(crate) async fn due_timers(
        &self,
        until: Timestamp,
        limit: u32,
    ) -> Result<DueTimers<'_>, StateConflict> {
        let page = self
            .read_timers(TimerSelection::Due { until, limit })
            .await?;
        Ok(DueTimers {
            memory: self,
            committed: page.entries.into_iter().map(Timer::from_entry).collect(),
            is_cut: page.is_cut,
        })
    }

    async fn read_timers(&self, wanted: TimerSelection) -> Result<TimerPage, StateConflict> {
        let Some(committed) = &self.committed else {
            return Ok(TimerPage::default());
        };
        let query = Query::Timers {
            subscription: committed.subscription,
            step: Some(committed.step),
            wanted,
        };
        match committed
            .context
            .log()
            .query_stale(committed.group, query)
            .await
        {
            Ok(QueryResponse::Timers(page)) => {
                self.timers_size.get_or_init(|| page.size);
                Ok(page)
            }
            _ => Err(StateConflict),
        }
    }

    pub(super) async fn find_timer(&self, key: String) -> Result<Option<Timer>, StateConflict> {
        let changed = self.changes.lock().timers.written.get(&key).cloned();
        if let Some(value) = changed {
            return Ok(value.map(|value| Timer::from_entry((key, value))));
        }
        let wanted = TimerSelection::ByKey(StateSelection::Keys(vec![key]));
        let entry = self.read_timers(wanted).await?.entries.pop();
        Ok(entry.map(Timer::from_entry))
    }

    pub(super) async fn change_timer(
        &self,
        write: Write,
    ) -> Result<Result<(), StateWriteError>, StateConflict> {
        if let Some(value) = &write.value
            && !self.has_timer_capacity(&write.key, value).await?
        {
            return Ok(Err(StateWriteError::Full));
        }
        Ok(self.changes.lock().timers.write(write))
    }

    async fn has_timer_capacity(&self, key: &str, value: &Value) -> Result<bool, StateConflict> {
        if self.is_copy {
            return Ok(self.changes.lock().bytes() < COPY_BYTES_MAX);
        }

        let size_only = TimerSelection::ByKey(StateSelection::Keys(Vec::new()));
        let size = match self.timers_size.get() {
            Some(size) => *size,
            None => self.read_timers(size_only).await?.size,
        };
        if self.changes.lock().timers.has_capacity(size, key, value) {
            return Ok(true);
        }

        // At the limit, a timer may still replace a pending one that is no smaller.
        let pending = self.find_timer(key.to_owned()).await?;
        let pending = pending.and_then(|timer| timer.into_write().value);
        Ok(pending.is_some_and(|pending| pending.bytes.len() >= value.bytes.len()))
    }
}

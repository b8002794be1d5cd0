//! The retained events that topics have recently dropped for lack of disk space. They are read from
//! the audit log, so every node knows them, also after a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_model::admin::early_drop::EarlyDrop;
use millrace_model::auth::audit::AuditEntry;
use millrace_model::{GroupId, Name, Query, QueryResponse, Timestamp, limit};
use parking_lot::{Mutex, MutexGuard};

use crate::Observe;

/// Group 0 may just have lost its leader.
const READ_MAX: Duration = Duration::from_secs(3);

/// How long a drop is reported, in milliseconds.
const REPORTED_MS: u64 = 3_600_000;

#[derive(Default)]
pub(in crate::observe) struct EarlyDrops(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The sequence of the newest audit record that was read.
    last_read: u64,
    drops: Vec<(Timestamp, EarlyDrop)>,
}

/// What one topic has dropped in the last hour.
#[derive(Clone, Copy)]
pub(in crate::observe) struct DroppedEvents {
    first: u64,
    last: u64,
    pub(in crate::observe) count: u64,
}

impl DroppedEvents {
    pub(in crate::observe) fn describe(self, topic: &str) -> String {
        let Self { first, last, .. } = self;
        format!("topic {topic} dropped its events {first} to {last} early, for lack of disk space")
    }
}

impl EarlyDrops {
    /// The sums for each topic, by its full name.
    pub(in crate::observe) fn by_topic(&self) -> BTreeMap<Name, DroppedEvents> {
        let mut sums = BTreeMap::new();
        for (_, dropped) in &self.lock().drops {
            let EarlyDrop { topic, first, last } = dropped.clone();
            let sum = sums.entry(topic).or_insert(DroppedEvents {
                first,
                last,
                count: 0,
            });
            sum.first = sum.first.min(first);
            sum.last = sum.last.max(last);
            sum.count += last + 1 - first;
        }
        sums
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
    }
}

impl Observe<'_> {
    pub(in crate::observe) async fn update_early_drops(self) {
        let now = self.context.clock().now();
        let last_read = self.state.early_drops.lock().last_read;
        let is_new =
            |record: &AuditEntry| record.sequence > last_read && now.since(record.at) < REPORTED_MS;
        let records = tokio::time::timeout(READ_MAX, self.newest_audit_records(is_new)).await;
        let mut records = records.ok().flatten().unwrap_or_default();

        let mut known = self.state.early_drops.lock();
        known.drops.retain(|(at, _)| now.since(*at) < REPORTED_MS);
        // Another caller may have added some meanwhile.
        records.retain(|record| record.sequence > known.last_read);
        for record in records {
            known.last_read = known.last_read.max(record.sequence);
            if let Some(dropped) = EarlyDrop::parse(&record.action, &record.resource) {
                known.drops.push((record.at, dropped));
            }
        }
    }

    /// Reads backwards while the records are wanted. Returns `None` if group 0 is unavailable.
    async fn newest_audit_records(
        self,
        is_wanted: impl Fn(&AuditEntry) -> bool,
    ) -> Option<Vec<AuditEntry>> {
        let mut records: Vec<AuditEntry> = Vec::new();
        // Usually nothing is new.
        let mut page_size = 1;
        loop {
            let before = records.last().map(|oldest| oldest.sequence);
            let query = Query::Trail {
                before,
                limit: page_size,
            };
            let Ok(QueryResponse::Trail(page)) = self
                .context
                .log()
                .query_stale(GroupId::CATALOG, query)
                .await
            else {
                return None;
            };

            let count_before = records.len();
            records.extend(
                page.into_iter()
                    .map(|chained| chained.record)
                    .take_while(&is_wanted),
            );
            if records.len() - count_before < page_size as usize {
                return Some(records);
            }
            page_size = limit::PAGE_ITEMS_MAX.min(page_size * 10);
        }
    }
}

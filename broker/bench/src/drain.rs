//! Receives and acknowledges a known number of entries from one queue after another.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use indicatif::ProgressBar;
use tokio::task::JoinSet;

use crate::api::Api;
use crate::connection::Connection;
use crate::consumer::{Consumer, take_timed};
use crate::request::ReceiveOptions;
use crate::tally::Tally;

/// The pause after an empty response, which is unexpected while entries remain.
const EMPTY_PAUSE: Duration = Duration::from_millis(1);
/// After this many empty responses in a row, the remaining entries count as lost.
const EMPTY_MAX: u32 = 2000;

/// The parameters of a drain.
#[derive(Debug, Clone)]
pub(crate) struct Drain {
    pub(crate) authority: String,
    /// Drained in this order.
    pub(crate) queue_paths: Vec<String>,
    pub(crate) connections: usize,
    pub(crate) options: ReceiveOptions,
    pub(crate) api: Api,
    /// A deadline at which the drain stops even if entries remain.
    pub(crate) until: Option<Instant>,
    pub(crate) progress: ProgressBar,
}

/// The result of a drain.
pub(crate) struct Drained {
    pub(crate) tally: Tally,
    /// The duration, without the time to connect.
    pub(crate) elapsed: Duration,
}

impl Drain {
    /// Receives and acknowledges `entries` entries of each queue, on all connections at once.
    /// Latencies are from the receive to the confirmed ack. Fails if a connection cannot be opened.
    pub(crate) async fn run(&self, entries: u64) -> Result<Drained> {
        let entries = i64::try_from(entries)?;
        let counters = self.queue_paths.iter().map(|_| AtomicI64::new(entries));
        let remaining: Arc<[AtomicI64]> = counters.collect();
        let mut connections = Vec::new();
        for _ in 0..self.connections {
            connections.push(Connection::connect(&self.authority).await?);
        }

        let began = Instant::now();
        let mut tasks = JoinSet::new();
        for conn in connections {
            tasks.spawn(self.clone().consume(conn, remaining.clone()));
        }
        let mut tally = Tally::sum(tasks).await?;
        let elapsed = began.elapsed();

        let missing: i64 = remaining
            .iter()
            .map(|count| count.load(Ordering::Relaxed))
            .sum();
        if missing > 0 && self.until.is_none() {
            tally.record_error(|| format!("{missing} entries were not delivered"));
        }
        Ok(Drained { tally, elapsed })
    }

    async fn consume(self, mut conn: Connection, remaining: Arc<[AtomicI64]>) -> Result<Tally> {
        let mut tally = Tally::new()?;
        for (queue_path, remaining) in self.queue_paths.iter().zip(remaining.iter()) {
            let consumer = Consumer::new(self.api, &self.authority, queue_path, self.options);
            let draining = self.consume_queue(&mut conn, consumer, remaining, &mut tally);
            if let Err(error) = draining.await {
                tally.record_error(|| error.to_string());
                break;
            }
        }
        Ok(tally)
    }

    /// Drains one queue. Entries are claimed from `remaining` before each receive, so that no
    /// connection polls an empty queue at the end, which would make short drains look slower.
    async fn consume_queue(
        &self,
        conn: &mut Connection,
        mut consumer: Consumer,
        remaining: &AtomicI64,
        tally: &mut Tally,
    ) -> io::Result<()> {
        let max = i64::try_from(self.options.max).unwrap_or(i64::MAX);
        let mut empty_responses = 0;
        while self.until.is_none_or(|until| Instant::now() < until) && empty_responses < EMPTY_MAX {
            if remaining.fetch_sub(max, Ordering::Relaxed) <= 0 {
                remaining.fetch_add(max, Ordering::Relaxed);
                return Ok(());
            }
            let acked = take_timed(&mut consumer, conn, tally).await?;
            // Give back the claimed entries that were not acknowledged.
            remaining.fetch_add(max - i64::try_from(acked).unwrap_or(max), Ordering::Relaxed);
            self.progress.inc(acked);
            empty_responses = if acked == 0 { empty_responses + 1 } else { 0 };
            if acked == 0 {
                tokio::time::sleep(EMPTY_PAUSE).await;
            }
        }
        Ok(())
    }
}

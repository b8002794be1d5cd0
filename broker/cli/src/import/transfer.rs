//! Copies one queue or parked list, from the position that the target has stored: the sequence of
//! the last item that it got. The partitions are copied in order, and each has its own position.
//!
//! A *foreign link* is a link of the target that the source lacks, or has with other ends.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use indicatif::ProgressBar;

use super::item::{Item, List, Place, SEQUENCE_BITS, State};
use super::plan::Plan;
use super::report::{Copied, Report};
use super::source::Source;
use super::target::{Appended, Target};
use crate::failure::Problem;
use crate::input::json_file::batches;
use crate::output::{self, count};

/// The most bytes of events in one request. The broker accepts 4 MiB.
const BATCH_BYTES: usize = 1024 * 1024;

/// The time between two lines of progress without a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The most refused items of one list that are named. Further ones are only counted.
const REFUSALS_NAMED_MAX: u64 = 1_000;

/// Copies one list from the source to the target.
pub(super) struct Transfer<'a> {
    pub(super) source: &'a mut Source,
    pub(super) target: &'a mut Target,
    pub(super) list: &'a List,
    /// The list's name in reports.
    pub(super) resource: &'a str,
    pub(super) plan: &'a Plan,
}

/// The progress of this run on one list.
struct Progress<'a> {
    copied: Copied,
    report: &'a mut Report,
    bar: ProgressBar,
    shown_at: Instant,
    /// The number of refused items by partition, over all runs.
    refused: BTreeMap<u64, u64>,
    /// The number of refused items that this run has named in the report.
    named: u64,
}

impl Transfer<'_> {
    /// Copies the list. The copied items are added to the report even if an error follows.
    pub(super) async fn run(mut self, report: &mut Report) -> Result<()> {
        let mut progress = Progress {
            copied: Copied {
                resource: self.resource.to_owned(),
                ..Copied::default()
            },
            report,
            bar: ProgressBar::hidden(),
            shown_at: Instant::now(),
            refused: BTreeMap::new(),
            named: 0,
        };
        let result = self.copy(&mut progress).await;
        progress.finish();
        result
    }

    async fn copy(&mut self, progress: &mut Progress<'_>) -> Result<()> {
        if let Place::Parked(subscription) = &self.list.place
            && self.plan.is_of_foreign_link(&subscription.name)
        {
            return self.refuse_unless_empty().await;
        }

        // An empty append only reads the target's position.
        let mut partition = 0;
        let start = self.target.append(self.list, partition, &[]).await?;
        progress.refused.insert(partition, start.refused);
        let mut position = start.position;

        let mut reader = self.source.open(self.list).await?;
        let total = reader.total();
        if let Some(total) = total {
            progress.bar = output::progress(total, "messages", "copying");
        }

        let mut items_read = 0;
        loop {
            // The items of a later partition are read again once that partition begins.
            let mut page = reader.page(position).await?;
            let next_partition = page
                .items
                .iter()
                .map(partition_of)
                .find(|later| *later > partition);
            page.items.retain(|item| partition_of(item) == partition);

            if self.plan.pushes_twice(self.list) && !page.items.is_empty() {
                let detail = "both brokers would push its messages: pause the push in the source";
                return Err(Problem::local("conflicting_settings", detail).into());
            }
            detach_from_foreign_links(self.plan, &mut page.items);

            for batch in batches(&page.items, usize::MAX, BATCH_BYTES, |item| &item.event) {
                let appended = self.target.append(self.list, partition, batch).await?;
                position = appended.position;
                progress.add(partition, batch, &appended);
                if appended.full {
                    let detail = "it is full in the target: consume from it, or raise its limits";
                    return Err(Problem::local("queue_full", detail).into());
                }
            }

            if let Some(next_partition) = next_partition {
                partition = next_partition;
                let start = self.target.append(self.list, partition, &[]).await?;
                progress.refused.insert(partition, start.refused);
                position = start.position.max(partition << SEQUENCE_BITS);
            } else if page.is_last {
                return Ok(());
            }

            // With more items than the list had at the start, the copy might never end.
            items_read += page.items.len() as u64;
            if total.is_some_and(|total| items_read > total) {
                let detail = "the source is still receiving messages: stop its publishers";
                return Err(Problem::local("in_use", detail).into());
            }
        }
    }

    /// Fails if the parked list of a foreign link has any events: the target would redrive them
    /// through the wrong link.
    async fn refuse_unless_empty(&mut self) -> Result<()> {
        let mut reader = self.source.open(self.list).await?;
        if reader.page(0).await?.items.is_empty() {
            return Ok(());
        }
        let detail = "the target has another link of this name: redrive them in the source";
        Err(Problem::local("conflicting_settings", detail).into())
    }
}

/// The partition of an item, which is in the high bits of its sequence.
fn partition_of(item: &Item) -> u64 {
    item.sequence >> SEQUENCE_BITS
}

/// Replaces the origin of the dead letters that come from a foreign link, so that a redrive cannot
/// send them through the target's link of the same name.
fn detach_from_foreign_links(plan: &Plan, items: &mut [Item]) {
    for item in items {
        if let State::Message { dead_letter, .. } = &mut item.state
            && let Some(letter) = dead_letter
            && plan.is_of_foreign_link(&letter.queue)
        {
            "link".clone_into(&mut letter.queue);
        }
    }
}

impl Progress<'_> {
    /// Counts the result of one append, reports its refused items, and updates the display.
    fn add(&mut self, partition: u64, batch: &[Item], appended: &Appended) {
        let resource = &self.copied.resource;
        self.copied.copied += appended.imported;
        for item in batch
            .iter()
            .filter(|item| item.sequence <= appended.position)
        {
            if let State::Message { leased_until, .. } = &item.state
                && leased_until.is_some()
            {
                self.copied.leased += 1;
            }
        }

        self.refused.insert(partition, appended.refused);
        for refusal in &appended.refusals {
            if self.named < REFUSALS_NAMED_MAX {
                self.named += 1;
                let detail = format!(
                    "sequence {}: {} ({})",
                    refusal.sequence, refusal.detail, refusal.code
                );
                self.report.add_failure(resource.clone(), detail);
            }
        }

        self.bar.set_position(self.copied.copied);
        if self.bar.is_hidden() && self.shown_at.elapsed() >= PROGRESS_INTERVAL {
            self.shown_at = Instant::now();
            self.show(" so far");
        }
    }

    fn show(&self, suffix: &str) {
        let Copied {
            resource, copied, ..
        } = &self.copied;
        output::eprint_line(&format!("{resource}: {copied} copied{suffix}"));
    }

    /// Adds the copied items to the report, and the refused ones that it does not name yet.
    fn finish(self) {
        self.bar.finish_and_clear();

        let refused: u64 = self.refused.values().sum();
        if refused > self.named {
            let events = count(refused - self.named, "event");
            let detail = format!("the target rejected {events}, which only the source has");
            self.report
                .add_failure(self.copied.resource.clone(), detail);
        }

        if self.copied.copied > 0 {
            self.show("");
            self.report.add_copied(self.copied);
        }
    }
}

//! The sums over the steps of a redo, and their text.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::catalog::queue::feed;
use crate::client::Client;
use crate::config::project::outcomes::table;
use crate::output::count;
use crate::output::unknown::Unknowns;

const LOOKUP_WARNING: &str = "warning: earlier events get the later version, so rows that have \
    rightly changed since (a customer who has moved) or, with a new secret, all pseudonyms \
    count as \"corrected\" too; --from narrows the range";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Results {
    pub(super) events: u64,
    pub(super) changed: u64,
    queues: Vec<QueueRow>,
    unparked: u64,
    pub(super) consumed: u64,
    pub(super) repeated: u64,
    pub(super) failed: u64,
    earlier: u64,
    #[serde(default)]
    unknown_delays: u64,
    #[serde(default)]
    inserted: u64,
    /// As of the last step.
    #[serde(default)]
    waiting: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) left_since: Option<String>,
    pub(super) unknown: Unknowns,
    /// The steps without a response. They may have made corrections that the counts lack.
    #[serde(default)]
    pub(super) lost_responses: u64,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    lookup_changes: BTreeSet<LookupChange>,
}

/// A pin that differs between the routing that handled an event and the one that corrects it.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct LookupChange {
    lookup: String,
    from: Option<String>,
    to: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct QueueRow {
    queue: String,
    sent: u64,
    retracted: u64,
    consumed: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    unreplaced: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Results {
    pub(super) fn add(&mut self, step: Self) {
        self.events += step.events;
        self.changed += step.changed;
        self.unparked += step.unparked;
        self.consumed += step.consumed;
        self.repeated += step.repeated;
        self.failed += step.failed;
        self.earlier += step.earlier;
        self.unknown_delays += step.unknown_delays;
        self.inserted += step.inserted;
        self.waiting = step.waiting;
        self.left_since = self
            .left_since
            .take()
            .into_iter()
            .chain(step.left_since)
            .min();
        self.unknown.add(&step.unknown);
        self.lookup_changes.extend(step.lookup_changes);

        for row in step.queues {
            match self
                .queues
                .binary_search_by(|sum| sum.queue.cmp(&row.queue))
            {
                Err(index) => self.queues.insert(index, row),
                Ok(index) => {
                    let sum = &mut self.queues[index];
                    sum.sent += row.sent;
                    sum.retracted += row.retracted;
                    sum.consumed += row.consumed;
                    sum.unreplaced += row.unreplaced;
                }
            }
        }
    }

    /// Returns whether no step has compared an event, or corrected a part of one.
    pub(super) fn is_empty(&self) -> bool {
        self.events == 0 && self.queues.is_empty()
    }

    /// Returns how many more messages were retracted than sent.
    pub(super) fn net_loss(&self) -> u64 {
        let sent: u64 = self.queues.iter().map(|row| row.sent).sum();
        let retracted: u64 = self.queues.iter().map(|row| row.retracted).sum();
        retracted.saturating_sub(sent)
    }

    /// Returns the queues with messages that stay for lack of a replacement.
    pub(super) fn unreplaced_queues(&self) -> impl Iterator<Item = &str> {
        let rows = self.queues.iter().filter(|row| row.unreplaced > 0);
        rows.map(|row| row.queue.as_str())
    }

    /// Notes the calls and events that the queues with a push make of the corrections.
    pub(super) async fn note_pushes(&self, client: &mut Client) {
        for row in &self.queues {
            let replaces = row.retracted + row.consumed > 0;
            feed::note_repair(client, &row.queue, row.sent, replaces).await;
        }
    }

    pub(super) fn text(&self, title: &str, is_dry: bool, is_finished: bool) -> String {
        let verb = if is_dry { "would correct" } else { "corrected" };
        let mut lines = vec![format!(
            "{title}: {verb} {} of {}",
            self.changed,
            count(self.events + self.waiting, "event")
        )];

        if !is_finished {
            lines[0] += " so far";
        }

        lines.extend(self.queue_table());

        for (number, label) in [
            (self.unparked, "taken from parked lists"),
            (
                self.repeated,
                "corrected although a consumer may have had a wrong message",
            ),
            (
                self.consumed,
                "events left wrong where a message no longer waits (see --include-consumed)",
            ),
            (
                self.failed,
                "not corrected, as the routing in force fails, refuses them or is paused",
            ),
            (
                self.earlier,
                "events from before the replaced routing (see --from)",
            ),
            (self.waiting, "corrections that wait for room in a queue"),
            (
                self.inserted,
                "put into FIFO queues, behind any later messages that consumers already have",
            ),
            (
                self.unknown_delays,
                "sent without the publisher's delay, if they had one, which was not recorded",
            ),
            (
                self.lost_responses,
                "failed requests, which may have left counts short or repeated events",
            ),
        ] {
            lines.extend((number > 0).then(|| format!("{label}: {number}")));
        }
        lines.extend(
            self.unknown
                .details()
                .map(|detail| format!("not corrected: {detail}")),
        );
        lines.extend(self.lookup_lines());
        lines.join("\n  ") + "\n"
    }

    fn queue_table(&self) -> Vec<String> {
        let mut columns = vec!["queue", "sent", "retracted", "consumed"];
        if self.unreplaced_queues().next().is_some() {
            columns.push("unreplaced");
        }

        let rows = self.queues.iter().map(|row| {
            let counts = [row.sent, row.retracted, row.consumed, row.unreplaced];
            let cells = std::iter::once(row.queue.clone()).chain(counts.map(|n| n.to_string()));
            cells.take(columns.len()).collect()
        });
        table(&columns, rows.collect())
    }

    fn lookup_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for LookupChange { lookup, from, to } in &self.lookup_changes {
            let [from, to] = [from, to].map(|version| version.as_deref().unwrap_or("none"));
            lines.push(format!("lookup {lookup} changes: {from} -> {to}"));
        }
        if !lines.is_empty() {
            lines.push(LOOKUP_WARNING.to_owned());
        }
        lines
    }
}

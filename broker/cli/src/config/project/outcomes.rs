//! The table that opens a plan: what the old and the new routing do with retained events.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::output::count;
use crate::output::printed::Printed;
use crate::output::unknown::Unknowns;

pub(super) const COLUMNS: [&str; 6] = ["queue", "before", "after", "gained", "lost", "edited"];

/// With more queues than this, those that stay the same are only counted.
const UNCHANGED_ROWS_MAX: usize = 12;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Outcomes {
    events: u64,
    reached: u64,
    rare: u64,
    pub(super) changed: u64,
    pub(super) since: Option<String>,
    queues: Vec<QueueRow>,
    failing: Vec<CountRow>,
    refused: Vec<CountRow>,
    nowhere: u64,
    pub(super) unknown: Unknowns,
    /// It can quote events, so only the text has it: Markdown and JSON are posted and stored.
    #[serde(default, skip_serializing)]
    printed: Printed,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct QueueRow {
    queue: String,
    before: u64,
    after: u64,
    gained: u64,
    lost: u64,
    edited: u64,
}

impl QueueRow {
    fn differs(&self) -> bool {
        self.gained + self.lost + self.edited > 0
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct CountRow {
    name: String,
    before: u64,
    after: u64,
}

impl Outcomes {
    /// Adds the outcomes of a change of other topics, which belong to `account`.
    pub(super) fn add(&mut self, other: &Self, account: Option<&String>) {
        let full = |name: &String| match account {
            Some(account) if !name.contains(':') => format!("{account}:{name}"),
            _ => name.clone(),
        };

        self.events += other.events;
        self.reached += other.reached;
        self.rare += other.rare;
        self.changed += other.changed;
        self.nowhere += other.nowhere;
        self.since = self.since.iter().chain(&other.since).min().cloned();
        self.unknown.add(&other.unknown);
        self.printed.add(&other.printed);

        let rename = |row: &CountRow| CountRow {
            name: full(&row.name),
            ..*row
        };
        self.failing.extend(other.failing.iter().map(rename));
        self.refused.extend(other.refused.iter().map(rename));

        for row in &other.queues {
            let queue = full(&row.queue);
            match self.queues.binary_search_by(|own| own.queue.cmp(&queue)) {
                Err(index) => self.queues.insert(index, QueueRow { queue, ..*row }),
                Ok(index) => {
                    let sum = &mut self.queues[index];
                    sum.before += row.before;
                    sum.after += row.after;
                    sum.gained += row.gained;
                    sum.lost += row.lost;
                    sum.edited += row.edited;
                }
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.events == 0 && self.unknown.is_empty()
    }

    pub(super) fn heading(&self) -> String {
        if self.events == 0 {
            return "No event could be compared:".to_owned();
        }

        let mut heading = format!(
            "Outcome of {}{}",
            count(self.events, "event"),
            period(self.since.as_deref())
        );
        if self.rare > 0 {
            heading += &format!(", {} of them added for their rare type", self.rare);
        }
        heading + ":"
    }

    /// Returns the queues that gain or lose events, or get edited ones.
    pub(super) fn changed_queues(&self) -> impl Iterator<Item = &str> {
        let changed = self.queues.iter().filter(|row| row.differs());
        changed.map(|row| row.queue.as_str())
    }

    fn listed_queues(&self) -> impl Iterator<Item = &QueueRow> {
        let is_short = self.queues.len() <= UNCHANGED_ROWS_MAX;
        self.queues
            .iter()
            .filter(move |row| is_short || row.differs())
    }

    /// Returns the cells under [`COLUMNS`].
    pub(super) fn rows(&self) -> Vec<Vec<String>> {
        let cells = |name: String, numbers: &[u64]| {
            let mut cells = vec![name];
            cells.extend(numbers.iter().map(u64::to_string));
            cells.resize(COLUMNS.len(), String::new());
            cells
        };

        let mut rows = Vec::new();
        for row in self.listed_queues() {
            rows.push(cells(
                row.queue.clone(),
                &[row.before, row.after, row.gained, row.lost, row.edited],
            ));
        }
        for (label, counts) in [("fail at", &self.failing), ("refused by", &self.refused)] {
            rows.extend(
                counts
                    .iter()
                    .map(|row| cells(format!("({label} {})", row.name), &[row.before, row.after])),
            );
        }
        if self.nowhere > 0 {
            let mut row = cells("(now go nowhere)".to_owned(), &[]);
            row[2] = self.nowhere.to_string();
            rows.push(row);
        }
        rows
    }

    /// Returns the lines below the table.
    pub(super) fn remarks(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let unlisted = self.queues.len() - self.listed_queues().count();
        if unlisted > 0 {
            lines.push(format!(
                "no difference in {}",
                count(unlisted as u64, "other queue")
            ));
        }
        if self.events > 0 && self.reached == 0 {
            lines.push("not checked: none of these events reaches a changed rule".to_owned());
        }
        lines.extend(self.unknown.lines());
        lines
    }

    pub(super) fn text(&self) -> String {
        let mut lines = vec![self.heading()];
        lines.extend(table(&COLUMNS, self.rows()));
        lines.extend(self.remarks());
        lines.extend(self.printed.lines());
        lines.join("\n  ") + "\n"
    }
}

/// Aligns rows of a name and numbers under a header. Without rows, there is no line.
pub(super) fn table(columns: &[&str], mut rows: Vec<Vec<String>>) -> Vec<String> {
    if !rows.is_empty() {
        rows.insert(
            0,
            columns.iter().map(|column| (*column).to_owned()).collect(),
        );
    }

    let mut lines = vec![String::new(); rows.len()];
    for column in 0..columns.len() {
        let width = rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        for (line, row) in lines.iter_mut().zip(&rows) {
            *line += &match column {
                0 => format!("{:width$}", row[column]),
                _ => format!("  {:>width$}", row[column]),
            };
        }
    }
    lines
        .iter()
        .map(|line| line.trim_end().to_owned())
        .collect()
}

/// Describes the time since `since`, as in " of the last 5 minutes".
pub(super) fn period(since: Option<&str>) -> String {
    let Some(Ok(since)) = since.map(str::parse::<Timestamp>) else {
        return String::new();
    };

    let seconds = u64::try_from(Timestamp::now().as_second() - since.as_second());
    match seconds.unwrap_or_default().div_ceil(60) {
        0 | 1 => " of the last minute".to_owned(),
        minutes @ 2..120 => format!(" of the last {minutes} minutes"),
        minutes @ 120..2_880 => format!(" of the last {} hours", minutes.div_ceil(60)),
        minutes => format!(" of the last {} days", minutes.div_ceil(1_440)),
    }
}

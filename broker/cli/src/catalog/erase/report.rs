//! Sums the steps of an erasure, and says what it has erased and what stays.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::Hints;
use crate::output::{self, Output};

/// The most sequences in one printed command, which is also the most that it accepts.
const SEQUENCES_MAX: usize = 1_000;

/// The most commands that are printed for one place.
const COMMANDS_MAX: usize = 20;

const UNREACHABLE: &str = "Consumers, push endpoints and earlier backups keep their copies. Recent \
                           plugin logs and push attempts stay in memory until a restart. The bytes \
                           stay in the broker's files until `millrace cluster scrub`.";

#[derive(Deserialize)]
pub(super) struct Step {
    erased: Vec<Counts>,
    left: Vec<Leftover>,
    broad_topics: Vec<String>,
    links: Vec<String>,
    unretained_topics: Vec<String>,
    held_ids: Vec<String>,
    pub(super) scanned: u64,
    pub(super) next: Option<String>,
}

#[derive(Deserialize, Serialize)]
struct Counts {
    kind: String,
    name: String,
    matching: u64,
    derived: u64,
    unprocessed: u64,
}

#[derive(Deserialize)]
struct Leftover {
    #[serde(flatten)]
    cause: Cause,
    sequence: Option<u64>,
    key: Option<String>,
}

/// A place, and why something stays there.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Cause {
    kind: String,
    name: Option<String>,
    reason: String,
}

#[derive(Default)]
struct Items {
    sequences: BTreeSet<u64>,
    keys: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Report {
    is_dry: bool,
    /// Whether the user has given a text that finds what does not name its event.
    has_mention: bool,
    reference: Option<String>,
    /// In the order in which the erasure reached the places.
    erased: Vec<Counts>,
    left: BTreeMap<Cause, Items>,
    broad_topics: BTreeSet<String>,
    links: BTreeSet<String>,
    unretained_topics: BTreeSet<String>,
    held_ids: BTreeSet<String>,
}

impl Report {
    pub(super) fn new(is_dry: bool, has_mention: bool, reference: Option<String>) -> Self {
        Self {
            is_dry,
            has_mention,
            reference,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, step: Step) {
        for counts in step.erased {
            let mut rows = self.erased.iter_mut();
            match rows.find(|row| row.kind == counts.kind && row.name == counts.name) {
                Some(row) => {
                    row.matching += counts.matching;
                    row.derived += counts.derived;
                    row.unprocessed += counts.unprocessed;
                }
                None if counts.matching + counts.derived > 0 => self.erased.push(counts),
                None => {}
            }
        }

        for leftover in step.left {
            if self.has_mention && leftover.cause.needs_mention() {
                continue;
            }
            let items = self.left.entry(leftover.cause).or_default();
            items.sequences.extend(leftover.sequence);
            items.keys.extend(leftover.key);
        }
        self.broad_topics.extend(step.broad_topics);
        self.links.extend(step.links);
        for topic in step.unretained_topics {
            self.lack_mention("topic", Some(topic.clone()), "unretained");
            self.unretained_topics.insert(topic);
        }
        self.held_ids.extend(step.held_ids);
    }

    /// Notes that nothing was searched for in places that no filter can select in.
    pub(super) fn lack_texts(&mut self) {
        self.lack_mention("data", None, "no_mention");
    }

    fn lack_mention(&mut self, kind: &str, name: Option<String>, reason: &str) {
        if !self.has_mention {
            let (kind, reason) = (kind.to_owned(), reason.to_owned());
            self.left.entry(Cause { kind, name, reason }).or_default();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.erased.is_empty()
    }

    pub(super) fn is_broad(&self) -> bool {
        !self.broad_topics.is_empty()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.left.is_empty()
    }

    pub(super) fn table(&self) -> String {
        let mut table = output::table();
        table.set_header(["place", "matching", "derived", "unprocessed"]);
        for row in &self.erased {
            let of_messages = |count: u64| match row.kind.as_str() {
                "topic" if count == 0 => "-".to_owned(),
                _ => count.to_string(),
            };
            table.add_row([
                format!("{} {}", noun(&row.kind), row.name),
                row.matching.to_string(),
                of_messages(row.derived),
                of_messages(row.unprocessed),
            ]);
        }
        table.to_string()
    }

    /// Counts the retained events and the messages.
    fn counts(&self) -> (u64, u64) {
        let topics = self.erased.iter().filter(|row| row.kind == "topic");
        let events = topics.map(|row| row.matching + row.derived).sum();
        let all: u64 = self
            .erased
            .iter()
            .map(|row| row.matching + row.derived)
            .sum();
        (events, all - events)
    }

    pub(super) fn totals(&self) -> String {
        let (events, messages) = self.counts();
        format!(
            "{} and {}",
            output::count(events, "event"),
            output::count(messages, "message")
        )
    }

    pub(super) fn question(&self) -> String {
        let unprocessed: u64 = self.erased.iter().map(|row| row.unprocessed).sum();
        let loss = match unprocessed {
            0 => String::new(),
            count => format!(
                " {} will never be processed.",
                output::count(count, "message")
            ),
        };
        format!("Erase {}?{loss} This cannot be undone.", self.totals())
    }

    pub(super) fn broad_warning(&self) -> String {
        let topics = Vec::from_iter(self.broad_topics.iter().cloned()).join(", ");
        format!("The selection matches more than a tenth of the events in: {topics}.")
    }

    pub(super) fn print(&self, out: Output, hints: &Hints) -> Result<()> {
        if out.is_json() {
            return output::write_json(&self.to_json(hints));
        }

        let mut lines = Vec::new();
        if self.is_empty() {
            lines.push(
                "nothing matches, and no message of an erased event is there to delete".to_owned(),
            );
        } else {
            let verb = if self.is_dry { "would erase" } else { "erased" };
            lines.extend([self.table(), format!("{verb} {}", self.totals())]);
        }
        if self.is_dry && self.is_broad() {
            lines.push(format!(
                "{} Erasing them needs --allow-broad.",
                self.broad_warning()
            ));
        }

        if !self.is_complete() {
            lines.push(
                if self.is_dry {
                    "would be left:"
                } else {
                    "left:"
                }
                .to_owned(),
            );
        }
        for (cause, items) in &self.left {
            lines.push(format!("  {}", output::one_line(&cause.describe(items))));
            let commands = cause.commands(items, hints, self.reference.as_deref());
            let shown = commands.iter().take(COMMANDS_MAX);
            lines.extend(shown.map(|command| format!("    {}", output::one_line(command))));
            if commands.len() > COMMANDS_MAX {
                lines.push("    `--output json` has the other commands".to_owned());
            }
        }

        lines.extend(self.notes());
        out.done(&lines.join("\n"), &Value::Null)
    }

    /// Says what the erasure cannot reach, or what a repeat would miss.
    fn notes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.is_dry && !self.is_complete() && !self.held_ids.is_empty() {
            let ids = Vec::from_iter(self.held_ids.iter().take(COMMANDS_MAX).cloned()).join(", ");
            lines.push(output::one_line(&format!(
                "A window may refer to its events by id. When you erase again, also add --mention \
                 for each of these (`--output json` has all): {ids}"
            )));
        }
        for topic in self.unretained_topics.iter().filter(|_| self.has_mention) {
            lines.push(format!(
                "Topic {topic} does not retain the events of all its messages, so only their \
                 content finds those."
            ));
        }
        for link in &self.links {
            lines.push(format!(
                "Link {link} was given these events: erase them at its target too."
            ));
        }
        if !self.is_empty() {
            lines.push(UNREACHABLE.to_owned());
        }
        lines
    }

    fn to_json(&self, hints: &Hints) -> Value {
        let left = self.left.iter().map(|(cause, items)| {
            json!({
                "kind": cause.kind,
                "name": cause.name,
                "reason": cause.reason,
                "detail": cause.describe(items),
                "sequences": items.sequences,
                "keys": items.keys,
                "commands": cause.commands(items, hints, self.reference.as_deref()),
            })
        });

        let (events, messages) = self.counts();
        json!({
            "dry_run": self.is_dry,
            "complete": self.is_complete(),
            "events": events,
            "messages": messages,
            "erased": self.erased,
            "left": Vec::from_iter(left),
            "broad_topics": self.broad_topics,
            "links": self.links,
            "unretained_topics": self.unretained_topics,
            "held_ids": self.held_ids,
        })
    }
}

fn noun(kind: &str) -> &str {
    match kind {
        "parked" => "parked events of",
        "state" => "state of",
        "timer" => "timers of",
        other => other,
    }
}

impl Cause {
    fn needs_mention(&self) -> bool {
        self.kind == "state" && self.reason == "untraced"
    }

    fn describe(&self, items: &Items) -> String {
        if self.reason == "no_mention" {
            return "batched messages, plugin state and lookups were not searched: add --mention \
                    with a text that identifies the person"
                .to_owned();
        }

        let name = self
            .name
            .as_deref()
            .unwrap_or("(a name that you may not see)");
        let count = (items.sequences.len() + items.keys.len()) as u64;
        let counted = match self.kind.as_str() {
            _ if count == 0 => String::new(),
            "topic" | "parked" => format!(", {}", output::count(count, "event")),
            "state" => format!(", {}", output::count(count, "key")),
            "timer" => format!(", {}", output::count(count, "timer")),
            _ => format!(", {}", output::count(count, "message")),
        };
        format!(
            "{} {name}{counted}: {}",
            noun(&self.kind),
            self.explanation()
        )
    }

    fn explanation(&self) -> &str {
        match (self.reason.as_str(), self.kind.as_str()) {
            ("mention", "lookup") => {
                "has the text. If a rule uses this version, first apply one without it"
            }
            ("mention", "state" | "timer") => {
                "has the text, perhaps with other people's data. An open window delivers it when \
                 it ends: erase again then, or delete it now, and discard its timer when that is \
                 parked as `window_gone`"
            }
            ("mention", "schedule") => "has the text, and will publish it again",
            ("untraced", "state") => {
                "its outputs do not name their events; add --mention with a text from the \
                 person's data, such as an address"
            }
            ("unretained", _) => {
                "does not retain the events of all its messages, so edited ones may be missed; add \
                 --mention with a text from the person's data, such as an address"
            }
            ("too_many_held", _) => {
                "too many events to follow into windows; check their queues yourself"
            }
            ("mention", _) => "has the text but is not selected, and may be about other people too",
            ("source", _) => {
                "is not selected, but is the source of a selected place: its other copies stay, \
                 and a redo, resend or replay can make erased messages again"
            }
            ("undecided", _) => "the filter exceeded its work limit, so it is not known to match",
            ("forbidden", _) => {
                "made from an erased event; ask someone who may erase there to run this"
            }
            ("not_searched", "topic") => {
                "not searched, since you lack the rights. If a push feeds it from your topics, ask \
                 its team or an administrator to run the same erasure; otherwise name your own \
                 places with --topic or --queue"
            }
            ("not_searched", _) => {
                "not searched, since you lack the rights; name your own places with --topic or \
                 --queue, or ask an administrator"
            }
            ("other_account", _) => "made from an erased event; only its own account can erase it",
            ("link_buffer", _) => {
                "waits for a link; erase again when it has been transferred, and at the target"
            }
            ("transaction", _) => "in an open transaction; erase again when that has ended",
            ("untraced", _) => {
                "may have edited copies from before format 7, which do not name their event; erase \
                 again when its older messages are gone"
            }
            ("pushing", _) => {
                "its push may have been publishing an erased message; repeat the erasure in a \
                 minute, which finds that event"
            }
            ("unsettled", "topic") => {
                "a push published to it during each search; erase again when that has ended"
            }
            ("unsettled", _) => {
                "messages were redriven or rewound during each search; erase again when that has \
                 ended"
            }
            (other, _) => other,
        }
    }

    /// Returns the commands that remove the items, for someone with the rights.
    fn commands(&self, items: &Items, hints: &Hints, reference: Option<&str>) -> Vec<String> {
        let Some(name) = self.name.as_deref() else {
            return Vec::new();
        };
        if ![
            "mention",
            "source",
            "undecided",
            "forbidden",
            "other_account",
        ]
        .contains(&self.reason.as_str())
        {
            return Vec::new();
        }

        let is_for_someone_else = ["forbidden", "other_account"].contains(&self.reason.as_str());
        let anonymous = hints.without_credentials();
        let hints = if is_for_someone_else {
            &anonymous
        } else {
            hints
        };

        let for_keys = |command| {
            let keys = items.keys.iter();
            keys.map(|key| hints.command(command, &[name, key]))
                .collect()
        };
        match self.kind.as_str() {
            "state" => for_keys("plugin state delete"),
            "timer" => for_keys("plugin state cancel-timer"),
            "lookup" => vec![hints.command("lookup delete", &[name])],
            "parked" => {
                let sequences = items.sequences.iter().map(u64::to_string);
                let operands = Vec::from_iter([name.to_owned()].into_iter().chain(sequences));
                vec![hints.command_with("parked discard", &operands)]
            }
            "schedule" => vec![hints.command("schedule delete", &[name])],
            kind => erase_commands(kind, name, &items.sequences, hints, reference),
        }
    }
}

fn erase_commands(
    kind: &str,
    name: &str,
    sequences: &BTreeSet<u64>,
    hints: &Hints,
    reference: Option<&str>,
) -> Vec<String> {
    let place = match name.split_once(':') {
        Some((account, name)) => format!("--account {account} --{kind} {name}"),
        None => format!("--{kind} {name}"),
    };

    let options = reference.map_or(Vec::new(), |text| {
        vec!["--reference".to_owned(), text.to_owned()]
    });
    let sequences = Vec::from_iter(sequences.iter().map(u64::to_string));
    let lists = sequences.chunks(SEQUENCES_MAX).map(|chunk| chunk.join(","));
    let commands = lists.map(|list| format!("erase {place} --sequence {list}"));
    commands
        .map(|command| hints.command_with(&command, &options))
        .collect()
}

//! Summarizes a backtest: what a change would have done to recent events.
//!
//! A plan is posted in pull requests. It has counts, queues, error codes and paths, but no example
//! and no error message, since those quote events.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::outcomes::{Outcomes, period};
use crate::client::Client;
use crate::client::job::{Task, TaskState, Wait, wait_for_task};
use crate::client::response::decode;
use crate::config::key::Key;
use crate::failure::Problem;
use crate::input::values::Subscription;
use crate::output::{count, one_line};

/// A JSON key that the file does not mention is shown only if it occurs in this many events.
const KEY_EVENTS_MIN: u64 = 5;

/// The member `impact` of the response to a dry run.
#[derive(Default, Deserialize)]
pub(super) struct VersionFacts {
    /// False only in the default value, which stands for a version that the broker has not seen.
    #[serde(skip, default = "yes")]
    pub(super) is_known: bool,
    pub(super) events_last_hour: u64,
    pub(super) stateful: bool,
    pub(super) added_permissions: Vec<String>,
    /// The number of recent partition keys, if they are too few for a canary.
    pub(super) few_keys: Option<usize>,
    /// Where a redo may start. Brokers of release 0.4.0 omit this field.
    redo_from: Option<RedoStart>,
    /// The id of the backtest that the dry run has started.
    backtest: Option<u64>,
    /// The time of the backtest's first event.
    since: Option<String>,
    /// The reason why no backtest was started.
    problem: Option<Problem>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum RedoStart {
    Sequence(u64),
    Time(String),
}

impl VersionFacts {
    /// Returns why the backtest has not started, if a later attempt may succeed.
    pub(super) fn busy_reason(&self) -> Option<&str> {
        let problem = self.problem.as_ref()?;
        (problem.status == 429 || problem.status >= 500).then_some(problem.detail.as_str())
    }

    /// Returns the start of a redo, as `--from` takes it.
    pub(super) fn redo_from(&self) -> Option<String> {
        Some(match self.redo_from.as_ref()? {
            RedoStart::Sequence(sequence) => sequence.to_string(),
            RedoStart::Time(time) => time.clone(),
        })
    }
}

fn yes() -> bool {
    true
}

/// The result of a backtest, or why there is none.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Impact {
    Checked(Box<Counts>),
    /// There is nothing to backtest, or the caller may not.
    NotChecked {
        not_checked: String,
    },
    /// The backtest should have run, but did not start or finish.
    Unfinished {
        not_checked: String,
    },
}

/// The number of events with each result in a backtest.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Counts {
    /// The compared events, and timers that fired between them.
    pub(super) events: u64,
    timers: u64,
    /// The time and sequence of the first event.
    since: Option<String>,
    from_sequence: u64,
    /// Whether the events have passed an admission that the change replaces.
    #[serde(skip)]
    pub(super) is_after_admission: bool,
    /// Events that match the filter of neither version.
    pub(super) filtered: u64,
    same: u64,
    pub(super) changed: u64,
    rerouted: u64,
    edited: u64,
    pub(super) newly_failing: u64,
    newly_passing: u64,
    moves: Vec<Move>,
    edits: Vec<Edit>,
    /// Events with an edit that the backtest had no space to list.
    other_edits: u64,
    failures: Vec<Failure>,
}

/// Events that go to other destinations.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Move {
    from: Vec<String>,
    to: Vec<String>,
    count: u64,
}

/// Events in which the value at `path` is added, removed or replaced.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Edit {
    op: String,
    path: String,
    count: u64,
    /// Set if several hidden keys share the path. One event can have more than one of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    at_most: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Failure {
    code: String,
    count: u64,
}

/// The report of a backtest, without its examples and messages.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    events: u64,
    from_sequence: u64,
    filtered: u64,
    same: u64,
    changed: u64,
    rerouted: Changes,
    edited: Changes,
    newly_failing: Changes,
    newly_passing: Changes,
    state: Option<ReportState>,
}

/// The events with one kind of change. Each kind has only one of the lists.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Changes {
    count: u64,
    routes: Vec<Move>,
    paths: Vec<Edit>,
    other_paths: u64,
    reasons: Vec<Failure>,
}

#[derive(Debug, Deserialize)]
struct ReportState {
    timers: Option<ReportTimers>,
}

#[derive(Debug, Deserialize)]
struct ReportTimers {
    compared: u64,
}

#[derive(Deserialize)]
struct Backtest {
    report: Report,
}

/// The words in a project's settings. The readers of a plan know them, so showing them reveals
/// nothing.
pub(super) struct Vocabulary(BTreeSet<String>);

impl Vocabulary {
    pub(super) fn from_settings<'v>(settings: impl Iterator<Item = &'v Value>) -> Self {
        let mut words = BTreeSet::from(["*", "data", "delay_ms"].map(str::to_owned));
        for text in settings.map(Value::to_string) {
            let text = text.replace("\\n", " ");
            let is_part = |letter: char| letter.is_alphanumeric() || letter == '_';
            let with_dashes = text.split(|letter| !is_part(letter) && letter != '-');
            let plain_words = text.split(|letter| !is_part(letter));
            words.extend(plain_words.chain(with_dashes).map(str::to_owned));
        }
        Self(words)
    }

    /// Returns `key`, which occurs in `events` events, or `*` if it may be data such as an email
    /// address.
    fn mask<'k>(&self, key: &'k str, events: u64) -> &'k str {
        let is_common_field = events >= KEY_EVENTS_MIN && is_field_name(key);
        let is_safe = self.0.contains(key) || is_common_field;
        if is_safe { key } else { "*" }
    }
}

/// Returns whether `key` looks like the name of a field, rather than a value.
fn is_field_name(key: &str) -> bool {
    let stem = key.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let trailing_digits = key.len() - stem.len();

    let has = |predicate: fn(&u8) -> bool| stem.as_bytes().iter().any(predicate);
    let has_mixed_case = has(u8::is_ascii_lowercase) && has(u8::is_ascii_uppercase);
    // Tokens, as in `Ab_live_x`, mix cases and separators. No naming convention does.
    let is_token = has_mixed_case && stem.contains(['_', '-']);
    let is_word = !has(|byte| !byte.is_ascii_alphabetic() && !b"_-".contains(byte));
    (1..=32).contains(&stem.len()) && is_word && !is_token && trailing_digits <= 1
}

impl Impact {
    pub(super) fn not_checked(why: impl Into<String>) -> Self {
        Self::NotChecked {
            not_checked: why.into(),
        }
    }

    /// Summarizes the report that a verdict has for one member, or says why it has none.
    pub(super) fn of_member(
        key: &Key,
        report: Option<Report>,
        outcomes: &Outcomes,
        vocabulary: &Vocabulary,
    ) -> Self {
        if let Some(report) = report {
            let mut counts = Counts::new(report, outcomes.since.clone(), vocabulary);
            counts.is_after_admission = outcomes.unknown.has("after_admission");
            return Self::Checked(Box::new(counts));
        }

        // A sample leaves a report, so such events are those of another member's topic.
        let gaps = outcomes.unknown.without("not_sampled");
        if !gaps.is_empty() {
            return Self::not_checked(Vec::from_iter(gaps.details()).join("; "));
        }

        let topic = key.name.split('/').next().unwrap_or_default();
        Self::not_checked(format!("topic {topic} has no retained events"))
    }

    /// Waits for the backtest that a dry run has started.
    pub(super) async fn wait_for_backtest(
        client: &mut Client,
        target: &Subscription,
        facts: &VersionFacts,
        vocabulary: &Vocabulary,
    ) -> Result<Self> {
        let no_events = || format!("topic {} has no retained events", target.topic);
        if let Some(reason) = facts.busy_reason() {
            let not_checked = reason.to_owned();
            return Ok(Self::Unfinished { not_checked });
        }
        let Some(id) = facts.backtest else {
            return Ok(Self::not_checked(match &facts.problem {
                Some(problem) if problem.code == "event_not_kept" => no_events(),
                Some(problem) => problem.detail.clone(),
                None => String::new(),
            }));
        };

        let endpoint = target.endpoint("backtests").then(&id.to_string());
        let started = client.get_events(endpoint.clone()).await?.view();
        let wait = Wait {
            label: Some("backtesting"),
            ..Wait::default()
        };
        let task = wait_for_task(client, endpoint, started, wait).await?;

        let Task {
            state, obstacle, ..
        } = decode(&task)?;
        if state != TaskState::Done {
            let code = obstacle.and_then(|obstacle| obstacle.code);
            let code = code.as_deref().unwrap_or("cancelled");
            let not_checked = format!("the backtest did not finish ({code})");
            return Ok(Self::Unfinished { not_checked });
        }

        let Backtest { report } = decode(&task)?;
        let counts = Counts::new(report, facts.since.clone(), vocabulary);
        Ok(match counts.events {
            0 => Self::not_checked(no_events()),
            _ => Self::Checked(Box::new(counts)),
        })
    }

    pub(super) fn counts(&self) -> Option<&Counts> {
        match self {
            Self::Checked(counts) => Some(counts),
            Self::NotChecked { .. } | Self::Unfinished { .. } => None,
        }
    }

    /// Returns a heading, and a line for each effect. For a topic, failures are worded as refusals.
    pub(super) fn lines(&self, is_topic: bool) -> (String, Vec<String>) {
        match self {
            Self::Checked(counts) => (counts.heading(), counts.effects(is_topic)),
            Self::NotChecked { not_checked } | Self::Unfinished { not_checked } => (
                format!("impact not checked: {}", one_line(not_checked)),
                Vec::new(),
            ),
        }
    }
}

impl Counts {
    fn new(report: Report, since: Option<String>, vocabulary: &Vocabulary) -> Self {
        let mut codes = BTreeMap::<String, u64>::new();
        for Failure { code, count } in report.newly_failing.reasons {
            // A plugin chooses its error codes, so a code can be a value from an event.
            let safe_code = if is_field_name(&code) {
                &code
            } else {
                vocabulary.mask(&code, count)
            };
            *codes.entry(safe_code.to_owned()).or_default() += count;
        }

        let failures = codes
            .into_iter()
            .map(|(code, count)| Failure { code, count });
        let timers = report.state.and_then(|state| state.timers);

        Self {
            events: report.events,
            timers: timers.map_or(0, |timers| timers.compared),
            since,
            from_sequence: report.from_sequence,
            is_after_admission: false,
            filtered: report.filtered,
            same: report.same,
            changed: report.changed,
            rerouted: report.rerouted.count,
            edited: report.edited.count,
            newly_failing: report.newly_failing.count,
            newly_passing: report.newly_passing.count,
            moves: report.rerouted.routes,
            edits: hide_keys(&report.edited.paths, vocabulary, report.changed),
            other_edits: report.edited.other_paths,
            failures: failures.collect(),
        }
    }

    /// Returns whether some events would reach more destinations than before.
    pub(super) fn gains_events(&self) -> bool {
        let mut moves = self.moves.iter();
        moves.any(|moved| moved.to.len() > moved.from.len())
    }

    /// Returns whether some events would reach fewer destinations than before.
    pub(super) fn loses_events(&self) -> bool {
        let mut moves = self.moves.iter();
        moves.any(|moved| moved.to.len() < moved.from.len())
    }

    /// Returns whether the new version adds a field to any event.
    pub(super) fn adds_fields(&self) -> bool {
        self.edits.iter().any(|edit| edit.op == "add")
    }

    fn heading(&self) -> String {
        let mut heading = format!("impact on {}", count(self.events - self.timers, "event"));
        if self.timers > 0 {
            heading += &format!(" and {}", count(self.timers, "timer"));
        }
        heading + &period(self.since.as_deref()) + ":"
    }

    /// Returns a line for each listed move, edit and failure, and then for the other events.
    fn effects(&self, is_topic: bool) -> Vec<String> {
        let mut lines = Vec::from_iter(self.moves.iter().map(Move::line));
        lines.extend(self.edits.iter().map(Edit::line));

        let verb = if is_topic { "be refused" } else { "fail" };
        for Failure { code, count } in &self.failures {
            lines.push(format!("{count} would {verb} ({code})"));
        }

        let listed_moves: u64 = self.moves.iter().map(|moved| moved.count).sum();
        let unlisted_moves = self.rerouted - listed_moves;
        let same_text = if self.is_after_admission {
            "the same, but what the old admission removed or refused CANNOT be checked"
        } else {
            "the same"
        };

        // The changes that no other count explains are those of timers.
        let explained = self.rerouted + self.edited + self.newly_failing + self.newly_passing;
        let changed_timers = self.changed.saturating_sub(explained);
        let others = [
            (
                changed_timers,
                "fire",
                "at another time or for another key, or on one side only",
            ),
            (unlisted_moves, "move", "in other ways"),
            (self.other_edits, "change", "in other places"),
            (self.newly_passing, "no longer fail", ""),
            (self.same, "stay", same_text),
            (self.filtered, "remain", "filtered out"),
        ];

        let others = others.into_iter().filter(|(number, ..)| *number > 0);
        lines.extend(others.map(|(number, verb, rest)| sentence(number, verb, rest)));
        lines
    }
}

/// Masks the JSON keys that may be data, and joins the edits whose paths are then equal. A joined
/// count is capped at `changed_events`.
fn hide_keys(edits: &[Edit], vocabulary: &Vocabulary, changed_events: u64) -> Vec<Edit> {
    let mut masked_edits: Vec<Edit> = Vec::new();
    for mut edit in edits.iter().cloned() {
        let keys = edit.path.split('/').skip(1);
        let segments = keys.flat_map(|key| ["/", vocabulary.mask(key, events_with(key, edits))]);
        edit.path = segments.collect();

        let is_duplicate = |other: &&mut Edit| other.op == edit.op && other.path == edit.path;
        if let Some(earlier) = masked_edits.iter_mut().find(is_duplicate) {
            earlier.count = changed_events.min(earlier.count + edit.count);
            earlier.at_most = true;
        } else {
            masked_edits.push(edit);
        }
    }
    masked_edits
}

/// Returns a lower bound for the events that have `key`: the highest count of a path with it.
fn events_with(key: &str, edits: &[Edit]) -> u64 {
    let has_key = |edit: &&Edit| edit.path.split('/').any(|segment| segment == key);
    let counts = edits.iter().filter(has_key).map(|edit| edit.count);
    counts.max().unwrap_or_default()
}

/// Conjugates `verb` for `number`: "1 moves to a", "2 move to a".
fn sentence(number: u64, verb: &str, rest: &str) -> String {
    let ending = match number {
        1 if verb.ends_with("go") => "es",
        1 => "s",
        _ => "",
    };
    format!("{number} {verb}{ending} {rest}")
        .trim_end()
        .to_owned()
}

/// Joins sorted names, as in "a and b (2 times)".
fn list_destinations(names: &[String]) -> String {
    let parts = names.chunk_by(String::eq).map(|same| match same.len() {
        1 => same[0].clone(),
        times => format!("{} ({times} times)", same[0]),
    });
    Vec::from_iter(parts).join(" and ")
}

impl Move {
    fn line(&self) -> String {
        let from = one_line(&list_destinations(&self.from));
        let to = one_line(&list_destinations(&self.to));
        match (from.is_empty(), to.is_empty()) {
            (true, _) => sentence(self.count, "now go", &format!("to {to}")),
            (_, true) => sentence(self.count, "no longer go", &format!("to {from}")),
            _ => sentence(self.count, "move", &format!("from {from} to {to}")),
        }
    }
}

impl Edit {
    fn line(&self) -> String {
        let verb = match self.op.as_str() {
            "add" => "gain",
            "remove" => "lose",
            _ => "change",
        };
        let place = match self.path.strip_prefix("/data") {
            Some("") => "the data".to_owned(),
            Some(inner) if inner.starts_with('/') => inner.to_owned(),
            _ if self.path == "/delay_ms" => "the delay".to_owned(),
            _ => format!("the attribute {}", self.path.trim_start_matches('/')),
        };
        let bound = if self.at_most { "up to " } else { "" };
        format!("{bound}{}", sentence(self.count, verb, &one_line(&place)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_that_may_be_data_are_hidden() {
        let edit = |path: &str, count: u64| json!({"op": "remove", "path": path, "count": count});
        let paths = [
            edit("/data/total", 1),
            edit("/data/address2", 20),
            edit("/data/users/ann@example.com", 20),
            edit("/data/users/4111111111111111", 20),
            edit("/data/users/Ab_live_x", 20),
            edit("/data/users/bob", 4),
            edit("/subject", 5),
        ];
        let report = json!({"events": 40, "changed": 30, "same": 10,
            "edited": {"count": 30, "paths": paths}, "rerouted": {"routes": []},
            "newly_failing": {"reasons": [{"code": "ann@example.com", "count": 9, "detail": "x"}]}});
        let vocabulary = Vocabulary::from_settings([json!({"jq": "del(.total)"})].iter());
        let counts = Counts::new(decode(&report).expect("a report"), None, &vocabulary);
        let expected = [
            "1 loses /total",
            "20 lose /address2",
            "up to 30 lose /users/*",
            "5 lose the attribute subject",
            "9 would fail (*)",
            "10 stay the same",
        ];
        assert_eq!(counts.effects(false), expected);
    }
}

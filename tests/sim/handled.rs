//! Checks that an asynchronous subscription processes each event once, in topic order, and once
//! more for each replay. Its outputs are numbered, which shows the order of processing.

use std::cell::RefMut;
use std::collections::{BTreeMap, BTreeSet};

use millrace_tests::{Fact, History, Outcome};

use crate::asynchronous::ASYNCHRONOUS;
use crate::counter::{ALL, TIMERS, key, output, published_id};
use crate::received::id;
use crate::resources::{COUNTED, PAST};
use crate::scene::{Published, SimulationState};

/// The observed history of an asynchronous subscription.
#[derive(Default)]
pub(crate) struct Followed {
    /// The id of the event behind each output, by the output's number.
    outputs: BTreeMap<u64, String>,
    /// The number of replay requests with an unknown outcome.
    pub(crate) doubts: usize,
    /// The first and last event of each confirmed replay, by the replay's number.
    pub(crate) replays: BTreeMap<u64, (u64, u64)>,
    /// Set once all events are processed.
    pub(crate) end: Option<End>,
}

/// The final state of a subscription that has processed all events.
pub(crate) struct End {
    /// The sequence of the last event.
    pub(crate) last: u64,
    /// The number of events that the topic dropped before they were processed.
    pub(crate) missed: u64,
    /// The plugin's state: the total count, and the count of each key.
    pub(crate) counts: BTreeMap<String, u64>,
}

/// A processed event: the number of its replay, if any, and its sequence.
type Step = (Option<u64>, u64);

impl SimulationState {
    /// The history of an asynchronous subscription of [`PAST`].
    pub(crate) fn followed(&self, subscription: &str) -> RefMut<'_, Followed> {
        RefMut::map(self.followed.borrow_mut(), |all| {
            all.entry(subscription.to_owned()).or_default()
        })
    }

    /// Records a received output of the plugin.
    pub(crate) fn note_output(&self, output: &[u8]) {
        let (id, text) = (id(output), String::from_utf8_lossy(output));
        let Some((subscription, number)) = id.split_once('/') else {
            return;
        };
        // The data comes last.
        let event = text.rsplit('"').nth(1).unwrap_or_default().to_owned();
        let number = number.parse().unwrap_or_default();
        self.followed(subscription)
            .outputs
            .entry(number)
            .or_insert(event);
    }

    /// Records in the history which outputs are expected, according to the plugin's total count.
    pub(crate) fn close_followed(&self) {
        for subscription in ASYNCHRONOUS {
            let followed = self.followed(subscription);
            let handled = followed.end.as_ref().map(End::handled);
            let came = followed.outputs.keys().last().copied();
            for number in 1..=handled.max(came).unwrap_or(0) {
                let event = followed.outputs.get(&number).map_or("", String::as_str);
                self.history.record(Fact::Published {
                    id: format!("{subscription}/{number}"),
                    digest: History::digest(&output(subscription, number, event)),
                    queues: vec![COUNTED.to_owned()],
                    once: true,
                    outcome: match handled {
                        None => Outcome::Unknown,
                        Some(handled) if number <= handled => Outcome::Acknowledged,
                        Some(_) => Outcome::Refused,
                    },
                });
            }
        }
    }

    /// Describes the violations of all asynchronous subscriptions.
    pub(crate) fn misfollowed(&self) -> Vec<String> {
        let published = self.published.borrow();
        let wrong = ASYNCHRONOUS.into_iter().flat_map(|subscription| {
            let wrong = self.followed(subscription).violations(&published);
            wrong
                .into_iter()
                .map(move |what| format!("{subscription} {what}"))
        });
        wrong.collect()
    }
}

impl End {
    fn handled(&self) -> u64 {
        self.counts.get(ALL).copied().unwrap_or(0)
    }
}

impl Followed {
    fn violations(&self, published: &BTreeMap<String, Published>) -> Vec<String> {
        let Some(end) = &self.end else {
            return vec!["has not come to the end".to_owned()];
        };
        if end.missed > 0 {
            let missed = end.missed;
            return vec![format!("missed {missed} events that {PAST} has dropped")];
        }
        let [set, fired, misplaced] = TIMERS.map(|key| end.counts.get(key).copied().unwrap_or(0));
        if set != fired || misplaced > 0 {
            return vec![format!(
                "set {set} timers and fired {fired}, {misplaced} out of order"
            )];
        }
        if self.outputs.len() as u64 != end.handled() {
            // The history reports the missing outputs.
            return Vec::new();
        }

        let (mut events, mut steps, mut wrong) = (BTreeMap::new(), Vec::new(), Vec::new());
        for event in self.outputs.values() {
            let (id, replay) = (published_id(event), replay(event));
            let number = events.len() as u64 + 1;
            if replay.is_none() && events.insert(id, number).is_some() {
                wrong.push(format!("has handled {id} twice"));
            }
            steps.push((replay, events.get(id).copied().unwrap_or(0)));
        }
        if events.len() as u64 != end.last {
            let (handled, last) = (events.len(), end.last);
            wrong.push(format!("has handled {handled} events of {last}"));
        }

        wrong.extend(other_numbers(&events, published));
        wrong.extend(self.other_counts(end));
        wrong.extend(self.other_replays(&steps));
        wrong
    }

    /// Checks that the plugin's count of each key equals the number of received outputs.
    fn other_counts(&self, end: &End) -> Vec<String> {
        let mut came: BTreeMap<String, u64> = BTreeMap::new();
        for event in self.outputs.values() {
            *came.entry(key(published_id(event))).or_default() += 1;
        }
        let counts = came.into_iter().map(|(key, came)| {
            let remembered = end.counts.get(&key).copied().unwrap_or(0);
            (key, came, remembered)
        });
        let other = counts.filter(|(_, came, remembered)| came != remembered);
        other
            .map(|(key, came, count)| format!("remembers {count} events of {key}, and {came} came"))
            .collect()
    }

    /// Checks that each replay covers its range, unless the next one interrupts it.
    fn other_replays(&self, steps: &[Step]) -> Vec<String> {
        let seen: BTreeSet<u64> = steps.iter().filter_map(|(replay, _)| *replay).collect();
        let unknown = seen.iter().filter(|it| !self.replays.contains_key(it));
        let unknown = unknown.count();
        if unknown > self.doubts {
            return vec![format!("has made {unknown} replays that nobody asked for")];
        }

        // A replay with an unknown outcome may have ended the previous one without any output.
        let is_hidden = unknown < self.doubts;
        let runs: Vec<_> = steps.chunk_by(|one, next| one.0 == next.0).collect();
        let is_replay = |at: usize| runs.get(at).is_some_and(|run| run[0].0.is_some());
        let replays = (0..runs.len()).filter(|at| is_replay(*at));
        let other =
            replays.filter_map(|at| self.other_part(runs[at], is_hidden || is_replay(at + 1)));

        let last = seen.last().copied();
        let missing = self.replays.keys().filter(|number| last < Some(**number));
        let missing = missing.filter(|_| !is_hidden);
        let missing = missing.map(|number| format!("has done nothing with replay {number}"));
        other.chain(missing).collect()
    }

    /// Checks the events of one replay. If `is_cut`, another replay may have ended it early.
    fn other_part(&self, run: &[Step], is_cut: bool) -> Option<String> {
        let (number, first) = (run[0].0?, run[0].1);
        let last = run[run.len() - 1].1;
        let (from, to) = *self.replays.get(&number).unwrap_or(&(first, last));
        let is_whole = last == to || is_cut && last < to;
        let is_in_turn = run.iter().map(|(_, event)| *event).eq(from..=last);
        (!is_whole || !is_in_turn).then(|| {
            format!(
                "went from event {first} to {last} with replay {number}, not from {from} to {to}"
            )
        })
    }
}

/// Checks that each event was processed at the sequence that its publish returned, if any.
fn other_numbers(
    events: &BTreeMap<&str, u64>,
    published: &BTreeMap<String, Published>,
) -> Vec<String> {
    let accepted = events.iter().map(|(id, number)| {
        let event = published.get(*id);
        (
            id,
            number,
            event.map(|event| event.sequence.unwrap_or(*number)),
        )
    });
    let other = accepted.filter(|(_, number, accepted)| *accepted != Some(**number));
    other
        .map(|(id, number, accepted)| {
            format!("has handled {id} as event {number}, which was accepted as {accepted:?}")
        })
        .collect()
}

/// The replay number in an event's id, if it has one.
fn replay(id: &str) -> Option<u64> {
    let (_, number) = id.rsplit_once("/r")?;
    number.parse().ok()
}

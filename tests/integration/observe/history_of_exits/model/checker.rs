//! Compares the histories of empty queues with what the actors did.

use std::collections::BTreeMap;

use serde_json::Value;

use super::actors::{Fact, LEASE_SECONDS, MAX_RECEIVES, Period, QUEUES, Stay};
use crate::observe::history_of_exits::{milliseconds, row};

/// The nodes and the test round the time of one clock separately.
const CLOCK_MS: u64 = 10;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Exit {
    queue: String,
    sequence: u64,
    /// The outcome, and the reason of a dead letter.
    pub(super) kind: String,
    at: u64,
    enqueued_at: u64,
    receive_count: u64,
    event: Option<u64>,
    source_sequence: Option<u64>,
    to: String,
}

impl Exit {
    pub(super) fn from_json(exit: &Value) -> Self {
        Self {
            queue: row(exit, "queue"),
            sequence: exit["sequence"].as_u64().unwrap(),
            kind: row(exit, "outcome reason"),
            at: milliseconds(&exit["at"]),
            enqueued_at: milliseconds(&exit["enqueued_at"]),
            receive_count: exit["receive_count"].as_u64().unwrap(),
            event: exit["event_sequence"].as_u64(),
            source_sequence: exit["source_sequence"].as_u64(),
            to: row(exit, "to"),
        }
    }

    fn stay(&self) -> Stay<'_> {
        (&self.queue, self.sequence)
    }

    fn is_dead_lettering(&self) -> bool {
        self.kind.starts_with("dead_lettered")
    }

    fn is_within(&self, period: &Period) -> bool {
        *period.start() <= self.at + CLOCK_MS && self.at - CLOCK_MS <= *period.end()
    }
}

/// The facts and the exits of a run.
pub(super) struct Record<'a> {
    facts: &'a [Fact],
    exits: &'a [Exit],
    facts_by_stay: BTreeMap<Stay<'a>, Vec<&'a Fact>>,
    /// The number and the expiry time of each event.
    events: BTreeMap<u64, (u64, Option<u64>)>,
}

impl<'a> Record<'a> {
    pub(super) fn new(facts: &'a [Fact], exits: &'a [Exit]) -> Self {
        let mut facts_by_stay = BTreeMap::<_, Vec<_>>::new();
        let mut events = BTreeMap::new();
        for fact in facts {
            match *fact {
                Fact::Received { stay, .. } | Fact::Settled { stay, .. } => {
                    facts_by_stay.entry(stay).or_default().push(fact);
                }
                Fact::Published {
                    number,
                    event,
                    expires_at,
                } => {
                    events.insert(event, (number, expires_at));
                }
                Fact::LostReceive { .. } | Fact::Emptied { .. } => {}
            }
        }
        Self {
            facts,
            exits,
            facts_by_stay,
            events,
        }
    }

    pub(super) fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        let mut exits_by_stay = BTreeMap::new();
        let mut exits_by_event = BTreeMap::<_, Vec<_>>::new();
        for exit in self.exits {
            exits_by_event.entry(exit.event).or_default().push(exit);
            let facts = self.facts_by_stay.get(&exit.stay());
            let facts = facts.map_or(&[][..], Vec::as_slice);
            let is_first = exits_by_stay.insert(exit.stay(), exit).is_none();
            for (holds, problem) in [
                (is_first, "duplicated"),
                (self.has_cause(exit, facts), "without a cause"),
                (self.fits_receives(exit, facts), "other receives"),
                (facts.iter().all(|fact| allows(fact, exit)), "contradicted"),
            ] {
                if !holds {
                    violations.push(format!("{problem}: {exit:?} after {facts:?}"));
                }
            }
        }

        for (stay, facts) in &self.facts_by_stay {
            if !exits_by_stay.contains_key(stay) {
                violations.push(format!("missing: the exit after {facts:?}"));
            }
        }
        for event in self.events.keys() {
            let exits = exits_by_event.remove(&Some(*event)).unwrap_or_default();
            if !is_whole_life(&exits) {
                violations.push(format!("incomplete: event {event} has {exits:?}"));
            }
        }
        for queue in QUEUES {
            violations.extend(self.wrong_total(queue, "purged"));
            violations.extend(self.wrong_total(queue, "redriven"));
        }
        violations
    }

    /// Whether something that the actors did, or a setting of the queue, explains an exit.
    fn has_cause(&self, exit: &Exit, facts: &[&Fact]) -> bool {
        let follows = |wanted| facts.iter().any(|fact| is_request_for(fact, wanted, exit));
        match (exit.kind.as_str(), exit.queue.as_str(), exit.to.as_str()) {
            ("acknowledged", _, "") => follows("ack"),
            ("deleted", _, "") => follows("delete"),
            ("rejected", "plain" | "dead", "") | ("dead_lettered rejected", "work", "dead") => {
                follows("reject")
            }
            ("dead_lettered receives", "work", "dead") => {
                let has_lease_ended = facts.iter().all(|fact| !is_leased_at(fact, exit));
                exit.receive_count == MAX_RECEIVES && (follows("nack") || has_lease_ended)
            }
            ("dead_lettered overflow", "work", "dead") => exit.receive_count == 0,
            ("dropped", "plain", "") => true,
            ("expired", "plain" | "work", "") => {
                let event = exit.event.and_then(|event| self.events.get(&event));
                event
                    .and_then(|event| event.1)
                    .is_some_and(|at| at <= exit.at)
            }
            ("redriven", "dead", "work") => {
                let mut redrives = self.emptyings("dead", "redriven");
                redrives.any(|(_, period)| exit.is_within(period))
            }
            // The exits of a purge are recorded after its response.
            ("purged", queue, "") => self.emptyings(queue, "purged").any(|(_, period)| {
                exit.enqueued_at <= period.end() + CLOCK_MS && exit.at + CLOCK_MS >= *period.start()
            }),
            _ => false,
        }
    }

    /// Whether an exit has the event and the count that the receives of its message have shown.
    fn fits_receives(&self, exit: &Exit, facts: &[&Fact]) -> bool {
        let Some((event_number, _)) = exit.event.and_then(|event| self.events.get(&event)) else {
            return false;
        };

        let mut seen_count = 0;
        for fact in facts {
            if let Fact::Received {
                number,
                receive_count,
                asked_at,
                ..
            } = fact
            {
                if number != event_number || exit.at + CLOCK_MS < *asked_at {
                    return false;
                }
                seen_count = seen_count.max(*receive_count);
            }
        }

        let lost_receives = self.facts.iter().filter(|fact| {
            matches!(fact, Fact::LostReceive { queue, asked_at }
                if *queue == exit.queue && *asked_at <= exit.at + CLOCK_MS)
        });
        let unseen_count = exit.receive_count.checked_sub(seen_count);
        exit.enqueued_at <= exit.at
            && unseen_count.is_some_and(|count| count == 0 || count <= lost_receives.count() as u64)
    }

    /// Returns the count and the period of each purge or redrive of a queue.
    fn emptyings(&self, name: &str, kind: &str) -> impl Iterator<Item = (u64, &Period)> {
        self.facts.iter().filter_map(move |fact| match fact {
            Fact::Emptied {
                queue,
                outcome,
                count,
                period,
            } if *queue == name && *outcome == kind => Some((*count, period)),
            _ => None,
        })
    }

    fn wrong_total(&self, queue: &str, kind: &str) -> Option<String> {
        let reported: u64 = self.emptyings(queue, kind).map(|(count, _)| count).sum();
        let exits = self.exits.iter();
        let recorded = exits
            .filter(|exit| exit.queue == queue && exit.kind == kind)
            .count();
        (recorded as u64 != reported)
            .then(|| format!("{queue}: {reported} were {kind}, and {recorded} are recorded"))
    }
}

/// Whether a fact is a request with this verb, at the time of the exit and for its last lease.
fn is_request_for(fact: &Fact, wanted: &str, exit: &Exit) -> bool {
    matches!(fact, Fact::Settled { verb, receive_count, period, .. }
        if *verb == wanted
            && exit.is_within(period)
            && receive_count.is_none_or(|count| count == exit.receive_count))
}

/// Whether a fact is the last receive, and its lease lasts beyond the exit.
fn is_leased_at(fact: &Fact, exit: &Exit) -> bool {
    matches!(fact, Fact::Received { receive_count, asked_at, .. }
        if *receive_count == MAX_RECEIVES && exit.at + CLOCK_MS < asked_at + LEASE_SECONDS * 1_000)
}

/// A confirmed ack, reject or delete allows only its own outcome.
fn allows(fact: &Fact, exit: &Exit) -> bool {
    let Fact::Settled {
        verb,
        is_confirmed: true,
        ..
    } = fact
    else {
        return true;
    };
    match *verb {
        "ack" => exit.kind == "acknowledged",
        "reject" => exit.kind.ends_with("rejected"),
        "delete" => exit.kind == "deleted",
        _ => true,
    }
}

/// Whether the exits of one event end its message in `plain`, and lead that in `work` through any
/// dead letters and redrives to one end.
fn is_whole_life(exits: &[&Exit]) -> bool {
    let of_queue = |queue: &'static str| exits.iter().filter(move |exit| exit.queue == queue);
    let dead_lettered = of_queue("work").filter(|exit| exit.is_dead_lettering());
    let mut dead_lettered = Vec::from_iter(dead_lettered.map(|exit| Some(exit.sequence)));
    let mut letters = Vec::from_iter(of_queue("dead").map(|exit| exit.source_sequence));
    dead_lettered.sort_unstable();
    letters.sort_unstable();

    let redrives = of_queue("dead").filter(|exit| exit.kind == "redriven");
    of_queue("plain").count() == 1
        && of_queue("work").count() == 1 + redrives.count()
        && dead_lettered == letters
}

/// Shows that the checker is not blind, by altering one ack of a correct history.
pub(super) fn assert_finds_planted_faults(facts: &[Fact], exits: &[Exit]) {
    let ack = exits.iter().position(|exit| exit.kind == "acknowledged");
    let faults: [fn(&mut Vec<Exit>, usize); 6] = [
        |exits, ack| drop(exits.remove(ack)),
        |exits, ack| exits.push(exits[ack].clone()),
        |exits, ack| exits[ack].kind = "dropped".to_owned(),
        |exits, ack| exits[ack].receive_count += 1,
        |exits, ack| exits[ack].at -= 60_000,
        |exits, ack| exits[ack].event = None,
    ];

    for (number, plant) in faults.into_iter().enumerate() {
        let mut altered = exits.to_vec();
        plant(&mut altered, ack.unwrap());
        let violations = Record::new(facts, &altered).violations();
        assert!(!violations.is_empty(), "planted fault {number}");
    }
}

//! Checks that a schedule publishes one event per due time, whichever node leads the catalog. Each
//! schedule has a different policy for the events that fall due while all nodes are down.

use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::{Command, GroupId, Name, Proposal, ReplicatedLog as _, Timestamp};
use millrace_tests::{Fact, Outcome};

use crate::client::{Client, name, pause};
use crate::resources::TIMES;
use crate::scene::{Phase, SimulationState};

/// The schedules, named after their policy for missed events, with their intervals in seconds. The
/// run begins on the hour.
const SCHEDULES: [(&str, u64); 3] = [("all", 5), ("one", 100), ("skip", 100)];

/// The clock time, since the start of the run, at which the power returns. By then the events due
/// at 100 s are missed, and are past the minute within which every schedule still publishes late.
/// No clock reaches 100 s before the outage, even with the maximum skew.
pub(crate) const POWER_MS: u64 = 165_000;

/// An upper bound for every clock.
const END_MS: u64 = POWER_MS + 100_000;

/// The commands that create the schedules.
pub(crate) fn put_schedules() -> impl Iterator<Item = CatalogCommand> {
    SCHEDULES.into_iter().map(|(missed, seconds)| {
        let config = serde_json::json!({
            "every_seconds": seconds,
            "missed": missed,
            "to": { "queue": TIMES },
            "event": { "type": "time" },
        });
        CatalogCommand::PutSchedule {
            name: name(missed),
            config: serde_json::from_value(config).expect("a schedule"),
            expect: Expect::Any,
        }
    })
}

impl Client {
    /// Deletes the schedules at the end, once all required events have arrived.
    pub(crate) async fn end_schedules(self) {
        while self.phase() != Phase::Done {
            pause(500).await;
            if self.phase() != Phase::Drain || self.scene.awaited() > 0 {
                continue;
            }
            let names: Vec<Name> = self.cluster.catalog().schedules.keys().cloned().collect();
            for name in names {
                let expect = Expect::Any;
                let command = Command::from(CatalogCommand::DeleteSchedule { name, expect });
                let deleted = self
                    .cluster
                    .commit(GroupId::CATALOG, Proposal::bare(command));
                // The next round retries a failed deletion.
                let _ = deleted.await;
            }
        }
    }
}

impl SimulationState {
    /// The number of required scheduled events that have not arrived yet.
    pub(crate) fn awaited(&self) -> u64 {
        let came = self.times.borrow();
        let due = self.due().into_iter();
        let due = due.filter(|(_, outcome)| *outcome == Outcome::Acknowledged);
        due.filter(|(id, _)| !came.contains_key(id)).count() as u64
    }

    /// Records in the history which scheduled events are required, and which are forbidden.
    pub(crate) fn note_due(&self) {
        let came = self.times.borrow();
        for (id, outcome) in self.due() {
            self.history.record(Fact::Published {
                digest: came.get(&id).copied().unwrap_or_default(),
                id,
                queues: vec![TIMES.to_owned()],
                once: true,
                outcome,
            });
        }
    }

    /// The id and expected outcome of every scheduled event.
    fn due(&self) -> Vec<(String, Outcome)> {
        let times = SCHEDULES.into_iter().flat_map(|(missed, seconds)| {
            let times = (1..).map(move |count| count * seconds * 1_000);
            let times = times.take_while(|at_ms| *at_ms <= END_MS);
            times.map(move |at_ms| (missed, at_ms))
        });
        let due = times.map(|(missed, at_ms)| {
            let time = Timestamp(self.began_at.0 + at_ms);
            (format!("{missed}/{time}"), self.outcome(missed, at_ms))
        });
        due.collect()
    }

    /// The expected outcome of the event that is due `at_ms` after the start of the run.
    fn outcome(&self, missed: &str, at_ms: u64) -> Outcome {
        let (from_ms, until_ms) = self.scheduled_ms.get();
        if at_ms <= from_ms || at_ms > until_ms {
            // The schedule may not exist at that time.
            Outcome::Unknown
        } else if missed == "skip" {
            Outcome::Refused
        } else {
            Outcome::Acknowledged
        }
    }
}

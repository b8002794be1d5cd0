//! Schedules: each of their times brings one event, whoever leads the catalog. Each schedule says
//! what becomes of the events that fall due while no node is on.

use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::{Command, GroupId, Name, Proposal, ReplicatedLog as _, Timestamp};
use millrace_tests::{Fact, Outcome};

use crate::client::{Client, name, pause};
use crate::resources::TIMES;
use crate::scene::{Phase, Scene};

/// Schedules, named by what becomes of events that they miss, with the seconds from one event to
/// the next. The run begins at a full hour.
const SCHEDULES: [(&str, u64); 3] = [("all", 5), ("one", 100), ("skip", 100)];

/// What the clocks show when the power comes back, counted from the start of the run. The events of
/// 100 s are missed by then, and older than the minute within which every schedule publishes late.
/// No clock showed 100 s before, however wrong it was.
pub(crate) const POWER_MS: u64 = 165_000;

/// No clock ever shows more.
const END_MS: u64 = POWER_MS + 100_000;

/// What makes the schedules.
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
    /// Deletes the schedules at the end, when all events have come that must.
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
                // One that is lost is tried again.
                let _ = deleted.await;
            }
        }
    }
}

impl Scene {
    /// How many events of schedules must still come.
    pub(crate) fn awaited(&self) -> u64 {
        let came = self.times.borrow();
        let due = self.due().into_iter();
        let due = due.filter(|(_, outcome)| *outcome == Outcome::Acknowledged);
        due.filter(|(id, _)| !came.contains_key(id)).count() as u64
    }

    /// Tells the history which events of schedules had to come, and which must not.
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

    /// The events of all schedules.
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

    /// What must have become of the event that is due so long after the start of the run.
    fn outcome(&self, missed: &str, at_ms: u64) -> Outcome {
        let (from_ms, until_ms) = self.scheduled_ms.get();
        if at_ms <= from_ms || at_ms > until_ms {
            // The schedule is made or deleted about then.
            Outcome::Unknown
        } else if missed == "skip" {
            Outcome::Refused
        } else {
            Outcome::Acknowledged
        }
    }
}

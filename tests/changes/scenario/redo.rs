//! The redo that follows each scenario: a dry run, the redo itself, and a second one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use millrace_tests::Wait;
use serde_json::{Value, json};

use super::Run;
use crate::Totals;
use crate::checks::{Allowed, Side};
use crate::counts::{number, rows};
use crate::oracle::{Observed, event_number};
use crate::repair::{Repair, left};
use crate::routing::{SHARED_QUEUES, queues};

impl Run<'_> {
    /// Returns the violations of invariant 8. A message may take `transit` to reach its queue.
    pub(crate) fn redo(
        &mut self,
        allowed: &Allowed,
        transit: Wait,
        totals: &mut Totals,
    ) -> Vec<String> {
        let Some(in_force) = self.finished_on else {
            return Vec::new();
        };
        let line = self.redo_line(in_force);
        let line = self.with_consents(line);
        let received = self.maybe_receive();

        let began = Instant::now();
        let predicted = self.report_of(&format!("{line} --dry-run"));
        let redo_time = began.elapsed();
        let before = self.observe();

        let line = format!("{line}{}", self.planted_redo_flags);
        let is_killed = predicted["changed"] != 0 && self.random.bool();
        if is_killed {
            self.kill_redo(&line, &predicted, &before, redo_time);
        }
        let report = self.report_of(&line);
        assert!(
            report == predicted || (is_killed && left(&report) == left(&predicted)),
            "invariant 8: the dry run did not predict the counts"
        );
        if (1..number(&predicted["changed"])).contains(&number(&report["changed"])) {
            self.cover("a redo that was killed halfway");
        }

        let repair = Repair {
            before: self.evidence(allowed, before),
            in_force,
            changes_the_admission: self.pair.changes_the_admission(),
            has_groups: self.cluster.numbers().len() > 1,
            received,
            predicted,
        };
        let last_read = transit.retry(|| {
            let after = self.observe();
            let unmoved = after.without_moves(&repair.before.observed, &self.pair.new);
            let violations = repair.violations(&unmoved);
            violations.is_empty().then_some(after).ok_or(violations)
        });
        let after = match last_read {
            Ok(after) => after,
            Err(violations) => return violations,
        };
        totals.add_redo(&repair, &after);

        self.assert_nothing_to_redo(&line, &after);
        Vec::new()
    }

    fn redo_line(&mut self, in_force: Side) -> String {
        let change = self.await_change("the change to close", |change| change["open"] == false);
        self.cover(if change["state"] == "promoted" {
            "a redo after a promotion"
        } else {
            "a redo after a rollback"
        });

        // Additions replace no routing, at whose first event the redo could begin.
        let needs_start = in_force == Side::New && self.pair.only_adds();
        let from = if needs_start { " --from 1" } else { "" };
        format!("redo {} --wait 120 --output json{from}", change["number"])
    }

    /// Adds the options that a redo asks for before it fills a later subscription, or deletes what
    /// nothing replaces. The histories check what it does without them.
    fn with_consents(&mut self, mut line: String) -> String {
        let report = self.report_of(&format!("{line} --dry-run"));
        if left(&report).contains_key("later_subscription") && !line.contains("--from") {
            self.cover("a redo with --from");
            line += " --from 1";
        }

        let report = self.report_of(&format!("{line} --dry-run"));
        for row in rows(&report["queues"]) {
            if !row["unreplaced"].is_null() {
                self.cover("a queue with --destroy");
                let queue = row["queue"].as_str().expect("a row names its queue");
                line = format!("{line} --destroy queue/{queue}");
            }
        }
        line
    }

    /// Runs a redo, and returns what a dry run and a real one have in common.
    fn report_of(&mut self, line: &str) -> Value {
        let finished = self.operator.run(line);
        assert!(
            finished.is_ok(),
            "invariant 8: the redo failed: {}",
            finished.text()
        );

        let mut report = finished.json();
        report["dry_run"].take();
        report
    }

    /// Lets a consumer take some messages and then idle. Returns their events.
    fn maybe_receive(&mut self) -> BTreeMap<usize, &'static str> {
        if self.random.bool() {
            return BTreeMap::new();
        }

        let queue = SHARED_QUEUES[self.random.usize(..SHARED_QUEUES.len())];
        let path = format!("/v1/queues/{}/receive", self.pair.old.scoped(queue));
        let response = self
            .client
            .invoke(&path, &json!({"max": 40, "visibility_seconds": 3600}));

        let events = rows(&response["messages"])
            .iter()
            .map(|message| (event_number(message), queue))
            .collect();
        self.operator.note(&format!("received: {events:?}"));
        events
    }

    /// A redo of so few events is one step, unless a full queue stops it. If no queue grows, the
    /// kill comes at a random moment.
    fn kill_redo(&mut self, line: &str, predicted: &Value, before: &Observed, redo_time: Duration) {
        self.cover("a killed redo");
        let growing = queues().find_map(|queue| {
            let name = self.pair.old.scoped(queue);
            let row = rows(&predicted["queues"])
                .iter()
                .find(|row| row["queue"] == name)?;
            let growth = number(&row["sent"]).saturating_sub(number(&row["retracted"]));
            (growth > 1).then_some((queue, growth))
        });

        if let Some((queue, growth)) = growing {
            self.limit_queue(queue, Some(before.messages_of(queue).len() + growth / 2));
            self.operator.kill_when_waiting(line);
            self.limit_queue(queue, None);
        } else {
            self.operator
                .kill_after(line, redo_time.mul_f32(self.random.f32()));
        }
    }

    fn assert_nothing_to_redo(&mut self, line: &str, repaired: &Observed) {
        let report = self.report_of(line);
        let corrects_a_queue = rows(&report["queues"])
            .iter()
            .any(|row| row["sent"] != 0 || row["retracted"] != 0);
        assert!(
            report["changed"] == 0 && report["unparked"] == 0 && !corrects_a_queue,
            "invariant 8: a second redo counts corrections"
        );

        let touched = repaired.events_differing_from(&self.observe());
        assert!(
            touched.is_empty(),
            "invariant 8: a second redo changed the events {touched:?}"
        );
    }
}

//! The scenario in which a guard with the default limits ends the trial.

use serde_json::json;

use super::Run;
use crate::checks::Allowed;
use crate::traffic::{Promise, SAMPLES, TIMEOUT};

/// What the new side does to the samples, by the oracle.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Harm {
    None,
    /// A failure moves or spreads, or a refusal differs. A guard may count that or not.
    Unclear,
    /// It fails on a sample that the old side handles.
    Failure,
}

impl Harm {
    pub(super) fn of(allowed: &Allowed) -> Self {
        let mut worst = Self::None;
        for sample in 0..SAMPLES {
            let (old, new) = (&allowed.old_failures[sample], &allowed.new_failures[sample]);
            let refusals = [&allowed.old, &allowed.new].map(|side| &side[sample].refusal);

            if old.is_empty() && !new.is_empty() && refusals[0].is_none() {
                return Self::Failure;
            }
            if (!new.is_empty() && new != old) || refusals[0] != refusals[1] {
                worst = Self::Unclear;
            }
        }
        worst
    }
}

impl Run<'_> {
    pub(super) fn judged_by_guard(&mut self) {
        if !self.pair.changes_a_version() {
            return self.switch();
        }

        // A harmful change gets no time limit, since its failing samples may come last.
        let mut guard = json!({"min_events": 1});
        if self.harm != Harm::Failure {
            guard["seconds"] = json!(1);
        }
        let rollout = if self.random.bool() {
            json!({"mode": "shadow", "guard": guard})
        } else {
            json!({"mode": "canary", "share_percent": 100, "guard": guard})
        };
        self.write_new(rollout);
        let flags = format!("--wait 0 {}", super::ACCEPT);
        self.operator.apply(&flags).exits(4);

        let ended = TIMEOUT.value("a verdict of the guard", || {
            self.publish(Promise::Either);
            let change = self.await_change("the change", |_| true);
            (change["state"] != "running")
                .then_some(change)
                .ok_or("on trial")
        });
        if ended["state"] == "promoted" {
            self.cover("a promotion by a guard");
            return self.finish_on_new(Promise::New);
        }

        assert!(
            self.harm > Harm::None,
            "a guard rolled back a harmless change: {ended}"
        );
        self.cover("a rollback by a guard");
        self.finish_on_old();
    }
}

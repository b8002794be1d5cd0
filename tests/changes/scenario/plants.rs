//! Scenarios that make the broker violate an invariant, which the checks must then report.

use serde_json::json;

use super::{Run, Scenario, Trial};
use crate::routing::{BYSTANDER, EDITED, ENTRY};
use crate::traffic::Promise;

pub(crate) const PLANTS: [(&str, Scenario); 5] = [
    ("invariant 1", |run| run.two_writes()),
    ("invariant 3", |run| run.canary_without_fallback()),
    ("invariant 6", |run| run.deletion_in_a_trial()),
    ("invariant 7: a queue", |run| run.plan_of_another_file()),
    ("invariant 8: events stay wrong", |run| {
        run.redo_without_effect();
    }),
];

impl Run<'_> {
    /// Removes the subscriptions that change, and only then applies their new forms.
    fn two_writes(&mut self) {
        let new = self.pair.new.file();
        let mut halfway = self.pair.old.file();
        let subscriptions = halfway["subscriptions"].as_object_mut().expect("a map");
        subscriptions.retain(|name, config| new["subscriptions"][name] == *config);
        self.operator.write(&halfway);
        self.operator.apply("--wait 120").exits(0);

        self.publish(Promise::Either);
        self.switch();
    }

    fn canary_without_fallback(&mut self) {
        let mut rollout = Trial::Canary.rollout();
        rollout["fallback"] = json!(false);
        self.write_new(rollout);
        self.start_change("", Promise::Either);

        for _ in 0..3 {
            self.publish(Promise::Canary);
        }
    }

    fn plan_of_another_file(&mut self) {
        let new = &self.pair.new;
        let mut file = new.file();
        file["subscriptions"][format!("{}/{BYSTANDER}", new.scoped(ENTRY))] = new.bystander(EDITED);
        self.make_plan(&file);
    }

    /// The redo reports its corrections, but makes none.
    fn redo_without_effect(&mut self) {
        self.switch();
        self.planted_redo_flags = " --dry-run";
    }

    /// The change is left as it is: without a deletion, nothing would end its trial.
    fn deletion_in_a_trial(&mut self) {
        let removed = &self.pair.old.paths() - &self.pair.new.paths();
        if removed.is_empty() || !self.open(Trial::Canary) {
            return;
        }

        for path in &removed {
            self.client.delete(path);
        }
        self.assert_old_side_in_force();
    }
}

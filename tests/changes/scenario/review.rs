//! The plan that precedes each scenario, and invariant 10: the console gets the same verdict.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Run, Trial};
use crate::counts::rows;
use crate::oracle::await_cursors;
use crate::routing::TIERS;

/// The versions that the console gives a rule.
struct Newest {
    jq: Value,
    pins: Value,
}

impl Run<'_> {
    /// Plans the new file while nothing moves, so that both ways to a verdict see the same.
    pub(super) fn review(&mut self) {
        await_cursors(&self.client, &self.pair.old);
        let mut file = self.pair.new.file();
        match self.random.u8(..4) {
            0 => file["rollout"] = json!("switch"),
            1 => file["rollout"] = Trial::Canary.rollout(),
            _ => {}
        }
        self.make_plan(&file);

        let verdicts = rows(&self.plan["verdicts"]);
        assert_eq!(
            verdicts.len(),
            1,
            "invariant 10: connected topics get one verdict"
        );
        let verdict = &verdicts[0];
        let members = Vec::from_iter(rows(&verdict["resources"]).iter().filter_map(Value::as_str));
        assert_eq!(
            BTreeSet::from_iter(members.iter().copied().map(str::to_owned)),
            self.pair.members(),
            "invariant 10: the members are not the resources that differ"
        );

        let newest = Newest {
            jq: self.client.read("/v1/me")["newest_jq"].take(),
            pins: self.newest_pins(),
        };
        let request = dry_run(&file, &members, &newest);
        let response = self.client.invoke("/v1/dry-run", &request);
        assert!(
            response["verdict"].is_object(),
            "invariant 10: no verdict in {response}"
        );
        let shown = comparable(verdict);
        let answered = comparable(&response["verdict"]);
        assert!(
            shown == answered,
            "invariant 10: the verdicts differ\n  CLI     {shown}\n  console {answered}"
        );
    }

    /// Pins the table that the plan has uploaded.
    fn newest_pins(&self) -> Value {
        let name = self.pair.new.scoped(TIERS);
        if self.pair.new.tiers.is_empty() {
            return Value::Null;
        }
        let lookup = self.client.read(&format!("/v1/lookups/{name}"));
        json!({ name: lookup["versions"][0]["version"] })
    }

    pub(super) fn make_plan(&mut self, file: &Value) {
        self.operator
            .note(&format!("a plan with the rollout {}", file["rollout"]));
        self.operator.write(file);

        let planned = self.operator.run("plan --upload --output json");
        assert!(
            matches!(planned.code, Some(0 | 3)),
            "plan refused a correct file"
        );
        self.plan = serde_json::from_str(&planned.stdout).expect("a plan is JSON");
    }
}

/// The console's request. Remarks refer to members by index, so these keep the plan's order.
fn dry_run(file: &Value, ids: &[&str], newest: &Newest) -> Value {
    let mut requests = Vec::new();
    let mut members = Vec::new();
    for id in ids {
        let (kind, name) = id.split_once('/').expect("KIND/NAME");
        let mut member = match name.split_once('/') {
            Some((topic, subscription)) => json!({"topic": topic, "subscription": subscription}),
            None => json!({"topic": name}),
        };

        let config = &file[format!("{kind}s")][name];
        if config.is_null() {
            member["removed"] = json!(true);
        } else {
            let path = format!("/v1/topics/{}", name.replace('/', "/subscriptions/"));
            requests.push(json!({"method": "PUT", "path": path, "body": body(config, newest)}));
            member["switch"] = json!(file["rollout"] == "switch");
            if file["rollout"].is_object() {
                member["rollout"] = file["rollout"].clone();
            }
        }
        members.push(member);
    }

    let review = json!({"members": members, "project": file["project"]});
    json!({"plan": true, "requests": requests, "review": review})
}

/// Expands a file's `jq` and `lookups` to the form of the API.
fn body(config: &Value, newest: &Newest) -> Value {
    let mut expanded = config.clone();
    if let Some(expression) = expanded.as_object_mut().expect("a map").remove("jq") {
        expanded["plugin"] =
            json!({"name": "jq", "version": newest.jq, "config": {"expression": expression}});
    }
    if expanded
        .as_object_mut()
        .expect("a map")
        .remove("lookups")
        .is_some()
    {
        expanded["plugin"]["lookups"] = newest.pins.clone();
    }
    if let Some(admission) = expanded.get_mut("admission") {
        *admission = body(admission, newest);
    }
    expanded
}

/// Blanks the fields that only one of the two forms has.
fn comparable(verdict: &Value) -> Value {
    let mut common = verdict.clone();
    common["resources"].take();
    common["members"].take();
    common["rollout"]["reason"].take();
    common["impact"]["paths"].take();

    // Without events, one form has null and the other nothing.
    common["impact"]["since"] = verdict["impact"]["since"].clone();
    common
}

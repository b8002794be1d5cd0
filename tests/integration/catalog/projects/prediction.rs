//! A property test: for random files and changes by hand, `plan` predicts exactly what `apply`
//! writes, and a second `plan` is empty. `PROJECTS_SEED` selects another run.
//!
//! The expected result comes from a model that remembers the last applied file.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use super::{Checkout, change_by_hand, writes};
use crate::scene::jq;

const ROUNDS: usize = 30;

/// The values of a resource's fields, each an index into its [`values`]. 0 is the default.
type Settings = BTreeMap<&'static str, usize>;
type Resources = BTreeMap<&'static str, Settings>;

const RESOURCES: [(&str, &[&str]); 6] = [
    (
        "queue/a",
        &["visibility_seconds", "paused", "labels", "dead_letter"],
    ),
    ("queue/b", &["visibility_seconds", "paused", "max_entries"]),
    ("topic/u", &["deduplication_seconds", "admission"]),
    ("subscription/t/one", &["jq", "paused", "on_failure"]),
    ("subscription/t/two", &["filter", "paused", "labels"]),
    ("schedule/s", &["enabled"]),
];

fn values(field: &str) -> Vec<Value> {
    let stage = |expression| json!({ "plugin": jq(expression) });
    let all = match field {
        "visibility_seconds" => json!([30, 5, 60]),
        "deduplication_seconds" => json!([300, 5, 60]),
        "max_entries" => json!([null, 5, 60]),
        "paused" => json!([false, true]),
        "enabled" => json!([true, false]),
        "on_failure" => json!(["park", "skip", "reject"]),
        "labels" => json!([{}, {"a": "1"}, {"a": "2", "b": "no"}]),
        "dead_letter" => {
            json!([null, {"queue": "z", "max_receives": 1}, {"queue": "z", "max_receives": 2}])
        }
        "filter" => json!([null, {"tags": ["a"]}, {"tags": ["b"]}]),
        "jq" => json!([null, jq(".a"), jq(".b")]),
        _ => json!([null, stage(".a"), stage(".b")]),
    };
    all.as_array().unwrap().clone()
}

fn api_name(field: &str) -> &str {
    if field == "jq" { "plugin" } else { field }
}

fn path(id: &str) -> String {
    match id.split_once('/').unwrap() {
        ("subscription", name) => format!("/v1/topics/{}", name.replace('/', "/subscriptions/")),
        (kind, name) => format!("/v1/{kind}s/{name}"),
    }
}

/// The project file. It spells a default out at random, which must make no difference.
fn file(resources: &Resources, rng: &mut Rng) -> String {
    let mut file = json!({"project": "p", "topics": {"t": {}}, "queues": {"z": {}}});
    for (id, settings) in resources {
        let (kind, name) = id.split_once('/').unwrap();
        let mut body = match kind {
            "subscription" => json!({"to": {"queue": "z"}}),
            "schedule" => json!({"to": {"queue": "z"}, "cron": "0 0 1 1 *",
                "event": {"specversion": "1.0", "type": "tick"}}),
            _ => json!({}),
        };
        for (field, at) in settings.iter().filter(|(_, at)| **at > 0 || rng.bool()) {
            body[api_name(field)] = values(field)[*at].clone();
        }
        file[format!("{kind}s")][name] = body;
    }
    file.to_string()
}

fn read(client: &Client) -> Resources {
    let found = RESOURCES.iter().filter_map(|(id, fields)| {
        let shown = Some(client.get(&path(id)))
            .filter(|it| it.status == 200)?
            .json();
        let index = |field: &'static str| {
            let value = &shown[api_name(field)];
            let is_it = |it: &Value| {
                it == value
                    || it.is_object()
                        && it.as_object().is_some_and(|it| {
                            !it.is_empty() && it.iter().all(|(name, it)| value[name] == *it)
                        })
            };
            let at = values(field).iter().rposition(is_it);
            assert!(at.is_some() || value.is_null(), "{id} {field} {value}");
            (field, at.unwrap_or(0))
        };
        Some((*id, fields.iter().copied().map(index).collect()))
    });
    found.collect()
}

/// The fields that are part of a version.
const VERSIONED: [&str; 3] = ["jq", "filter", "admission"];

/// The versions that the project has replaced. A return to one by hand is a rollback.
#[derive(Default)]
struct Replaced(BTreeMap<(&'static str, &'static str), usize>);

impl Replaced {
    fn note(&mut self, before: &Resources, after: &Resources) {
        let is_kept = |id| before.contains_key(id) && after.contains_key(id);
        self.0.retain(|(id, _), _| is_kept(*id));
        for (id, settings) in before.iter().filter(|(id, _)| is_kept(id)) {
            let versions = settings.iter().filter(|it| VERSIONED.contains(it.0));
            let replaced = versions.filter(|(field, at)| after[id][*field] != **at);
            self.0
                .extend(replaced.map(|(field, at)| ((*id, *field), *at)));
        }
    }

    /// The exit code of `plan` and `apply`: 3 while the file's version is rolled back.
    fn exit_code(&self, file: &Resources, broker: &Resources) -> i32 {
        let mut all = self.0.iter().filter(|((id, _), _)| file.contains_key(id));
        let is_rolled_back =
            all.any(|((id, field), at)| broker[id][field] == *at && file[id][field] != *at);
        if is_rolled_back { 3 } else { 0 }
    }
}

/// The broker after an apply, by the rule of the manual; `Err` has the resources with conflicts.
fn expected(
    [file, last, broker]: [&Resources; 3],
    replaced: &Replaced,
    overwritten: &BTreeSet<&str>,
) -> Result<Resources, BTreeSet<&'static str>> {
    let (mut result, mut conflicts) = (file.clone(), BTreeSet::new());
    for (id, settings) in result
        .iter_mut()
        .filter(|(id, _)| broker.contains_key(*id) && !overwritten.contains(*id))
    {
        for (field, wanted) in settings {
            let (applied, present) = (last[id][field], broker[id][field]);
            if *wanted == applied {
                *wanted = present;
            } else if ![Some(&applied), Some(wanted), replaced.0.get(&(id, field))]
                .contains(&Some(&present))
            {
                conflicts.insert(*id);
            }
        }
    }

    // A change of a topic's routing includes the versions that were rolled back there, so these
    // must be edited or overwritten.
    let changes_routing = changes(broker, &result).iter().any(|line| {
        line.contains("subscription/") && !line.ends_with("paused") && !line.ends_with("labels")
    });
    for (&(id, field), at) in replaced.0.iter().filter(|_| changes_routing) {
        if let Some(settings) = result.get_mut(id)
            && id.starts_with("subscription/")
            && settings[field] == *at
        {
            settings.insert(field, file[id][field]);

            let is_unedited = |name| file[id].get(name) == last[id].get(name);
            if file[id][field] != *at && is_unedited(field) && is_unedited("on_failure") {
                conflicts.extend((!overwritten.contains(id)).then_some(id));
            }
        }
    }

    if conflicts.is_empty() {
        Ok(result)
    } else {
        Err(conflicts)
    }
}

/// The changes from one state to another, as "change queue/a paused".
fn changes(before: &Resources, after: &Resources) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for (id, fields) in RESOURCES {
        match (before.get(id), after.get(id)) {
            (Some(old), Some(new)) => {
                let changed = fields.iter().filter(|it| old[*it] != new[*it]);
                all.extend(changed.map(|field| format!("change {id} {field}")));
            }
            (None, Some(_)) => drop(all.insert(format!("create {id}"))),
            (Some(_), None) => drop(all.insert(format!("delete {id}"))),
            (None, None) => {}
        }
    }
    all
}

fn predicted(plan: &Value) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for change in plan["changes"].as_array().unwrap() {
        let [verb, kind, name] = ["change", "kind", "name"].map(|it| change[it].as_str().unwrap());
        let line = format!("{verb} {}/{name}", kind.trim_end_matches('s'));
        let fields = change["fields"].as_array().into_iter().flatten();
        let fields = fields.map(|it| it["field"].as_str().unwrap().split('.').next().unwrap());
        match verb {
            "change" => all.extend(fields.map(|field| format!("{line} {field}"))),
            _ => drop(all.insert(line)),
        }
    }
    all
}

/// Makes one random change, to the file or by hand.
fn mutate(rng: &mut Rng, file: &mut Resources, client: &Client) {
    let (id, fields) = rng.choice(RESOURCES).unwrap();
    let field = *rng.choice(fields).unwrap();
    let at = rng.usize(..values(field).len());
    let exists = client.get(&path(id)).status == 200;
    match rng.u8(..16) {
        0 => drop(file.remove(id)),
        1 if exists => client.delete(&path(id)).expect(204),
        2..8 if exists => change_by_hand(
            client,
            &path(id),
            &json!({api_name(field): values(field)[at]}),
        ),
        _ => {
            let defaults = || fields.iter().map(|it| (*it, 0)).collect();
            file.entry(id).or_insert_with(defaults).insert(field, at);
        }
    }
}

#[test]
fn a_plan_predicts_exactly_what_is_applied() {
    let seed = std::env::var("PROJECTS_SEED").map_or(1, |it| it.parse().unwrap());
    let (mut rng, broker) = (Rng::with_seed(seed), Broker::start());
    let (mut wanted, mut last) = (Resources::new(), Resources::new());
    let (client, project) = (
        broker.client(),
        Checkout::new(broker.url(), &file(&wanted, &mut rng)),
    );
    project.run("apply").ok();
    let (mut conflicts, mut drifts, mut replaced) = (0, 0, Replaced::default());
    for round in 0..ROUNDS {
        (0..8).for_each(|_| mutate(&mut rng, &mut wanted, &client));
        project.edit(&file(&wanted, &mut rng));
        let (before, written) = (read(&client), writes(&client));
        let states = [&wanted, &last, &before];
        let mut conflicting = BTreeSet::new();
        let planned = loop {
            match expected(states, &replaced, &conflicting) {
                Ok(planned) => break planned,
                Err(more) => conflicting.extend(more),
            }
        };

        // While a version of the file is rolled back, nothing is deleted.
        let mut after = before.clone();
        after.extend(planned.clone());
        replaced.note(&before, &after);
        let code = replaced.exit_code(&wanted, &after);
        if code == 0 {
            after.clone_from(&planned);
        }

        let mut apply = "apply".to_owned();
        let plan = if conflicting.is_empty() {
            project.json("plan", code)
        } else {
            project.run("plan").exits(3);
            project.run("apply").exits(3);
            apply.extend(conflicting.iter().map(|id| format!(" --overwrite {id}")));
            Value::Null
        };
        assert_eq!(writes(&client), written, "round {round}");
        let applied = project.json(&apply, code);
        assert_eq!(read(&client), after, "round {round}: {applied:#}");
        for report in [&plan, &applied].into_iter().filter(|it| !it.is_null()) {
            assert_eq!(
                predicted(report),
                changes(&before, &planned),
                "round {round}"
            );
        }
        let has_drift = code == 0 && after != wanted;
        let again = project.json("plan --check", if has_drift { 5 } else { code });
        let postponed = changes(&after, &planned);
        assert_eq!(predicted(&again), postponed, "round {round}");
        assert_eq!(again["changes"].as_array().unwrap().len(), postponed.len());
        assert_eq!(again["adopted"], json!([]), "round {round}");
        conflicts += conflicting.len();
        drifts += usize::from(after != wanted);
        last.extend(wanted.clone());
    }
    assert!(conflicts > 0 && drifts > 0, "the seed is too tame");
}

//! A pipeline is checked, deployed and corrected as a whole.

use millrace_tests::{Broker, Client, repository};
use serde_json::{Value, json};

use super::{Scene, each, rename, router, splits, stage};
use crate::auth::accounts::Person;
use crate::scene::{SHOP, upload};

pub(super) fn invalid_pipelines_are_refused_at_their_stage(client: &Client) {
    let gate = repository().join("plugins/host/tests/host/fixtures/gate.wat");
    let gate = wat::parse_file(gate).expect("a component");
    upload(client, "gate", &gate).expect(201);
    let scene = Scene::new(client, "invalid");
    let config = json!({"plugin": splits(), "run": "from_events"});
    scene.put(config).expect(201);
    let gate = stage("gate", "1.0.0", json!({}));
    let count = stage("event-counter", "1.0.0", json!({"by": "id"}));
    let lost = router(json!([{"to": ["nowhere"]}]));
    let large = stage("splits", "1", json!("x".repeat(150_000)));
    let conflict = "conflicting_settings";
    for (mut version, code, pointer) in [
        (json!({"plugins": vec![splits(); 9]}), "out_of_range", ""),
        (json!({"plugin": splits(), "plugins": []}), conflict, ""),
        (json!({"plugins": [large, large]}), "out_of_range", ""),
        (json!({"plugins": [gate]}), "wrong_world", "/0"),
        (json!({"plugins": [count, splits(), count]}), conflict, "/2"),
        (
            json!({"plugins": [splits(), lost]}),
            "plugin_refused_config",
            "/1/config/rules/0/to/0",
        ),
    ] {
        let mut refusals =
            Vec::from(["/deployments", "/backtests"].map(|it| scene.post(it, &version)));
        version["run"] = json!("from_events");
        refusals.push(scene.put(version));
        for refusal in refusals {
            let problem = refusal.json();
            assert_eq!(problem["code"], code, "{problem}");
            assert_eq!(problem["pointer"], format!("/plugins{pointer}"));
        }
    }
    let at_publish = Scene::new(client, "at-publish").put(json!({"plugins": [splits(), count]}));
    assert_eq!(at_publish.refused(422, conflict)["pointer"], "/run");
}

fn unconfigured(stage: &Value) -> Value {
    json!({"name": stage["name"], "version": stage["version"]})
}

pub(super) fn a_pipeline_is_compared_deployed_redone_and_rolled_back(client: &Client) {
    let scene = Scene::new(client, "change");
    let to = |name: &str| router(json!([{"to": [name]}]));
    let old = json!([rename("x", "y"), rename("y", "z"), to("a")]);
    scene.put(json!({ "plugins": old })).expect(201);
    scene.publish(&[("1", json!({"x": 1}))]);
    let inherits = unconfigured(&old[0]);
    let ambiguous = scene.post("/deployments", &json!({"plugins": [to("b"), inherits]}));
    let problem = ambiguous.refused(400, "missing_field");
    assert_eq!(problem["pointer"], "/plugins/1/config");
    let more = json!({"plugins": [to("a"), stage("splits", "1", json!({}))]});
    let routes = Scene::new(client, "consent");
    routes.put(json!({"plugin": to("a")})).expect(201);
    routes
        .post("/deployments", &more)
        .refused(409, "consent_needed");

    let new = json!({"plugins": [inherits, inherits, to("b")]});
    let id = scene.post("/backtests", &new).with(202).json()["id"].take();
    let report = scene.ended(&format!("/backtests/{id}"))["report"].take();
    let label = "field-redactor@1.0.0 | field-redactor@1.0.0 | content-router@1.0.0";
    assert_eq!(
        (&report["to"], &report["rerouted"]["count"]),
        (&json!(label), &json!(1))
    );
    let deployment = scene.post("/deployments", &new).with(201).json();
    assert_eq!(deployment["from_plugins"], old);
    assert_eq!(deployment["plugins"], json!([old[0], old[1], to("b")]));
    let in_use = client.delete("/v1/plugins/field-redactor/versions/1.0.0");
    in_use.refused(409, "in_use");

    let from = json!({"from": {"sequence": 1}});
    scene.post("/redo", &from).expect(202);
    let redo = scene.ended("/redo");
    assert_eq!(
        (&redo["plugin"], &redo["changed"]),
        (&json!(label), &json!(1))
    );
    assert!(scene.take("a").is_empty());
    assert_eq!(each(&scene.take("b"), "data"), json!([{"z": 1}]));

    let rollback = scene.post("/deployments/latest/rollback", &json!({}));
    rollback.expect(200);
    assert_eq!(scene.get("")["plugins"], old);
    let guarded = json!({"plugins": [inherits, inherits, to("b")],
        "guard": {"drift_percent": 0, "min_events": 1}});
    let id = scene.post("/deployments", &guarded).with(201).json()["id"].take();
    scene.publish(&[("2", json!({"x": 2}))]);
    let ended = scene.ended(&format!("/deployments/{id}"));
    assert_eq!(ended["state"], "rolled_back");
    assert_eq!(scene.get("")["plugins"], old);
}

pub(super) fn an_account_sees_its_own_names(broker: &Broker) {
    let token = None;
    let operator = Person { broker, token };
    operator.run(&format!("account create {SHOP}"));
    let run = |line: &str| operator.shown(&format!("{line} --account {SHOP}"));
    let redact = format!(
        "--plugin field-redactor@1.0.0 --plugin-config {}",
        rename("x", "y")["config"]
    );
    run(&format!(
        "subscription create t s --to q --create-missing {redact} {redact}"
    ));
    run(r#"publish t {"x":1}"#);
    run(r#"publish t {"x":1,"y":2}"#);
    let label = "field-redactor@1.0.0 | field-redactor@1.0.0";
    let explained = run(r#"publish t {"x":1} --explain"#).to_string();
    assert!(explained.contains(&format!("\"{label}\"")), "{explained}");
    let parked = run("parked list t/s");
    let reason = parked["items"][0]["reason"].as_str().expect("a reason");
    assert!(
        reason.starts_with("stage 1 (field-redactor@1.0.0): "),
        "{reason}"
    );
    assert_eq!(run("plugin redo --on t/s --from 1")["plugin"], label);
}

//! Running without a plugin counts as a version, so adding the first plugin and removing the last
//! are guarded.

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use super::{Scene, TIMEOUT, rename, splits, stage, upload_splits, with_data};

const ROLLBACK: &str = "/deployments/latest/rollback";

/// Publishes 20 events, and returns how many outputs they make.
fn outputs(scene: &Scene<'_>) -> usize {
    let ids = Vec::from_iter((0..20).map(|id| id.to_string()));
    scene.publish(&Vec::from_iter(ids.iter().map(|id| (&**id, json!({})))));
    scene.take("a").len()
}

fn deploy(scene: &Scene<'_>, deployment: &Value) -> String {
    let deployed = scene.post("/deployments", deployment).with(201).json();
    format!("/deployments/{}", deployed["id"])
}

#[test]
fn the_first_plugin_and_its_removal_have_a_guard_and_a_rollback() {
    let broker = Broker::start();
    let client = broker.client();
    upload_splits(&client, "1", |text| text);
    let scene = Scene::new(&client, "t");
    scene.put(json!({})).expect(201);
    let nothing = scene.post("/deployments", &json!({"plugins": []}));
    nothing.refused(422, "conflicting_settings");
    deploy(&scene, &json!({"plugin": splits()}));
    assert_eq!(outputs(&scene), 40);
    scene.post(ROLLBACK, &json!({})).expect(200);
    assert_eq!(scene.get("/deployments/1")["state"], "rolled_back");
    assert_eq!(outputs(&scene), 20);

    // Its first output names a destination that does not exist.
    let wrong = with_data(r#"(data (i32.const 320) "\00\01\00\00\01")"#);
    let wrong = upload_splits(&client, "wrong", wrong);
    let guarded = deploy(&scene, &json!({"plugin": wrong, "guard": {}}));
    assert_eq!(outputs(&scene), 0);
    assert_eq!(scene.ended(&guarded)["state"], "rolled_back");
    let redo = json!({"from": {"sequence": 41}, "plugins": []});
    scene.post("/redo", &redo).expect(202);
    let redo = scene.ended("/redo");
    assert_eq!(
        (&redo["plugin"], &redo["unparked"]),
        (&json!("none"), &json!(20))
    );
    assert_eq!(scene.take("a").len(), 20);

    let shadow = deploy(&scene, &json!({"plugin": splits(), "mode": "shadow"}));
    assert_eq!(outputs(&scene), 20);
    eventually("the score", TIMEOUT, || {
        scene.get(&shadow)["score"]["drifted"] == 20
    });
    let canary = json!({"plugin": splits(), "mode": "canary", "share_percent": 50});
    deploy(&scene, &canary);
    assert!((21..40).contains(&outputs(&scene)));
    scene
        .post("/deployments/latest/promote", &json!({}))
        .expect(200);

    let removal = deploy(
        &scene,
        &json!({"plugins": [], "guard": {"drift_percent": 0}}),
    );
    assert_eq!(scene.get("")["canary"]["plugins"], json!([]));
    assert_eq!(outputs(&scene), 20);
    assert_eq!(scene.ended(&removal)["state"], "rolled_back");
    assert_eq!(outputs(&scene), 40);

    let born = Scene::new(&client, "born-with-a-plugin");
    born.put(json!({"plugin": splits()})).expect(201);
    born.post(ROLLBACK, &json!({}))
        .refused(404, "deployment_not_found");
}

pub(super) fn a_first_stateful_pipeline_is_guarded(client: &Client) {
    let scene = Scene::new(client, "first-stateful");
    scene.put(json!({"run": "from_events"})).expect(201);
    let once = stage("event-counter", "1.0.0", json!({"by": "/y", "at_most": 1}));
    let plugins = json!([rename("x", "y"), once]);
    let delivered_of_two = || {
        scene.publish(&[("1", json!({"x": 1})), ("2", json!({"x": 1}))]);
        eventually("the cursor", TIMEOUT, || scene.get("/cursor")["lag"] == 0);
        scene.take("a").len()
    };
    let shadow = deploy(&scene, &json!({"plugins": plugins, "mode": "shadow"}));
    assert_eq!(delivered_of_two(), 2);
    assert_eq!(scene.get(&shadow)["score"]["drifted"], 2);
    assert_eq!(scene.get("/state")["keys"], 0);
    deploy(&scene, &json!({"plugins": plugins, "guard": {}}));
    assert_eq!(delivered_of_two(), 1);
    let promoted = scene.post("/deployments/latest/promote", &json!({}));
    promoted.expect(200);
    assert_eq!(delivered_of_two(), 0);
    scene.post(ROLLBACK, &json!({})).expect(200);
    assert_eq!(delivered_of_two(), 2);
}

#[test]
fn format_1_has_neither_pipelines_nor_empty_versions() {
    let broker = Broker::start_with_flags(&["--format-version-max", "1"]);
    let client = broker.client();
    upload_splits(&client, "1", |text| text);
    let scene = Scene::new(&client, "t");
    scene.put(json!({"plugins": []})).expect(201);
    outputs(&scene);
    let two = json!([splits(), splits()]);
    for refusal in [
        scene.put(json!({ "plugins": two })),
        scene.post("/deployments", &json!({"plugin": splits(), "guard": {}})),
        scene.post("/redo", &json!({"from": {"sequence": 1}, "plugins": two})),
        scene.post("/redo", &json!({"from": {"sequence": 1}, "plugins": []})),
    ] {
        assert_eq!(refusal.json()["code"], "upgrade_first");
    }
    deploy(&scene, &json!({"plugins": [splits()]}));
    assert_eq!(scene.get("")["plugin"], splits());
}

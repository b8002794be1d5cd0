//! `--jq` and a plugin's name alone keep an existing version, or take the broker's newest.

use millrace_tests::{Broker, Client, closed_address};
use serde_json::{Value, json};

use super::{Proxy, TIMEOUT, hide};
use crate::scene::{get, publish, queue, topic};

/// A broker as an older version, which ships only `jq@1.0.0`.
fn older(broker: &Broker) -> Proxy {
    Proxy::start(
        broker.url(),
        |_| {},
        |path, status, body| {
            if let Some(Value::Array(shipped)) = body.get_mut("shipped") {
                shipped.retain(|it| it["version"] == "1.0.0");
            }
            if path.starts_with("/v1/plugins/jq/versions/1.1.0") {
                hide("plugin_not_found", status, body);
            }
        },
    )
}

#[test]
fn a_setup_script_survives_an_upgrade_and_only_a_change_takes_the_newest_jq() {
    let broker = Broker::start();
    let (client, older) = (Client::patient(broker.url(), TIMEOUT), older(&broker));
    topic(&client, "t");
    queue(&client, "q");
    let url = format!("http://{}", closed_address());
    let link = format!("link create l --from-topic t --url {url} --paused --jq .a");
    let script = [
        "subscription create t s --to q --jq .a",
        "subscription create t two --to q --jq .a --jq .b",
        r#"subscription create t named --to q --plugin jq --plugin-config {"expression":".a"}"#,
        "topic create checked --admission-jq .a",
        &link,
    ];
    for line in script {
        older.cli(line).ok();
        let repeated = broker.cli(line).ok();
        assert!(repeated.contains("already exists"), "{line}: {repeated}");
    }
    publish(&client, "t", &json!({"a": {"b": 1}}));
    older.cli("plugin try --jq .a --topic t").ok();
    older.cli("plugin logs jq").ok();
    broker
        .cli("subscription create t s --to q --jq .b")
        .run()
        .exits(1);

    // A command, the resource that it changes, where its stage is, and the version afterwards.
    let (s, two) = ("topics/t/subscriptions/s", "topics/t/subscriptions/two");
    let (named, checked) = ("topics/t/subscriptions/named", "topics/checked");
    let (new, admission) = ("topics/t/subscriptions/new", "/admission/plugin");
    #[rustfmt::skip]
    let steps = [
        ("subscription update t s --jq .a", s, "/plugin", "1.0.0"),
        ("plugin deploy --jq .a --on t/s", s, "/plugin", "1.0.0"),
        ("plugin deploy --jq .c --on t/s", s, "/plugin", "1.3.0"),
        ("subscription update t two --jq .c --jq .b", two, "/plugins/0", "1.3.0"),
        ("subscription update t two --jq .c --jq .b", two, "/plugins/1", "1.0.0"),
        ("plugin deploy jq --on t/named", named, "/plugin", "1.3.0"),
        ("topic update checked --admission-jq .a", checked, admission, "1.0.0"),
        ("plugin deploy --jq .a --on checked/@admission", checked, admission, "1.0.0"),
        ("topic update checked --admission jq", checked, admission, "1.3.0"),
        ("link update l --jq .a", "links/l", "/plugins/0", "1.0.0"),
        ("subscription create t new --to q --jq .a", new, "/plugin", "1.3.0"),
    ];
    for (line, path, stage, version) in steps {
        let notes = broker.cli(line).run().exits(0).stderr;
        let resource = get(&client, path);
        assert_eq!(
            resource.pointer(stage).unwrap()["version"],
            version,
            "{line}"
        );
        assert!(
            version != "1.0.0" || notes.contains("keeping jq@1.0.0"),
            "{line}: {notes}"
        );
    }

    // A node that is not upgraded yet does not cause a return to its own newest version.
    older.cli("subscription update t s --jq .d").ok();
    assert_eq!(get(&client, s)["plugin"]["version"], "1.3.0");
}

//! A guarded version runs beside the current one, and is rolled back or promoted automatically.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains, awaited, eventually};
use serde_json::{Value, json};

use crate::plugins::hostile::moody;
use crate::rollout::deployments::{PROMOTE, SUBSCRIPTION, at, history, publish_many};
use crate::scene::{
    cli_stdout, orders, queue, rules, run, shipped, subscribe, topic, upload_version,
};

#[test]
fn a_canary_that_fails_ends_by_itself() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "good");
    upload_version(&client, "moody", "2.0.0", &moody()).expect(201);
    upload_version(&client, "router", "1.0.0", &shipped("content-router")).expect(201);
    let to = json!({"destinations": {"good": {"queue": "good"}}});
    let all = json!({"rules": [], "default": ["good"]});
    let plugin = json!({"name": "router", "version": "1.0.0", "config": all});
    subscribe(
        &client,
        "orders",
        "route",
        &json!({"to": to, "plugin": plugin}),
    );
    let moody = json!({"name": "moody", "version": "2.0.0"});
    let sheet = client.invoke(&at("permissions"), &moody);
    let canary = json!({
        "plugin": moody, "mode": "canary", "share_percent": 50, "accept": sheet["added"],
    });
    client.post(&at("deployments"), &canary).expect(201);
    let fail = |id: usize| {
        let id = id.to_string();
        let headers = [
            ("ce-specversion", "1.0"),
            ("ce-id", &*id),
            ("ce-source", "/t"),
            ("ce-type", "fail"),
        ];
        client
            .send("POST", "/v1/topics/orders/messages", &headers, b"")
            .expect(200);
    };
    (0..60).for_each(fail);
    eventually("end of the canary", Duration::from_secs(20), || {
        client.read(SUBSCRIPTION).get("canary").is_none()
    });
    let reason = history(&client)[0]["reason"].clone();
    let reason = reason.as_str().expect("a reason");
    assert!(reason.starts_with("it failed on "), "{reason}");
    let ended = client.read(&at("deployments/2"));
    assert_eq!(ended["state"], "rolled_back", "{ended}");
    assert_eq!(ended["ended"]["by"], "broker", "{ended}");
    let (compared, failed) = (&ended["score"]["events"], &ended["score"]["failed"]);
    assert!(compared.as_u64() >= Some(20), "{ended}");
    assert_eq!((&failed["from"], &failed["to"]), (&json!(0), compared));
    let shown = client.read(SUBSCRIPTION);
    assert_eq!(shown["plugin"]["version"], "1.0.0");
    for share in [0, 101] {
        let wrong = json!({"plugin": plugin, "mode": "canary", "share_percent": share});
        let problem = client
            .post(&at("deployments"), &wrong)
            .refused(422, "out_of_range");
        assert_eq!(problem["pointer"], "/share_percent", "{problem}");
    }
}

/// How the newest deployment does, as soon as so many events were compared.
fn compared(client: &Client, events: u64) -> Value {
    let latest = || client.read(&at("deployments/latest"));
    awaited("score", Duration::from_secs(20), latest, |it| {
        it["score"]["events"].as_u64() >= Some(events)
    })
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn a_shadow_handles_nothing_and_keeps_score() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let plugin = json!({"name": "router", "version": "1.1.0", "config": rules(&[])});
    let shadow = json!({"plugin": plugin, "mode": "shadow"});
    let deployed = client.post(&at("deployments"), &shadow).with(201).json();
    assert_eq!(
        (&deployed["mode"], &deployed["share_percent"]),
        (&json!("shadow"), &json!(0)),
        "{deployed}"
    );
    for told in publish_many(&client) {
        assert_eq!(
            (&told["plugin"], &told["to"]),
            (&json!("router@1.0.0"), &json!(["eu"]))
        );
    }
    let score = compared(&client, 400)["score"].clone();
    assert_eq!(
        (&score["events"], &score["drifted"]),
        (&json!(400), &json!(400))
    );
    assert_eq!(score["failed"], json!({"from": 0, "to": 0}));
    let line = cli_stdout(&broker, &["plugin", "progress", "orders/route", "--once"]);
    assert!(
        line.starts_with("running: 400 events compared, 400 differed"),
        "{line}"
    );

    let path = format!("{}{}", broker.url(), at("deployments/2"));
    let watcher = ProgressWatcher::start(&path);
    let events = &watcher.events;
    assert!(events.starts_with("event: progress\ndata: {"), "{events}");

    let promoted = client.invoke(&at(PROMOTE), &json!({}));
    assert_eq!(promoted["to"]["version"], "1.1.0", "{promoted}");
    let ended = client.read(&at("deployments/2"));
    assert_eq!(
        (&ended["state"], &ended["score"]),
        (&json!("promoted"), &score)
    );
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn a_version_that_drifts_too_far_is_taken_back_by_itself() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let url = broker.url().to_owned();
    for (mode, handled) in [("shadow", 0), ("canary", 50), ("switch", 100)] {
        let config = rules(&[]).to_string();
        let mut deploy = vec!["plugin", "deploy", "router@1.1.0", "--on", "orders/route"];
        deploy.extend(["--config", &config, "--mode", mode, "--guard", "drift=5%"]);
        if mode == "canary" {
            deploy.extend(["--share", "50"]);
        }
        cli_stdout(&broker, &deploy);
        let running = client.read(&at("deployments/latest"));
        assert_eq!(running["share_percent"], handled, "{running}");
        let id = running["id"].to_string();
        let path = format!("{url}{}", at(&format!("deployments/{id}")));
        let watcher = ProgressWatcher::start(&path);
        publish_many(&client);
        let progress = ["plugin", "progress", "orders/route", "--deployment", &id];
        let complaint = run(&broker, &progress).exits(3).stderr;
        let code = run(&broker, &progress[..3]).code;
        assert_eq!(code, Some(3), "the rollback is not reported as a promotion");
        assert_contains(&complaint, "events had different results");
        let events = watcher.finish();
        let last = events.rsplit("event: ").next().expect("an event");
        assert!(last.starts_with("ended\n"), "{events}");
        assert!(last.contains(r#""state":"rolled_back""#), "{last}");
        let shown = client.read(SUBSCRIPTION);
        assert_eq!(
            (&shown["plugin"]["version"], shown.get("canary")),
            (&json!("1.0.0"), None)
        );
    }
}

/// curl, reading a stream of Server-Sent Events.
pub(crate) struct ProgressWatcher {
    curl: Child,
    stream: BufReader<ChildStdout>,
    events: String,
}

impl ProgressWatcher {
    /// Waits for the name and the data of the first event.
    pub(crate) fn start(url: &str) -> Self {
        let accept = "accept: text/event-stream";
        let mut curl = millrace_tests::command("curl");
        curl.args(["-sN", "--max-time", "60", "-H", accept, url]);
        let mut curl = curl.stdout(Stdio::piped()).spawn().expect("curl");
        let mut stream = BufReader::new(curl.stdout.take().expect("a pipe"));
        let mut events = String::new();
        for _ in 0..2 {
            stream.read_line(&mut events).expect("text");
        }
        Self {
            curl,
            stream,
            events,
        }
    }

    /// All events, once the stream has ended.
    pub(crate) fn finish(mut self) -> String {
        self.stream.read_to_string(&mut self.events).expect("text");
        std::mem::take(&mut self.events)
    }
}

impl Drop for ProgressWatcher {
    fn drop(&mut self) {
        let _ = self.curl.kill();
        let _ = self.curl.wait();
    }
}

#[test]
fn a_version_that_holds_is_promoted_by_itself() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let guard = json!({"drift_percent": 0, "seconds": 1, "min_events": 50});
    let same = json!({"name": "router", "version": "1.1.0"});
    let asked = json!({"plugin": same, "mode": "canary", "share_percent": 100, "guard": guard});
    client.post(&at("deployments"), &asked).expect(201);
    publish_many(&client);
    cli_stdout(&broker, &["plugin", "progress", "orders/route"]);
    let shown = client.read(SUBSCRIPTION);
    assert_eq!(
        (&shown["plugin"]["version"], shown.get("canary")),
        (&json!("1.1.0"), None)
    );
    let reason = history(&client)[0]["reason"].clone();
    assert!(reason.to_string().contains("the guard held"), "{reason}");
    for (guard, pointer) in [
        (json!({"drift_percent": 101}), "/guard/drift_percent"),
        (json!({"min_events": 0}), "/guard/min_events"),
        (json!({"seconds": 700_000}), "/guard/seconds"),
    ] {
        let wrong = json!({"plugin": same, "mode": "canary", "guard": guard});
        let problem = client
            .post(&at("deployments"), &wrong)
            .refused(422, "out_of_range");
        assert_eq!(problem["pointer"], pointer, "{problem}");
    }
}

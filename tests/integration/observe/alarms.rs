//! Alarms are recorded once, sent to each notifier, and can be tested against past data.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, Endpoint, MailServer, Setting, eventually};
use serde_json::{Value, json};

use crate::scene::{drain, queue, queue_with, receive, send, settle, topic};

/// Two periods of ten seconds, and what a busy machine takes more.
const PERIODS_MAX: Duration = Duration::from_secs(60);

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// A broker that may push to 127.0.0.1, and to no other address of this machine.
fn broker() -> Broker {
    Broker::start_with_env(&[("MILLRACE_PUSH_ALLOW", "127.0.0.1/32")])
}

fn backlog() -> Value {
    json!({
        "metric": "queue.ready", "match": "orders-*", "except": "*-dlq", "threshold": 2,
        "period_seconds": 10, "severity": "critical", "note": "Start consumers.", "notify": ["ops"],
    })
}

/// The queues for which an alarm is in a state.
fn objects(client: &Client, state: &str) -> Vec<Value> {
    let path = format!("/v1/alarm-states?alarm=backlog&state={state}");
    let answer = client.call("GET", &path, &[], None);
    // While leaders are elected, nobody can tell.
    let answer = answer.ok().filter(|answer| answer.status == 200);
    let states = answer.map_or(Value::Null, |answer| answer.json());
    let states = states["items"].as_array().cloned().unwrap_or_default();
    states.iter().map(|it| it["object"].clone()).collect()
}

fn log(client: &Client) -> Vec<Value> {
    let mut log = client.read("/v1/alarm-log?alarm=backlog&limit=1000")["items"]
        .as_array()
        .expect("a list")
        .clone();
    log.reverse();
    log
}

#[test]
fn an_alarm_notifies_when_it_fires_and_when_it_resolves() {
    let (broker, endpoint) = (broker(), Endpoint::answering(204));
    let client = broker.client();
    for name in ["log", "orders-eu", "orders-dlq", "other"] {
        queue(&client, name);
    }
    let hook = json!({"webhook": {"url": endpoint.url(), "secrets": [SECRET]}});
    client.create("/v1/notifiers/ops", &hook);
    client.create("/v1/notifiers/log", &json!({"queue": "log"}));
    client.delete("/v1/queues/log").refused(409, "in_use");
    let mut rule = backlog();
    rule["notify"] = json!(["ops", "log"]);
    client.create("/v1/alarms/backlog", &rule);
    client.delete("/v1/notifiers/ops").refused(409, "in_use");
    for name in ["orders-eu", "orders-dlq", "other"] {
        (0..3).for_each(|number| drop(send(&client, name, &json!(number))));
    }
    eventually("the alarm", PERIODS_MAX, || {
        objects(&client, "firing") == ["orders-eu"]
    });
    eventually("the notification", PERIODS_MAX, || {
        endpoint.posted().len() == 1
    });
    let posted = &endpoint.posted()[0];
    let event = posted.json();
    assert_eq!(event["type"], "millrace.alarm.firing");
    assert_eq!(event["data"]["objects"][0]["name"], "orders-eu");
    assert_eq!(event["data"]["objects"][0]["value"], 3);
    assert_eq!(event["data"]["note"], "Start consumers.");
    let diagnosis = &event["data"]["objects"][0]["diagnosis"];
    assert!(
        diagnosis
            .as_str()
            .is_some_and(|it| it.contains("3 messages")),
        "{event}"
    );
    assert_eq!(
        posted.headers["webhook-id"],
        event["id"].as_str().expect("an id")
    );
    assert!(posted.headers["webhook-signature"].starts_with("v1,"));
    assert_eq!(drain(&client, "orders-eu").len(), 3);
    eventually("the end", PERIODS_MAX, || endpoint.posted().len() == 2);

    // Notifiers run independently, so the webhook may be notified before the queue.
    eventually("both notifications in the queue", PERIODS_MAX, || {
        client.read("/v1/queues/log")["counters"]["ready"] == 2
    });
    let told = receive(&client, "log", 10);
    let kinds: Vec<_> = told.iter().map(|it| &it["event"]["type"]).collect();
    assert_eq!(kinds, ["millrace.alarm.firing", "millrace.alarm.cleared"]);
    assert_eq!(told[0]["event"]["severity"], "critical");
    settle(&client, "log", "ack", &told, json!({})).expect(200);
    // What the rule says of the past is what it did.
    let tried = client.invoke("/v1/alarms/check?hours=1", &rule);
    let did = log(&client)[0]["at"].clone();
    assert_eq!(
        (&tried["objects"], &tried["partial"]),
        (&json!(1), &json!(false))
    );
    assert_eq!(
        tried["would_fire"].as_array().map(Vec::len),
        Some(1),
        "{tried}"
    );
    assert_eq!(
        (
            &tried["would_fire"][0]["from"],
            &tried["would_fire"][0]["peak"]
        ),
        (&did, &json!(3))
    );
}

#[test]
fn a_silence_keeps_an_alarm_quiet_until_it_ends() {
    let broker = broker();
    let client = broker.client();
    topic(&client, "ops");
    queue(&client, "heard");
    let to = json!({"to": {"queue": "heard"}});
    client.create("/v1/topics/ops/subscriptions/all", &to);
    queue(&client, "orders-eu");
    client.create("/v1/notifiers/ops", &json!({"topic": "ops"}));
    let silence = json!({"object": "orders-*", "to": "2099-01-01T00:00:00Z", "reason": "a test"});
    client.create("/v1/silences/deploy", &silence);
    client.create("/v1/alarms/backlog", &backlog());
    (0..3).for_each(|number| drop(send(&client, "orders-eu", &json!(number))));
    eventually("silence", PERIODS_MAX, || {
        objects(&client, "silenced") == ["orders-eu"]
    });
    assert_eq!(drain(&client, "heard").len(), 0);
    client.delete("/v1/silences/deploy").expect(204);
    eventually("the alarm", PERIODS_MAX, || {
        drain(&client, "heard").len() == 1
    });
    let log = log(&client);
    assert_eq!(
        (&log[0]["silenced"], &log[1]["silenced"]),
        (&json!(true), &json!(false))
    );
    assert_eq!(log[1]["objects"][0]["since"], log[0]["objects"][0]["since"]);
    // Whoever knows of it hears that it ends, even if that is because nobody watches any more.
    client.delete("/v1/alarms/backlog").expect(204);
    eventually("the end", PERIODS_MAX, || {
        drain(&client, "heard").len() == 1
    });
}

/// Three nodes that can write to web endpoints of this machine, and mails by this server.
fn cluster_with(mails: &MailServer) -> Cluster {
    let mail_server = format!("smtp://{}", mails.listen());
    let set = [
        ("MILLRACE_PUSH_ALLOW", "127.0.0.0/8"),
        ("MILLRACE_SMTP_URL", &mail_server),
        ("MILLRACE_SMTP_FROM", "millrace@example.org"),
    ];
    let set = set.map(|(variable, value)| (variable.to_owned(), value.to_owned()));
    let setting = Setting {
        environment: (1..=3).map(|node| (node, set.to_vec())).collect(),
        ..Setting::default()
    };
    Cluster::start_on(3, setting)
}

/// How often a leader dies. `ALARM_KILLS=100` lets 100 of them die.
fn kills() -> usize {
    let kills = std::env::var("ALARM_KILLS").ok();
    kills.map_or(2, |kills| kills.parse().expect("ALARM_KILLS is a number"))
}

/// So many notifications came, each under an id of its own, and whoever heard twice heard the same.
fn told_once(count: usize, heard: impl Iterator<Item = (String, String)>) {
    let mut told: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (id, text) in heard {
        told.entry(id).or_default().insert(text);
    }
    assert_eq!(told.len(), count, "one id for each: {told:?}");
    assert!(told.values().all(|texts| texts.len() == 1), "{told:?}");
}

/// Leaders die at any moment: while an alarm is noted, while it is told, before that is noted.
#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn whichever_leader_dies_each_notifier_hears_of_everything_under_one_id() {
    // The endpoint takes its time, so that leaders die before they know its answer.
    let endpoint = Endpoint::start(|_| {
        thread::sleep(Duration::from_millis(500));
        (204, String::new())
    });
    let mails = MailServer::new(|command| {
        thread::sleep(Duration::from_millis(if command == "." { 500 } else { 0 }));
        None
    });
    let mut cluster = cluster_with(&mails);
    let client = cluster.client(1);
    queue(&client, "orders-eu");
    let hook = json!({"webhook": {"url": endpoint.url()}});
    client.create("/v1/notifiers/ops", &hook);
    let people = json!({"email": {"to": ["ann@example.org"]}});
    client.create("/v1/notifiers/people", &people);
    let mut rule = backlog();
    rule["notify"] = json!(["ops", "people"]);
    client.create("/v1/alarms/backlog", &rule);
    for round in 0..kills() {
        let seen = endpoint.posted().len();
        let is_up = round % 2 == 0;
        let leader = cluster.wait("a leader", |cluster| cluster.leader(0));
        let other = cluster.client(leader % 3 + 1);
        match is_up {
            true => (0..3).for_each(|number| drop(send(&other, "orders-eu", &json!(number)))),
            false => assert_eq!(drain(&other, "orders-eu").len(), 3),
        }
        let wanted: &[&str] = if is_up { &["orders-eu"] } else { &[] };
        match round % 4 {
            // Told, and nobody knows.
            0 | 3 => eventually("a post", PERIODS_MAX, || endpoint.posted().len() > seen),
            // Noted, and maybe not told.
            _ => eventually("a note", PERIODS_MAX, || {
                objects(&other, "firing") == wanted
            }),
        }
        if round >= 4 {
            // Each step once, then any moment around them.
            thread::sleep(Duration::from_millis(fastrand::u64(0..700)));
        }
        cluster.node(leader).kill();
        let next = cluster.wait("another leader", |cluster| {
            cluster.leader(0).filter(|next| *next != leader)
        });
        let next = cluster.client(next);
        eventually("the state", PERIODS_MAX, || {
            objects(&next, "firing") == wanted
        });
        eventually("the end of telling", PERIODS_MAX, || {
            let log = log(&next);
            let notified = log
                .iter()
                .filter_map(|record| record["notified"].as_array());
            notified.flatten().all(|it| it["state"] == "told")
        });
        cluster.node(leader).spawn();
        cluster.node(leader).get_ready();
    }
    let log = log(&cluster.client(1));
    let kinds: Vec<_> = log.iter().map(|record| &record["kind"]).collect();
    let expected = ["firing", "cleared"].into_iter().cycle().take(kills());
    assert_eq!(kinds, expected.collect::<Vec<_>>());
    let posted = endpoint.posted().into_iter();
    told_once(
        kills(),
        posted.map(|it| (it.headers["webhook-id"].clone(), it.body)),
    );
    let mails = mails.mails().into_iter();
    told_once(
        kills(),
        mails.map(|mail| (mail.field("Message-ID").to_owned(), mail.text)),
    );
}

#[test]
fn a_notifier_hears_again_and_again_that_alarms_are_watched() {
    let (broker, endpoint) = (broker(), Endpoint::answering(204));
    let hook = json!({"webhook": {"url": endpoint.url()}, "heartbeat_seconds": 10});
    broker.client().create("/v1/notifiers/ops", &hook);
    eventually("two heartbeats", PERIODS_MAX, || {
        endpoint.posted().len() >= 2
    });
    let posted = endpoint.posted().into_iter();
    let heard: BTreeSet<_> = posted
        .map(|posted| {
            let event = posted.json();
            assert_eq!(event["type"], "millrace.alarm.heartbeat");
            assert_eq!(event["data"]["note"], "Alarms are being evaluated.");
            let cluster = event["data"]["cluster"]["id"].as_str().expect("an id");
            assert!(posted.headers["webhook-id"].ends_with(cluster), "{event}");
            posted.headers["webhook-id"].clone()
        })
        .collect();
    assert!(heard.len() >= 2, "each has an id of its own: {heard:?}");
}

/// An endpoint that answers with 10 MB.
fn talkative() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("its address");
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(stream.try_clone().expect("a stream")).lines();
            while lines
                .next()
                .is_some_and(|line| line.is_ok_and(|line| !line.is_empty()))
            {}
            let head = "HTTP/1.1 500 x\r\ncontent-length: 10000000\r\n\r\n";
            let _ = stream.write_all(head.as_bytes());
            let _ = stream.write_all(&vec![b'x'; 10_000_000]);
        }
    });
    format!("http://{address}/")
}

#[test]
fn a_notifier_test_reports_the_failure() {
    let broker = broker();
    let client = broker.client();
    let hangs = Endpoint::start(|_| {
        thread::sleep(Duration::from_secs(60));
        (204, String::new())
    });
    let forbidden = TcpListener::bind("127.0.0.2:0").expect("a free port");
    let forbidden_url = format!("http://{}/", forbidden.local_addr().expect("its address"));
    let redirect = format!("location: {forbidden_url}\r\n");
    let leads = Endpoint::start(move |_| (302, redirect.clone()));
    let (well, away) = (Endpoint::answering(204), Endpoint::answering(503));
    for (url, reason) in [
        (well.url(), None),
        (leads.url(), Some("answered 302")),
        (away.url(), Some("answered 503")),
        (&*talkative(), Some("answered 500")),
        (hangs.url(), Some("no response within 15 s")),
        (&forbidden_url, Some("--push-allow")),
        (&forbidden_url, Some("not a public address")),
    ] {
        let hook = json!({"webhook": {"url": url}});
        client
            .put("/v1/notifiers/ops", &hook)
            .expect(if reason.is_none() { 201 } else { 200 });
        let tried = client.invoke("/v1/notifiers/ops/test", &json!({}));
        assert_eq!(tried["told"], reason.is_none(), "{url}: {tried}");
        let said = tried["reason"].as_str().unwrap_or("");
        assert!(said.contains(reason.unwrap_or("")), "{url}: {tried}");
    }
    forbidden.set_nonblocking(true).expect("a socket");
    let arrived = forbidden.accept().map(drop).map_err(|error| error.kind());
    assert_eq!(
        arrived,
        Err(std::io::ErrorKind::WouldBlock),
        "nothing connects"
    );
    let event = well.posted()[0].json();
    assert_eq!(event["type"], "millrace.alarm.test");
    assert_eq!(event["data"]["note"], "This is a test notification.");
    // The URL of Slack is a secret.
    let slack = Endpoint::answering(200);
    let config = json!({"slack": {"url": slack.url()}});
    client.create("/v1/notifiers/chat", &config);
    let mut shown = client.read("/v1/notifiers/chat");
    assert_eq!(shown["slack"], json!({}));
    shown["slack"] = json!({});
    client.update("/v1/notifiers/chat", &shown);
    let tried = client.invoke("/v1/notifiers/chat/test", &json!({}));
    assert_eq!(tried["told"], true, "{tried}");
    assert!(slack.posted()[0].body.contains("*chat* test notification"));
}

#[test]
fn an_invalid_alarm_or_notifier_is_refused() {
    let broker = Broker::start();
    let client = broker.client();
    let put = |name: &str, more: Value| {
        let mut config = json!({"metric": "queue.ready", "threshold": 5});
        let more = more.as_object().expect("one").clone();
        config.as_object_mut().expect("an object").extend(more);
        client.put(&format!("/v1/alarms/{name}"), &config)
    };
    put("a", json!({"metric": "node.speed"})).refused(422, "unknown_metric");
    put("a", json!({"notify": ["none"]})).refused(404, "notifier_not_found");
    put("a", json!({"comparison": "="})).refused(400, "unsupported_value");
    put(&"a".repeat(257), json!({})).refused(400, "invalid_name");
    put(&"a".repeat(256), json!({"match": "b".repeat(256)})).expect(201);
    client
        .get("/v1/alarms/none")
        .refused(404, "alarm_not_found");
    client
        .put("/v1/notifiers/n", &json!({}))
        .refused(422, "conflicting_settings");
    client
        .put("/v1/notifiers/n", &json!({"topic": "t"}))
        .refused(404, "topic_not_found");
    client
        .put("/v1/notifiers/n", &json!({"slack": {}}))
        .refused(400, "missing_field");
    client
        .put("/v1/silences/s", &json!({"to": "soon"}))
        .refused(400, "invalid_value");
    client
        .post("/v1/notifiers/n/test", &json!({}))
        .refused(404, "notifier_not_found");
}

#[test]
fn every_broker_watches_its_queues() {
    let broker = Broker::start();
    let client = broker.client();
    let alarms = client.read("/v1/alarms");
    let items = alarms["items"].as_array().expect("a list");
    let full = items.iter().find(|alarm| alarm["name"] == "queue-full");
    queue_with(&client, "small", &json!({"max_entries": 4}));
    (0..4).for_each(|number| drop(send(&client, "small", &json!(number))));
    let mut own = full.expect("every broker has it").clone();
    own["period_seconds"] = json!(10);
    client.update("/v1/alarms/queue-full", &own);
    eventually("the alarm", PERIODS_MAX, || {
        let states = client.read("/v1/alarm-states?state=firing");
        states["items"][0]["object"] == "small"
    });
    client.delete("/v1/alarms/queue-full").expect(204);
    let back = client.read("/v1/alarms/queue-full");
    assert_eq!(
        (&back["version"], &back["period_seconds"]),
        (&json!(0), &json!(60))
    );
    client
        .delete("/v1/alarms/queue-full")
        .refused(409, "already_exists");
    // A queue that an alarm names and that is gone.
    let gone = json!({"metric": "queue.ready", "threshold": 5, "match": "gone", "missing": "fire",
        "period_seconds": 10});
    client.create("/v1/alarms/gone", &gone);
    eventually("the gap", PERIODS_MAX, || {
        let states = client.read("/v1/alarm-states?alarm=gone");
        states["items"][0]["object"] == "gone"
    });
}

#[test]
fn a_built_in_note_is_unchanged_in_its_current_and_its_released_wording() {
    let broker = Broker::start();
    let (client, path) = (broker.client(), "/v1/alarms/queue-full");
    let shown = client.read(path);
    let current = shown["note"].as_str().expect("a note");
    assert!(current.starts_with("The queue is nearly full."), "{shown}");
    let put = |note: &str| {
        let mut alarm = shown.clone();
        alarm["note"] = json!(note);
        client.put(path, &alarm).with(200).json()
    };
    let released = "At 1 the queue refuses messages. Add consumers, or raise its limit.";
    assert_eq!(shown["version"], 0);
    assert_eq!(put(current), shown);
    assert_eq!(put(released), shown);
    assert_eq!(put("Call Ann.")["note"], "Call Ann.");
}

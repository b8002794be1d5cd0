//! Schedules, which publish events at set times.

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually, faketime};
use serde_json::{Value, json};

use crate::scene::{
    await_counter, cli_stdout, counter, drain, queue, queue_with, receive, settle, topic,
};

/// The times of events, in seconds; each id is that of its time.
fn times(messages: &[Value]) -> Vec<i64> {
    let time = |message: &Value| {
        let event = &message["event"];
        let time = event["time"].as_str().expect("a time");
        assert_eq!(event["id"], format!("pulse/{time}"), "{event}");
        let (hours, rest) = time[11..].split_once(':').expect("a time of day");
        let (minutes, seconds) = rest.split_once(':').expect("a time of day");
        let number = |text: &str| text.parse::<i64>().expect("a number");
        number(hours) * 3_600 + number(minutes) * 60 + number(&seconds[..2])
    };
    messages.iter().map(time).collect()
}

/// Whether each time is a second after the one before, over midnight too.
fn follow_each_other(times: &[i64]) -> bool {
    let pairs = times.windows(2);
    pairs
        .map(|pair| (pair[1] - pair[0]).rem_euclid(86_400))
        .all(|step| step == 1)
}

#[test]
fn a_schedule_publishes_each_event_once_also_when_the_broker_is_killed() {
    let mut broker = Broker::start();
    // Events that are alike are new ones all the same.
    queue_with(
        &broker.client(),
        "beats",
        &json!({"content_deduplication": true}),
    );
    let pulse = json!({"every_seconds": 1, "missed": "all", "to": {"queue": "beats"},
        "event": {"type": "beat", "data": 1}});
    let created = broker.client().put("/v1/schedules/pulse", &pulse);
    let created = created.with(201).json();
    assert!(created["next_at"].is_string(), "{created}");
    for _ in 0..3 {
        let before = counter(&broker.client(), "beats", "ready");
        let client = broker.client();
        eventually("two more events", Duration::from_secs(20), || {
            counter(&client, "beats", "ready") >= before + 2
        });
        broker.kill_and_restart();
    }
    let client = broker.client();
    let mut paused = pulse.clone();
    paused["enabled"] = json!(false);
    let shown = client.put("/v1/schedules/pulse", &paused).with(200).json();
    assert!(shown.get("next_at").is_none(), "{shown}");
    // The schedule notices the change a moment later.
    let mut messages = Vec::new();
    eventually("it is paused", Duration::from_secs(25), || {
        messages.extend(receive(&client, "beats", 1_000));
        std::thread::sleep(Duration::from_millis(1_500));
        counter(&client, "beats", "ready") == 0
    });
    let times = times(&messages);
    assert!(times.len() >= 6 && follow_each_other(&times), "{times:?}");
    settle(&client, "beats", "ack", &messages, json!({})).expect(200);
}

#[test]
fn a_topic_of_a_schedule_stays_until_the_schedule_goes() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    let line = [
        "schedule",
        "create",
        "daily",
        "--cron",
        "0 9 * * MON-FRI",
        "--time-zone",
    ];
    let line = [
        &line[..],
        &["Europe/Berlin", "--to", "topic:t", "--type", "day.began"],
    ]
    .concat();
    assert_eq!(cli_stdout(&broker, &line), "schedule daily created\n");
    assert_eq!(
        cli_stdout(&broker, &line),
        "schedule daily already exists\n"
    );
    let listed = cli_stdout(&broker, &["schedule", "list"]);
    assert!(listed.contains("0 9 * * MON-FRI"), "{listed}");
    client.delete("/v1/topics/t").refused(409, "in_use");
    broker.cli("schedule update daily --every-seconds 60").ok();
    let shown = client.read("/v1/schedules/daily");
    assert_eq!(
        (&shown["every_seconds"], shown.get("cron")),
        (&json!(60), None)
    );
    cli_stdout(&broker, &["schedule", "delete", "daily"]);
    client.delete("/v1/topics/t").expect(204);
}

#[test]
fn a_schedule_that_cannot_work_is_refused_with_the_place() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let good = json!({"cron": "* * * * *", "to": {"queue": "q"}, "event": {"type": "t"}});
    for (field, value, status, code, pointer) in [
        ("cron", json!("every day"), 422, "invalid_schedule", "/cron"),
        (
            "cron",
            json!("0 0 30 2 *"),
            422,
            "invalid_schedule",
            "/cron",
        ),
        (
            "time_zone",
            json!("Berlin"),
            422,
            "invalid_schedule",
            "/time_zone",
        ),
        ("event", json!({}), 400, "missing_attribute", "/event/type"),
        (
            "to",
            json!({"queue": "nowhere"}),
            404,
            "queue_not_found",
            "",
        ),
        ("missed", json!("some"), 400, "unsupported_value", "/missed"),
    ] {
        let mut config = good.clone();
        config[field] = value;
        let refused = client.put("/v1/schedules/s", &config).refused(status, code);
        assert_eq!(
            refused["pointer"].as_str().unwrap_or(""),
            pointer,
            "{refused}"
        );
    }
    client
        .get("/v1/schedules/s")
        .refused(404, "schedule_not_found");
    assert_eq!(drain(&client, "q"), Vec::<Value>::new());
}

/// Kills the broker, and starts it with this clock of libfaketime.
fn restart_at(broker: &mut Broker, clock: &str) -> Client {
    broker.kill();
    for (variable, value) in faketime::environment(clock) {
        broker.set(&variable, &value);
    }
    broker.restart();
    broker.client()
}

#[test]
#[ignore = "needs faketime; run by tests/run integration"]
fn the_last_event_of_a_schedule_is_made_up_for_and_never_repeated() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "once", &json!({"retention_seconds": null}));
    queue(&client, "beats");
    let once = json!({"cron": "0 0 1 1 1 * 2090", "to": {"queue": "once"}, "event": {"type": "t"}});
    client.create("/v1/schedules/once", &once);
    let client = restart_at(&mut broker, "@2090-01-01 05:00:00");
    await_counter(&client, "once", "ready", 1, Duration::from_secs(30));
    let client = restart_at(&mut broker, "@2090-12-01 00:00:00");
    // The other schedule has been looked at when this one publishes.
    let pulse = json!({"every_seconds": 1, "to": {"queue": "beats"}, "event": {"type": "t"}});
    client.create("/v1/schedules/pulse", &pulse);
    eventually("a beat", Duration::from_secs(30), || {
        counter(&client, "beats", "ready") >= 1
    });
    assert_eq!(counter(&client, "once", "ready"), 1);
}

#[test]
#[ignore = "needs faketime; run by tests/run integration"]
fn a_schedule_goes_on_after_a_restart_without_proposing_its_past_again() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue(&client, "beats");
    let pulse = json!({"every_seconds": 1, "missed": "all", "to": {"queue": "beats"},
        "event": {"type": "beat"}});
    client.create("/v1/schedules/pulse", &pulse);
    let await_beats = |client: &Client, least| {
        eventually("beats", Duration::from_secs(60), || {
            counter(client, "beats", "ready") >= least
        });
    };
    let applied = |client: &Client| {
        let cluster = client.read("/v1/cluster");
        cluster["groups"][1]["applied"].as_u64().expect("an index")
    };
    let client = restart_at(&mut broker, "+120");
    await_beats(&client, 120);
    let (beats, entries) = (counter(&client, "beats", "ready"), applied(&client));
    let client = restart_at(&mut broker, "+130");
    await_beats(&client, beats + 10);
    let entries = applied(&client) - entries;
    let beats = counter(&client, "beats", "ready") - beats;
    assert!(entries < beats + 60, "{entries} entries for {beats} events");
    let times = times(&receive(&client, "beats", 1_000));
    assert!(follow_each_other(&times), "{times:?}");
}

#[test]
fn a_step_from_a_number_needs_a_format_that_all_nodes_can_read() {
    for (format, status) in [("1", 422), ("2", 201)] {
        let broker = Broker::start_with_flags(&["--format-version-max", format]);
        let client = broker.client();
        queue(&client, "q");
        let put = |name: &str, cron: &str| {
            let config = json!({"cron": cron, "to": {"queue": "q"}, "event": {"type": "t"}});
            client.put(&format!("/v1/schedules/{name}"), &config)
        };
        put("open", "0/5 * * * *").expect(status);
        put("range", "0-59/5 * * * *").expect(201);
    }
}

//! Commands print the data of events as it was sent.

use std::fs;
use std::io::{BufRead as _, BufReader};

use millrace_tests::{Broker, assert_contains};
use serde_json::{Value, json};

use super::post_text;
use crate::scene::{cli_stdout, counter, queue, refused, shipped, subscribe, topic, upload};

/// Valid JSON that does not survive a round trip through `serde_json::Value`.
const DATA: [&str; 3] = [
    r#"{"z":123456789012345678901,"a":1234567890.123456789,"m":10.10}"#,
    r#"{"half":"\ud83d","huge":1e400}"#,
    r#"{"$serde_json::private::RawValue":"1"}"#,
];

#[track_caller]
fn assert_prints(broker: &Broker, command: &[&str], form: &str, data: &str) {
    let printed = cli_stdout(broker, &[command, &["--output", form]].concat());
    assert!(
        printed.contains(data),
        "{command:?} lacks {data}: {printed}"
    );
}

#[test]
fn every_command_prints_data_as_it_was_sent() {
    let broker = Broker::start();
    let client = broker.client();
    let retained = json!({"retention_seconds": 3600});
    client.create("/v1/topics/t", &retained);
    queue(&client, "q");
    for name in ["table", "json"] {
        subscribe(&client, "t", name, &json!({"to": {"queue": "q"}}));
    }
    subscribe(
        &client,
        "t",
        "paused",
        &json!({"to": {"queue": "q"}, "paused": true}),
    );
    for (sequence, data) in (1..).zip(DATA) {
        post_text(&client, "/v1/topics/t/messages", data);
        let sequence = format!("{sequence}");
        for form in ["table", "json"] {
            assert_prints(&broker, &["queue", "peek", "q"], form, data);
            assert_prints(&broker, &["topic", "events", "t"], form, data);
            assert_prints(
                &broker,
                &["parked", "show", "t/paused", &sequence],
                form,
                data,
            );
            assert_prints(&broker, &["receive", "q", "--ack"], form, data);
        }
        assert_prints(&broker, &["parked", "list", "t/paused"], "json", data);
        assert_prints(&broker, &["explain", "t", &sequence], "json", data);
    }
    assert_eq!(counter(&client, "q", "leased"), 0);
}

#[test]
fn follow_prints_one_line_per_event_and_warns_that_it_deletes() {
    let broker = Broker::start();
    let client = broker.client();
    for form in ["table", "json"] {
        queue(&client, form);
        let path = format!("/v1/queues/{form}/messages");
        post_text(&client, &path, "[\r\n1.10\n]");
        for data in DATA {
            post_text(&client, &path, data);
        }
        let line = format!("receive {form} --follow --output {form}");
        let mut child = broker.cli(&line).spawn();
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let lines: Vec<_> = lines.take(4).map(|line| line.expect("text")).collect();
        child.kill().expect("it ran");
        let note = child.wait_with_output().expect("it ends").stderr;
        let note = String::from_utf8_lossy(&note);
        assert!(note.contains("deletes"), "{note}");
        assert_contains(&note, &format!("`millrace queue peek {form}`"));
        assert!(lines[0].replace(' ', "").contains("[1.10]"), "{lines:?}");
        for (line, data) in lines[1..].iter().zip(DATA) {
            assert!(line.contains(data), "{line}");
        }
    }
}

#[test]
fn trials_and_backtests_keep_the_numbers_of_events() {
    let broker = Broker::start();
    let client = broker.client();
    let retained = json!({"retention_seconds": 3600});
    client.create("/v1/topics/t", &retained);
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let data = r#"{"n":123456789012345678901,"card":"1"}"#;
    post_text(&client, "/v1/topics/t/messages", data);
    let config = r#"{"rules": [{"action": "mask", "paths": ["/card"]}]}"#;
    let command = [
        "plugin",
        "try",
        "redactor@1.0.0",
        "--topic",
        "t",
        "--config",
        config,
    ];
    for form in ["table", "json"] {
        assert_prints(
            &broker,
            &command,
            form,
            r#"{"n":123456789012345678901,"card":"#,
        );
    }
    assert_cases_are_exact(&broker, config);
    assert_backtests_are_exact(&broker, config);
}

fn assert_cases_are_exact(broker: &Broker, config: &str) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let data = r#"{"z":123456789012345678901,"a":10.10,"card":"1"}"#;
    let trial = format!(r#"{{"config": {config}, "cases": [{{"event": {{"data": {data}}}}}]}}"#);
    fs::write(&file, format!("\u{feff}{trial}")).expect("written");
    let path = file.path().to_str().expect("text");
    let command = ["plugin", "try", "redactor@1.0.0", path];
    let kept = r#"{"z":123456789012345678901,"a":10.10,"#;
    assert_prints(broker, &command, "json", kept);
    cli_stdout(broker, &[&command[..], &["--update"]].concat());
    let updated = fs::read_to_string(&file).expect("text");
    let compact = updated.replace([' ', '\n'], "");
    assert_eq!(compact.matches(kept).count(), 2, "{updated}");
    cli_stdout(broker, &command);
    fs::write(&file, updated.replacen("678901,", "678902,", 1)).expect("written");
    assert!(refused(broker, &command).contains("differ from the expected ones"));
}

fn assert_backtests_are_exact(broker: &Broker, config: &str) {
    let client = broker.client();
    queue(&client, "q");
    let config: Value = serde_json::from_str(config).expect("JSON");
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": config});
    subscribe(
        &client,
        "t",
        "s",
        &json!({"plugin": plugin, "to": {"queue": "q"}}),
    );
    let renames = r#"{"rules": [{"action": "rename", "paths": ["/n"], "to": "m"}]}"#;
    let backtest = [
        "plugin",
        "backtest",
        "redactor@1.0.0",
        "--on",
        "t/s",
        "--config",
        renames,
    ];
    let change = r#""path":"/0/event/data/m","value":123456789012345678901}"#;
    assert_prints(broker, &backtest, "json", change);
    assert_prints(broker, &["plugin", "backtests", "t/s"], "json", change);
}

#[test]
fn a_schedule_refuses_a_number_that_it_would_round() {
    let broker = Broker::start();
    topic(&broker.client(), "t");
    let create = "schedule create s --every-seconds 3600 --to topic:t --type tick --data";
    let create: Vec<_> = create.split(' ').collect();
    let refusal = refused(&broker, &[&create[..], &[DATA[0]]].concat());
    assert_contains(&refusal, "number 123456789012345678901 exactly");
    cli_stdout(
        &broker,
        &[&create[..], &["order 123456789012345678901"]].concat(),
    );
}

#[test]
fn json_output_escapes_characters_that_control_a_terminal() {
    let broker = Broker::start();
    let client = broker.client();
    let text = "a\u{9b}2J\u{202e}b";
    let config = json!({"schema": {"title": text}});
    client.create("/v1/topics/t", &config);
    queue(&client, "q");
    post_text(&client, "/v1/queues/q/messages", &json!(text).to_string());
    for command in ["config export", "topic show t", "queue peek q"] {
        let words: Vec<_> = command.split(' ').chain(["--output", "json"]).collect();
        let printed = cli_stdout(&broker, &words);
        assert!(
            printed.contains(r#""a\u009b2J\u202eb""#),
            "{command}: {printed}"
        );
        serde_json::from_str::<Value>(&printed).expect("JSON");
    }
}

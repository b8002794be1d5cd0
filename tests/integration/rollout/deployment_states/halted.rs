//! The commands while a subscription is paused, or its cursor has stopped at an event.

use super::*;
use crate::scene::jq;

#[test]
fn commands_work_while_nothing_is_delivered() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    let stopped = json!({"run": "from_events", "on_failure": "stop"});
    for (state, settings) in [("paused", json!({"paused": true})), ("stopped", stopped)] {
        for command in ["deploy", "update", "promote", "rollback"] {
            let name = format!("{state}-{command}");
            let path = set_up(&client, &name, "{v: 2}", &settings);
            deploy(&client, &path, &json!({"plugin": jq("error")}));
            publish(&client, &name, &json!({}));
            if state == "stopped" {
                eventually("the stop", TIMEOUT, || {
                    client.read(&format!("{path}/cursor"))["obstacle"].is_object()
                });
            }
            assert_eq!(backtest(&client, &path, &version(2)), 1, "{name}");
            let on = format!("{name}/s");
            assert_eq!(export(&broker)["subscriptions"][&on]["plugin"], jq("error"));
            let update = ["subscription", "update", &name, "s"];
            if command == "promote" {
                deploy(&client, &path, &trial(&version(2), "shadow"));
            }
            cli_stdout(
                &broker,
                &match command {
                    "deploy" => vec!["plugin", "deploy", "--jq", "{v: 2}", "--on", &on],
                    "update" => [&update[..], &["--jq", "{v: 2}"]].concat(),
                    verb => vec!["plugin", verb, &on],
                },
            );
            assert_eq!(client.read(&path)["plugin"], version(2), "{name}");
            if state == "paused" {
                assert_eq!(client.read(&path)["paused"], true);
                assert!(drain(&client, &name).is_empty(), "{name}");
                // A redo is an explicit order, so it delivers what the pause has parked.
                cli_stdout(&broker, &["plugin", "redo", "--on", &on, "--from", "1"]);
            }
            assert_eq!(delivered(&client, &name, 1), [json!({"v": 2})], "{name}");
        }
    }
}

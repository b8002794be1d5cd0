//! What a plan says about recent events.

use std::io::{BufRead as _, BufReader};

use millrace_tests::{assert_contains, assert_contains_all, cli, eventually, scene::shipped};
use serde_json::{Value, json};

use super::{Checkout, publish_orders, shop, totals, writes};
use crate::scene::counter;

#[test]
fn the_counts_are_those_of_a_backtest_and_of_the_same_events_after_the_apply() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let client = broker.client();
    project.edit(&shop("100"));
    assert_contains(
        &project.run("plan").ok(),
        "impact not checked: topic orders has no retained events",
    );
    publish_orders(&client, totals(0..150));
    let expression = r#"if .total < 20 then del(.total) end | to(if .total > 100 then "large" else "small" end)"#;
    project.write("route.jq", expression);
    project.edit(&shop("1").replace(
        shop("1").lines().nth(8).unwrap(),
        "    jq: {$file: route.jq}",
    ));
    let before = writes(&client);
    let lines = [
        "impact on 150 events",
        "49 move from small to large",
        "20 lose /total",
        "81 stay the same",
    ];
    assert_contains_all(&project.run("plan").ok(), &lines);
    assert_contains_all(&project.run("plan --output markdown").ok(), &lines);
    assert_contains(
        &project.run("plan --last 10").ok(),
        "10 move from small to large",
    );
    let impact = project.json("plan --check", 5)["changes"][0]["impact"].take();
    assert_eq!(writes(&client), before);
    let backtest = project.json("plugin backtest --on orders/by-size --jq-file route.jq", 0);
    let report = backtest.get("report").unwrap_or(&backtest);
    for (own, pointer) in [
        ("events", "/events"),
        ("same", "/same"),
        ("rerouted", "/rerouted/count"),
        ("edited", "/edited/count"),
    ] {
        assert_eq!(impact[own], *report.pointer(pointer).unwrap(), "{own}");
    }
    let applied = project.run("apply").ok();
    publish_orders(&client, totals(0..150));
    assert_eq!(
        ["large", "small"].map(|it| counter(&client, it, "ready")),
        [49, 150 + 101]
    );
    let redo = applied
        .lines()
        .find_map(|it| it.trim().strip_prefix("millrace redo"));
    // The hint names the broker itself.
    cli(&format!("redo{}", redo.expect(&applied))).run().ok();
    assert_eq!(counter(&client, "large", "ready"), 2 * 49);
    project.assert_in_sync();
}

#[test]
fn a_new_queue_a_schema_and_an_admission_are_backtested_without_showing_values() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let client = broker.client();
    let order = |total: u64| json!({"total": total, "card": "4111-secret", "by": {format!("{total}@secret.example"): 1}});
    publish_orders(&client, (0..30).map(order));
    let topic = "orders: {schema: {properties: {total: {minimum: 3}}}, admission: {jq: 'del(.card) | .by = {}'}}";
    let file = shop("9")
        .replace("large: {}", "huge: {}\n  large: {}")
        .replace("large: large", "large: huge");
    project.edit(&(file.replace("orders: {}", topic) + "rollout: switch"));
    let lines = [
        "20 move from small to huge",
        "3 would be refused (schema_violation)",
        "27 lose /card",
        "up to 27 lose /by/*",
    ];
    assert_contains_all(&project.run("plan").ok(), &lines);
    for form in ["text", "json", "markdown"] {
        let plan = project
            .run(&format!("plan --output {form}"))
            .exits(0)
            .text();
        assert!(!plan.contains("secret"), "{plan}");
    }
    // The planned schema has not taken the place of the one that the topic gets next.
    client.update("/v1/topics/orders", &json!({"schema": {"type": "object"}}));
    client
        .post("/v1/topics/orders/messages", &order(0))
        .expect(200);
}

#[test]
fn a_version_that_fails_on_recent_events_stops_the_apply() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let client = broker.client();
    publish_orders(
        &client,
        (0..10).map(|_| json!({"total": 1, "card": "4111-secret"})),
    );
    let failing = shop("(.card | tonumber)").replace("small: {}", "small: {}\n  new: {}");
    project.edit(&failing);
    let before = writes(&client);
    let stopped = project.run("apply").exits(3).text();
    assert_contains_all(
        &stopped,
        &["10 would fail", "guard_exceeded", "nothing was changed"],
    );
    // The port can have the same digits.
    let stopped = stopped.replace(broker.url(), "");
    assert!(!stopped.contains("4111"), "{stopped}");
    assert_eq!(writes(&client), before);
    project.edit(&(failing + "rollout: switch"));
    project.run("apply").ok();
}

#[test]
fn a_component_is_backtested_once_it_is_stored_and_new_permissions_need_consent() {
    let file = |stage: &str| shop("1").replace(shop("1").lines().nth(8).unwrap(), stage);
    let (broker, project) = Checkout::applied(&file(
        "    plugin: {name: content-router, version: 1.0.0, config: {rules: []}}",
    ));
    let client = broker.client();
    publish_orders(&client, totals(0..10));
    project.write("own.wasm", shipped("field-redactor"));
    let own = "    wasm: own.wasm\n    config: {rules: []}";
    project.edit(&file(own));
    let before = writes(&client);
    assert_contains_all(
        &project.run("plan").ok(),
        &["impact not checked", "--upload", "own@"],
    );
    assert_eq!(writes(&client), before);
    let plan = project.run("plan --upload").exits(3).stdout;
    assert_contains_all(&plan, &["impact on 10 events", "consent_needed"]);
    assert_eq!(writes(&client), before + 1);
    let accept = plan
        .split('`')
        .find(|it| it.starts_with("rollout: {accept"))
        .unwrap();
    let permissions: Value = serde_json::from_str(&accept[18..accept.len() - 1]).unwrap();
    let flags = permissions.as_array().unwrap().iter();
    let flags =
        String::from_iter(flags.map(|word| format!(" --accept {}", word.as_str().unwrap())));
    project.run(&format!("plan{flags}")).ok();

    project.edit(&(file(own) + accept));
    project.run("apply").ok();
    assert_eq!(client.read(super::BY_SIZE)["plugin"]["name"], "own");
    project.assert_in_sync();
}

#[test]
fn pending_timers_are_counted_when_their_version_changes() {
    let window = "{name: window, version: 1.0.0, config: {mode: batch, seconds: 3600}}";
    let file = |first: &str| {
        let stages = format!("    run: from_events\n    plugins: [{{jq: '{first}'}}, {window}]");
        shop("1").replace(shop("1").lines().nth(8).unwrap(), &stages)
    };
    let (broker, project) = Checkout::applied(&file("."));
    let client = broker.client();
    publish_orders(&client, totals(0..3));
    eventually("the window", std::time::Duration::from_secs(60), || {
        client.read(&format!("{}/cursor", super::BY_SIZE))["lag"] == 0
    });
    project.edit(&file(".total"));
    for line in ["plan", "config apply millrace.yaml --dry-run"] {
        assert_contains(&project.run(line).ok(), "it has 1 pending timer");
    }
}

#[test]
fn at_format_5_an_apply_waits_for_its_backtest_while_the_node_is_busy() {
    let (broker, project) = Checkout::applied_at_format_5(&shop("1000"));
    let client = broker.client();
    for _ in 0..3 {
        publish_orders(&client, totals(0..1_000));
    }

    // Each event uses all its fuel, so these run until they are cancelled.
    let backtests = format!("{}/backtests", super::BY_SIZE);
    let config = json!({"expression": "last(range(1e9))"});
    let slow = json!({"plugin": {"name": "jq", "version": "1.1.0", "config": config}});
    let tasks = Vec::from_iter((0..4).map(|_| client.post(&backtests, &slow).with(202).json()));

    project.edit(&shop("(.card | tonumber)"));
    let mut apply = project.command("apply").spawn();
    let mut errors = BufReader::new(apply.stderr.take().unwrap()).lines();
    assert_contains(&errors.next().unwrap().unwrap(), "waiting to backtest");

    for task in tasks {
        let path = format!("{backtests}/{}", task["id"]);
        client.delete(&path).expect(200);
    }
    let verdict = String::from_iter(errors.map(Result::unwrap));
    assert_contains(&verdict, "3000 of 3000 events would fail");
    assert_eq!(apply.wait().unwrap().code(), Some(3));
}

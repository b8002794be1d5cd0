//! `millrace test`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use millrace_tests::{Finished, assert_contains, assert_contains_all, cli};

use super::Checkout;

const FILE: &str = r#"project: shop
environments: {dev: {seconds: 3600}, prod: {seconds: 7200}}
topics:
  orders:
    schema: {required: [total]}
    admission: {jq: 'del(.card)'}
  batches: {}
queues:
  large: {push: {url: 'https://hook.invalid', secrets: [{$env: NOT_SET}]}}
  sums: {}
subscriptions:
  orders/large:
    filter: {match: {type: [order]}}
    jq: 'select(.total + 0 > 100)'
    to: {queue: large}
  orders/batch:
    run: from_events
    plugins: [{name: window, version: 1.0.0, config: {mode: batch, seconds: {$var: seconds}}}]
    to: {topic: batches}
  batches/count:
    jq: 'length'
    to: {queue: sums}
tests:
"#;

fn run(tests: &str, flags: &str) -> Finished {
    let project = Checkout::new("", &format!("{FILE}{tests}"));
    cli(&format!("test {flags}")).dir(project.dir.path()).run()
}

#[test]
fn events_pass_admission_filters_and_windows_in_every_environment() {
    let tests = "
  - name: routes and counts
    publish:
      - {topic: orders, type: order, data: {total: 250, card: x}}
      - {topic: orders, type: refund, data: {total: 300}}
    expect: {large: [{type: order, data: {total: 250}}], sums: [{data: 2}]}
  - publish: [{topic: orders, data: {}}]
    refused: schema_violation";
    let passed = run(tests, "--output table").ok();
    assert_contains_all(
        &passed,
        &[
            "ok      [dev] routes and counts",
            "[prod] test 2",
            "4 passed, 0 failed",
        ],
    );
}

#[test]
fn a_failure_shows_the_expected_and_the_actual_messages() {
    let tests = "
  - publish: [{topic: orders, type: order, data: {total: 250}}]
    expect: {large: [{data: {total: 25}}]}
  - publish: [{topic: orders, type: order, data: {total: x}}]
    expect: {sums: [{data: 1}]}
  - publish: [{queue: sums, data: 1, refused: queue_full}, {topic: orders, data: {}}]";
    let failed = run(tests, "--env dev").exits(1).stdout;
    let expected = [
        "FAILED  [dev] test 1 (millrace.yaml:25:5)",
        "expected:\n        {\"data\":{\"total\":25}}\n      actual:\n        {\"data\":{\"total\":250}}",
        "queue sums\n      expected: no messages",
        "orders/large has parked 1 event",
        "event 1 was accepted, not refused with queue_full",
        "event 2 was refused",
        "0 passed, 3 failed",
    ];
    assert_contains_all(&failed, &expected);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn compiled_plugins_are_reused_unless_they_are_damaged_or_others_can_write_them() {
    let file = "project: p\ntopics: {t: {}}\nqueues: {q: {}}\nsubscriptions:
  t/s: {plugin: {name: field-redactor, version: 1.0.0, config: {rules: []}}, to: {queue: q}}";
    let project = Checkout::new("", file);
    let home = project.dir.path();
    let test = || {
        cli("test")
            .dir(home)
            .env("XDG_CACHE_HOME", home)
            .run()
            .exits(0)
    };
    let folder = home.join("millrace/compiled");

    test();
    let mut files = fs::read_dir(&folder)
        .unwrap()
        .map(|file| file.unwrap().path());
    let entry = files
        .find(|path| path.extension() == Some("cwasm".as_ref()))
        .unwrap();
    let intact = fs::read(&entry).unwrap();

    // A compilation would replace the file, and so end this second name for it.
    let link = home.join("link");
    fs::hard_link(&entry, &link).unwrap();
    test();
    let mut damaged = intact.clone();
    damaged[intact.len() / 2] ^= 1;
    fs::write(&link, &damaged).unwrap();
    assert!(fs::read(&entry).unwrap() == damaged, "it was not reused");

    test();
    assert!(fs::read(&entry).unwrap() == intact, "it was not repaired");

    fs::remove_file(&entry).unwrap();
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
    assert_contains(&test().stderr, "other users can write");
    assert!(!entry.exists());
}

fn run_file(file: &str) -> Finished {
    let project = Checkout::new("", file);
    cli("test").dir(project.dir.path()).run()
}

#[test]
fn the_topics_and_queues_of_other_teams_get_stand_ins() {
    let file = "project: billing
queues: {own: {kind: fifo, dead_letter: {queue: dead, max_receives: 3}}}
subscriptions:
  orders/tax: {to: {queue: tax}}
  orders/audit: {to: {topic: audit}}
  audit/partner: {to: {queue: '222222222222:inbox'}}
schedules: {tick: {every_seconds: 1, event: {type: tick}, to: {queue: ticks}}}
alarms: {dead: {metric: queue.dead_lettered, threshold: 0, notify: [pager]}}
tests:
  - &test
    publish: [{topic: orders, data: 1}]
    expect: {tax: [{data: 1}], '222222222222:inbox': [{data: 1}]}
  - *test";
    let passed = run_file(file).exits(0);
    let notes = [
        "stand-ins",
        "topic orders",
        "only `plan` can check alarm dead",
    ];
    assert_contains_all(&passed.stderr, &notes);

    let misspelt = run_file(&file.replace("{tax: [", "{taxx: [")).exits(2);
    assert_contains(&misspelt.stderr, "\"taxx\" is not among");
}

#[test]
fn time_passes_between_events() {
    let file = "project: shop
subscriptions:
  orders/unpaid:
    run: from_events
    plugin:
      name: window
      version: 1.0.0
      config: {mode: absent, seconds: 900, after: created, expect: paid}
    to: {queue: unpaid}
tests:
  - name: paid an hour late
    publish:
      - &created {topic: orders, type: created, partitionkey: a, data: 1}
      - {wait_seconds: 3600}
      - &paid {topic: orders, type: paid, partitionkey: a}
    expect: {unpaid: [{data: 1}]}
  - name: paid in time
    publish: [*created, {wait_seconds: 300}, *paid, {wait_seconds: 3600}]
  - name: waits add up, and later timers still fire
    publish: [*created, {wait_seconds: 500}, {wait_seconds: 500}, *paid, *created]
    expect: {unpaid: [{data: 1}, {data: 1}]}
  - name: a message counts although it would have expired
    publish: [*created, {wait_seconds: 2592000}, *paid]
    expect: {unpaid: [{data: 1}]}";
    assert_contains(&run_file(file).ok(), "4 passed");

    let refused = run_file(&file.replace("3600", "1h")).exits(2);
    assert_contains(&refused.stderr, "millrace.yaml:14:24: `wait_seconds`");
}

#[test]
fn project_tests_also_check_the_resources_that_they_do_not_run() {
    for (line, code, cause) in [
        ("rollout: {steps: [500]}", 2, "rising shares"),
        ("rollout: {steps: [5], mode: shadow}", 2, "omit the share"),
        ("rollout: {guard: {second: 5}}", 2, "\"second\""),
        ("queues: {q: {push: {urll: 5}}}", 1, "urll"),
        (
            "schedules: {s: {cron: x, event: {type: t}, to: {queue: q}}}",
            1,
            "cron",
        ),
        ("alarms: {dead-letters: {notify: [a]}}", 2, "whole rule"),
        (
            "subscriptions: {t/s: {plugin: {name: window}}}",
            2,
            "`version: 1.",
        ),
    ] {
        let refused = run_file(&format!("project: p\n{line}")).exits(code);
        assert_contains_all(&refused.stderr, &["millrace.yaml:2:", cause]);
    }
}

#[test]
fn an_absent_attribute_does_not_pass_for_a_removed_field() {
    let file = "project: p
queues: {q: {}}
tests:
  - {publish: [{queue: q, data: {card: x}}], expect: {q: [{card: null}]}}
  - {publish: [{queue: q, data: {card: x}}], expect: {q: [{subject: null}]}}";
    let failed = run_file(file).exits(1).stdout;
    assert_contains_all(&failed, &["state the expected `data`", "ok      test 2"]);
}

//! `millrace test`.

use millrace_tests::{Finished, assert_contains_all, cli};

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

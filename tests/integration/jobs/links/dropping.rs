//! Inbound links into a full `drop_oldest` queue.

use millrace_tests::{assert_contains, awaited};
use serde_json::{Value, json};

use super::{Site, TIMEOUT};
use crate::scene::get;

const FORMAT_MAX: &str = "MILLRACE_FORMAT_VERSION_MAX";

/// A broker at `format` whose link `l` pulls from `source` into a queue of the latest three.
fn latest_three(source: &Site, format: &str) -> Site {
    let site = Site::start_with(|broker| broker.set(FORMAT_MAX, format));
    site.put(
        "queues/q",
        &json!({"max_entries": 3, "overflow": "drop_oldest"}),
    );
    site.put("links/l", &link(source, &json!({})));
    site
}

fn link(source: &Site, more: &Value) -> Value {
    let remote = json!({"urls": [source.line.url()], "queue": "q"});
    let mut config = json!({"direction": "inbound", "local": {"queue": "q"}, "remote": remote});
    let more = more.as_object().unwrap().clone();
    config.as_object_mut().unwrap().extend(more);
    config
}

fn upgrade(site: &mut Site) {
    site.kill();
    site.broker.set(FORMAT_MAX, "5");
    site.restart();
}

/// Sends ten more messages to the source, and waits until the queue has the last three of `total`.
#[track_caller]
fn feed(site: &Site, source: &Site, total: u64) {
    source.post("queues/q", total - 10..total);
    let sequences = || {
        let kept = get(&site.client, "queues/q/messages")["items"].take();
        let kept = kept.as_array().unwrap().iter();
        Vec::from_iter(kept.map(|it| it["sequence"].as_u64().unwrap()))
    };
    awaited("the latest three", TIMEOUT, sequences, |it| {
        *it == [total - 2, total - 1, total]
    });
}

#[test]
fn a_link_from_format_2_keeps_dropping() {
    let source = Site::start();
    let mut site = latest_three(&source, "2");
    feed(&site, &source, 10);
    upgrade(&mut site);
    assert_eq!(get(&site.client, "links/l")["drop_oldest"], true);
    feed(&site, &source, 20);

    // A setup script that does not know the setting runs again.
    site.put("links/l", &link(&source, &json!({"max_per_second": 1_000})));
    feed(&site, &source, 30);

    site.run("link update l --unset drop_oldest");
    source.post("queues/q", [30]);
    site.until("/error/code", "queue_full");
}

#[test]
fn a_link_from_format_3_waits_until_it_may_drop() {
    let source = Site::start();
    let mut site = latest_three(&source, "3");
    let dropping = link(&source, &json!({"drop_oldest": true}));
    site.client
        .put("/v1/links/l", &dropping)
        .refused(409, "upgrade_first");
    upgrade(&mut site);
    source.post("queues/q", 0..10);
    assert_eq!(site.until("/error/code", "queue_full")["transferred"], 3);

    let advice = || {
        let findings = get(&site.client, "diagnosis")["findings"].take();
        let mut findings = findings.as_array().unwrap().iter();
        let found = findings.find(|it| it["code"] == "link_fails");
        found.map(|it| it["fix"].as_str().unwrap().to_owned())
    };
    let advice = awaited("the finding", TIMEOUT, advice, Option::is_some).unwrap();
    let command = advice.split('`').nth(1).unwrap();
    site.run(command.strip_prefix("millrace ").unwrap());
    feed(&site, &source, 20);
    site.until("/transferred", 20);
}

#[test]
fn only_a_link_into_a_queue_can_drop() {
    let site = Site::start();
    let config = link(
        &site,
        &json!({"local": {"topic": "t"}, "drop_oldest": true}),
    );
    let refusal = site.client.put("/v1/links/l", &config);
    assert_contains(&refusal.text(), "/drop_oldest");
    site.client
        .get("/v1/links/l")
        .refused(404, "link_not_found");
}

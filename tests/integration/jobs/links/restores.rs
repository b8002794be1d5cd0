//! Outbound links whose source or target is restored from a backup.

use millrace_tests::{Broker, Cli, assert_contains};
use serde_json::json;
use tempfile::TempDir;

use super::{FLAGS, Site, run};

fn restored(site: &Site, folder: &TempDir) -> Broker {
    let [backup, data] = ["backup", "data"].map(|it| folder.path().join(it));
    site.run(&format!("backup --to {}", backup.display()));
    run(&format!(
        "restore {} --data {}",
        backup.display(),
        data.display()
    ));
    let mut broker = Broker::idle(&FLAGS);
    broker.keep_data_in(data);
    broker
}

fn replace(site: &mut Site, broker: Broker) {
    site.kill();
    site.broker = broker;
    site.restart();
}

fn linked() -> (TempDir, Site, Site) {
    let (a, b) = (Site::start(), Site::start());
    a.link(&b, "--from-topic t");
    a.post("topics/t", 0..10);
    a.until("/lag", 0);
    (TempDir::new().unwrap(), a, b)
}

#[test]
fn a_restored_target_lacks_counted_events_that_a_replay_brings_back() {
    let (folder, a, mut b) = linked();
    let old = restored(&b, &folder);
    a.post("topics/t", 10..25);
    a.until("/lag", 0);
    replace(&mut b, old);
    a.post("topics/t", 25..30);
    assert_eq!(
        a.until("/lost", 15)["incidents"][0]["code"],
        "target_restored"
    );
    b.expect("q", (0..10).chain(25..30));
    let replay = "subscription replay t link.l --from 11 --to 25";
    let advises = || a.until("/lag", 0).to_string().contains(replay);
    assert!(advises());
    a.run(replay);
    b.expect("q", 10..25);
    assert!(!advises());
    a.until_at("live?watch=link:l", "/objects/link:l/lost", 15);
}

#[test]
fn new_events_of_a_restored_or_copied_source_are_not_taken_for_duplicates() {
    for is_copy in [false, true] {
        let (folder, mut a, b) = linked();
        let mut old = restored(&a, &folder);
        if is_copy {
            let copy = folder.path().join("copy");
            a.kill();
            Cli::program("cp")
                .arg("-a")
                .args([a.broker.data(), &copy])
                .ok();
            old.keep_data_in(copy);
            a.restart();
        }
        a.post("topics/t", 10..25);
        a.until("/lag", 0);
        replace(&mut a, old);
        a.post("topics/t", 25..60);
        b.expect("q", 0..60);
        assert_eq!(a.until("/incidents/0/code", "source_restored")["lost"], 0);
    }
}

#[test]
fn the_earlier_events_of_a_restored_cluster_do_not_echo() {
    let (folder, mut a, b) = linked();
    b.link(&a, "--from-topic t");
    b.until("/state", "running");
    b.run("link pause l");
    a.post("topics/t", [10]);
    a.until("/lag", 0);
    let copy = restored(&a, &folder);
    replace(&mut a, copy);
    b.post("topics/t", [11]);
    b.run("link resume l");
    a.expect("q", 0..12);
}

#[test]
fn offline_backups_of_both_ends_keep_the_waiting_events() {
    let (folder, mut a, mut b) = linked();
    b.kill();
    a.post("topics/t", 10..25);
    a.until("/lag", 15);
    a.kill();
    for (name, site) in [("b", &mut b), ("a", &mut a)] {
        let data = format!("{}/{name}", folder.path().display());
        let old = site.broker.data().display();
        run(&format!("backup --data {old} --to {data}.backup"));
        run(&format!("restore {data}.backup --data {data}"));
        site.broker = Broker::idle(&FLAGS);
        site.broker.keep_data_in(data.into());
        site.restart();
    }
    a.post("topics/t", 25..30);
    b.expect("q", 0..30);
    assert_eq!(a.until("/lag", 0)["lost"], 0);
}

#[test]
fn a_loss_is_counted_when_both_ends_are_restored() {
    let (folder, mut a, mut b) = linked();
    let (old_b, other) = (restored(&b, &folder), TempDir::new().unwrap());
    a.post("topics/t", 10..20);
    a.until("/lag", 0);
    let old_a = restored(&a, &other);
    a.kill();
    replace(&mut b, old_b);
    a.broker = old_a;
    a.restart();
    a.until("/lost", 10);
}

#[test]
fn a_restored_target_gets_back_what_it_published_after_its_backup() {
    let (folder, a, mut b) = linked();
    b.link(&a, "--from-topic t");
    b.post("topics/t", [10]);
    a.expect("q", 0..11);
    let old = restored(&b, &folder);
    b.post("topics/t", [11]);
    a.expect("q", [11]);
    a.until("/lag", 0);
    replace(&mut b, old);
    assert_contains(&a.until("/lost", 1).to_string(), "--from 12 --to 12");
    a.run("subscription replay t link.l --from 11 --to 12");
    b.expect("q", 0..12);
}

#[test]
fn the_range_of_a_loss_covers_redriven_events_and_warns_of_repeats() {
    let (folder, a, mut b) = linked();
    b.put("topics/t", &json!({"schema": {"not": {"const": 10}}}));
    a.put("queues/dead", &json!({}));
    a.run("link update l --dead-letter dead");
    a.post("topics/t", 10..12);
    a.until("/lag", 0);
    b.put("topics/t", &json!({}));
    let old = restored(&b, &folder);
    a.run("queue redrive dead");
    a.post("topics/t", [12]);
    a.until("/transferred", 13);
    replace(&mut b, old);
    let counters = a.until("/lost", 2).to_string();
    assert_contains(&counters, "--from 11 --to 13`. The range also");
}

#[test]
fn a_target_that_returns_lacks_only_what_it_has_missed() {
    let ((_folder, a, b), c) = (linked(), Site::start());
    for (number, site) in [(10, &c), (11, &b)] {
        a.run(&format!("link update l --url {}", site.line.url()));
        a.post("topics/t", [number]);
        a.until("/transferred", number + 1);
    }
    let counters = a.until("/lost", 11).to_string();
    assert!(counters.contains("--from 11 --to 11`\""), "{counters}");
}

#[test]
fn the_advice_names_the_account_and_the_events_that_are_gone() {
    let (a, mut b, folder) = (Site::start(), Site::start(), TempDir::new().unwrap());
    let [topic, link] = ["topics/123456789012:t", "links/123456789012:l"];
    a.put("accounts/123456789012", &json!({}));
    a.put(topic, &json!({"retention_bytes": 1 << 20}));
    a.link(&b, "--from-topic t --account 123456789012");
    let old = restored(&b, &folder);
    for count in 1..=20 {
        let path = format!("/v1/{topic}/messages");
        a.client
            .post(&path, &json!("x".repeat(100_000)))
            .expect(200);
        a.until_at(link, "/counters/transferred", count);
    }
    replace(&mut b, old);
    a.post(topic, [0]);
    let shown = a.until_at(link, "/counters/lost", 20).to_string();
    assert!(shown.contains("no longer retains those before"), "{shown}");
    assert!(shown.contains("--to 20 --account 123456789012`"), "{shown}");
}

#[test]
fn a_hold_suspends_links() {
    let (folder, mut a, b) = linked();
    let mut held = restored(&a, &folder);
    held.set("MILLRACE_HOLD", "true");
    replace(&mut a, held);
    a.post("topics/t", [10]);
    a.until("/incidents/0/code", "on_hold");
    b.expect("q", 0..10);
    a.run("cluster end-hold");
    b.expect("q", [10]);
}

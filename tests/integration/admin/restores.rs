//! Restored brokers, their hold, and salvaging a damaged data directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, Endpoint, Finished, assert_contains, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::docs::pages::free_ports;
use crate::scene::{
    drain, get, numbered, post_all, queue, queue_with, ready, receive, send, settle, subscribe,
    topic,
};

const TIMEOUT: Duration = Duration::from_secs(60);

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn attempt(&self, args: &[&str]) -> Finished {
        Cli::new(args).dir(&self.0).run()
    }

    /// Returns both outputs of a command that must succeed.
    #[track_caller]
    fn run(&self, args: &[&str]) -> String {
        self.attempt(args).exits(0).text()
    }

    fn back_up(&self, broker: &Broker) {
        self.run(&["backup", "--to", "backup", "--server", broker.url()]);
    }

    fn restore(&self) -> String {
        self.run(&["restore", "backup", "--data", "restored"])
    }

    fn start(&self, flags: &[&str]) -> Broker {
        let usual = ["--listen", "127.0.0.1:0", "--push-allow", "127.0.0.0/8"];
        let mut broker = Broker::idle(&[&usual, flags].concat());
        broker.keep_data_in(self.0.path().join("restored"));
        broker.restart();
        broker
    }
}

fn prepare(client: &Client) -> Value {
    let body = json!({"messages": [{"to": {"queue": "work"}, "event": numbered(1)}]});
    let response = client.post("/v1/queues/open/transactions", &body);
    response.with(201).json()["id"].take()
}

#[test]
fn ids_and_receipts_from_before_a_restore_act_on_no_other_message() {
    let (folder, broker) = (Folder::new(), Broker::start());
    let client = broker.client();
    queue(&client, "work");
    queue_with(&client, "open", &json!({"transactions": {}}));
    send(&client, "work", &json!("kept"));
    let (kept, kept_id) = (receive(&client, "work", 1), prepare(&client));
    folder.back_up(&broker);
    send(&client, "work", &json!("lost"));
    let (lost, lost_id) = (receive(&client, "work", 1), prepare(&client));
    folder.restore();

    let restored = folder.start(&[]);
    let client = restored.client();
    send(&client, "work", &json!("new"));
    let new = receive(&client, "work", 10);
    assert_eq!(new.last().unwrap()["sequence"], lost[0]["sequence"]);
    assert_ne!(prepare(&client), lost_id);
    let late = json!({"late": true});
    let acked = |it: &[Value]| settle(&client, "work", "ack", it, late.clone()).json();
    assert_eq!(acked(&lost)["acked"], 0);
    assert_eq!(acked(&new)["acked"], new.len());
    assert!(acked(&kept)["acked"] == 1 || new.len() == 2);
    let commit = |id: &Value| {
        let path = format!("/v1/queues/open/transactions/{id}/commit");
        client.post(&path, &json!({}))
    };
    commit(&lost_id).refused(404, "transaction_not_found");
    commit(&kept_id).expect(200);
}

#[test]
fn a_restored_broker_keeps_its_balancing_and_so_its_limits() {
    let (folder, broker) = (Folder::new(), Broker::start());
    folder.back_up(&broker);
    folder.restore();
    let restored = folder.start(&[]);
    let client = restored.client();
    assert_eq!(
        get(&client, "cluster/plan")["balancing"],
        get(&broker.client(), "cluster/plan")["balancing"]
    );
    topic(&client, "t");
    queue_with(&client, "small", &json!({"max_entries": 1}));
    subscribe(&client, "t", "s", &json!({"to": {"queue": "small"}}));
    post_all(&client, "topics/t", None, [numbered(1)]);
    let response = client.post("/v1/topics/t/messages", &json!(2));
    response.refused(429, "queue_full");
}

#[test]
fn a_hold_suspends_expiry_pushes_and_schedules_until_it_is_ended() {
    let (folder, endpoint) = (Folder::new(), Endpoint::answering(200));
    folder.back_up(&Broker::start());
    folder.restore();
    let mut broker = folder.start(&["--hold"]);
    let client = broker.client();
    queue_with(&client, "brief", &json!({"ttl_seconds": 1}));
    queue_with(&client, "hook", &json!({"push": {"url": endpoint.url()}}));
    queue(&client, "ticks");
    let schedule = json!({"every_seconds": 1, "to": {"queue": "ticks"}, "event": {"type": "t"}});
    client.create("/v1/schedules/each", &schedule);
    send(&client, "brief", &json!(1));
    send(&client, "hook", &json!(1));
    std::thread::sleep(Duration::from_millis(1_500));

    let second = Folder::new();
    second.back_up(&broker);
    broker.kill();
    let report = second.restore();
    assert_contains(&report, "1 messages in queues: brief (1)");
    let mut broker = second.start(&[]);
    let client = broker.client();
    std::thread::sleep(Duration::from_millis(1_500));
    let state = || {
        let is_ready = |queue| ready(&client, queue) != 0;
        (
            is_ready("brief"),
            is_ready("ticks"),
            endpoint.posted().len(),
        )
    };
    assert_eq!(state(), (true, false, 0));
    assert_eq!(get(&client, "cluster")["on_hold"], true);

    second.run(&["cluster", "end-hold", "--server", broker.url()]);
    eventually("all resumes", TIMEOUT, || state() == (false, true, 1));
    broker.kill_and_restart();
    assert_eq!(get(&broker.client(), "cluster")["on_hold"], false);
}

#[test]
fn an_interrupted_restore_cannot_be_served_but_can_be_repeated() {
    let folder = Folder::new();
    folder.back_up(&Broker::start());
    folder.restore();
    let data = folder.0.path().join("restored");
    fs::remove_file(data.join("identity")).unwrap();
    folder.attempt(&["check", "restored"]).failed();
    fs::write(data.join("restoring"), "").unwrap();
    let output = folder.attempt(&["serve", "--data", "restored", "--listen", "127.0.0.1:0"]);
    let error = output.stderr;
    assert!(error.contains("millrace restore"), "{error}");
    folder.restore();
    folder.run(&["check", "restored"]);
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
    let all = paths.flat_map(|it| if it.is_dir() { files(&it) } else { vec![it] });
    all.collect()
}

/// Changes one bit of `mark` in the log.
fn flip(data: &Path, mark: &str) {
    let is_flipped = files(&data.join("log")).iter().any(|file| {
        let mut bytes = fs::read(file).unwrap();
        let pattern = regex::bytes::Regex::new(mark).unwrap();
        let at = pattern.find(&bytes).map(|it| it.start());
        at.inspect(|at| {
            bytes[*at] ^= 1;
            fs::write(file, &bytes).unwrap();
        })
        .is_some()
    });
    assert!(is_flipped);
}

#[test]
fn a_salvage_saves_what_a_damaged_directory_still_has() {
    type Damage = fn(&Path);
    let damages: [(Damage, &[&str], &str); 3] = [
        (
            |it| flip(it, "MARK-second"),
            &["MARK-first", "MARK-third"],
            "1 damaged",
        ),
        (
            |it| fs::remove_file(it.join("log/watermark")).unwrap(),
            &["MARK-first", "MARK-second", "MARK-third"],
            "may be incomplete",
        ),
        (
            |it| {
                let tables = files(&it.join("tables"));
                tables.iter().for_each(|it| fs::write(it, "junk").unwrap());
            },
            &["MARK-first", "MARK-second", "MARK-third"],
            "damage in",
        ),
    ];
    for (damage, saved, finding) in damages {
        let (folder, mut broker) = (Folder::new(), Broker::start_with(Broker::stop_shuffling));
        queue(&broker.client(), "q");
        for mark in ["MARK-first", "MARK-second", "MARK-third"] {
            send(&broker.client(), "q", &json!(mark));
        }
        assert!(broker.stop().success());
        damage(broker.data());
        let data = broker.data().to_str().unwrap();
        let strict = folder.attempt(&["backup", "--data", data, "--to", "strict"]);
        let error = strict.stderr;
        assert!(error.contains("--salvage"), "{finding}: {error}");
        let report = folder.run(&["backup", "--data", data, "--to", "backup", "--salvage"]);
        assert!(report.contains(finding), "{report}");
        folder.restore();
        folder.run(&["check", "restored"]);
        assert_eq!(drain(&folder.start(&[]).client(), "q"), saved, "{report}");
    }
}

#[test]
fn a_restored_copy_names_itself_in_notifications_or_sends_none() {
    let folder = Folder::new();
    let pager = Endpoint::answering(200);
    let chat = Endpoint::answering(200);
    let original = Broker::start_with_env(&[("MILLRACE_PUSH_ALLOW", "127.0.0.1/32")]);
    let client = original.client();
    client.create(
        "/v1/notifiers/pager",
        &json!({"webhook": {"url": pager.url()}}),
    );
    original.cli("notifier test pager").ok();
    let original_id = get(&client, "me")["cluster"].take();
    let expected = json!({"id": original_id, "name": null, "on_hold": false});
    assert_eq!(pager.posted()[0].json()["data"]["cluster"], expected);
    folder.back_up(&original);
    folder.restore();

    let mut muted = folder.start(&["--hold", "--no-notifications"]);
    let attempt = muted
        .client()
        .invoke("/v1/notifiers/pager/test", &json!({}));
    assert_eq!(attempt["reason"], "the node runs with --no-notifications");
    assert_eq!(pager.posted().len(), 1);
    muted.kill();

    let copy = folder.start(&["--hold", "--cluster-name", "prod"]);
    let client = copy.client();
    let copy_id = get(&client, "me")["cluster"].take();
    assert_ne!(copy_id, original_id);
    copy.cli("notifier test pager").ok();
    let expected = json!({"id": copy_id, "name": "prod", "on_hold": true});
    assert_eq!(pager.posted()[1].json()["data"]["cluster"], expected);

    client.create("/v1/notifiers/chat", &json!({"slack": {"url": chat.url()}}));
    copy.cli("notifier test chat").ok();
    assert_contains(&chat.posted()[0].body, "[prod, on hold] *chat*");
    assert_contains(&chat.posted()[0].body, copy_id.as_str().unwrap());
}

#[test]
fn a_restored_node_takes_its_peer_address_without_an_error() {
    let folder = Folder::new();
    folder.back_up(&Broker::start());
    folder.restore();

    let address = format!("127.0.0.1:{}0", free_ports());
    let broker = folder.start(&[
        "--peer-listen",
        &address,
        "--cluster",
        &format!("1={address}"),
    ]);
    eventually("the address", TIMEOUT, || {
        get(&broker.client(), "cluster")["nodes"][0]["address"] == *address
    });
    assert!(!broker.log().contains("ERROR"), "{}", broker.log());
}

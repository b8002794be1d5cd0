//! Backups under load, and clusters that are restored from them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, Cluster, Setting, cli, eventually};
use serde_json::{Value, json};

use crate::scene::{drain, publish, queue, send, subscribe, topic};

/// How many backups are taken under load: each at another moment.
const BACKUPS: usize = 3;

#[track_caller]
fn done(words: &[&str]) -> String {
    Cli::new(words).ok()
}

/// The command is refused with this code.
#[track_caller]
fn refused(words: &[&str], code: &str) {
    let said = Cli::new(words).run().exits(1).stderr;
    assert!(said.contains(&format!("({code})")), "{words:?}: {said}");
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path of a test")
}

fn back_up(url: &str, to: &Path) {
    done(&["backup", "--server", url, "--to", text(to)]);
    done(&["backup", "verify", text(to)]);
}

/// Two queues in different groups, to which one topic leads.
fn set_up(client: &Client) {
    topic(client, "t");
    let groups = ["far", "near"].map(|name| {
        queue(client, name);
        subscribe(client, "t", name, &json!({"to": {"queue": name}}));
        client.read(&format!("/v1/queues/{name}"))["group"].clone()
    });
    assert_ne!(groups[0], groups[1], "deliveries are carried");
}

/// What publishers have sent, and what was acknowledged.
#[derive(Default)]
struct Published {
    next: AtomicU64,
    acknowledged: Mutex<BTreeSet<u64>>,
    is_over: AtomicBool,
}

impl Published {
    fn publish(&self, client: &Client) {
        while !self.is_over.load(Ordering::Relaxed) {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            publish(client, "t", &json!(number));
            self.acknowledged.lock().unwrap().insert(number);
        }
    }

    /// The same while leaders change: some events are refused, and of some nobody knows.
    fn try_to_publish(&self, client: &Client) {
        while !self.is_over.load(Ordering::Relaxed) {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let (path, json) = (
                "/v1/topics/t/messages",
                [("content-type", "application/json")],
            );
            let answer = client.call("POST", path, &json, Some(number.to_string().as_bytes()));
            match answer.is_ok_and(|answer| answer.status == 200) {
                true => drop(self.acknowledged.lock().unwrap().insert(number)),
                false => thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Waits for the first acknowledgement.
    fn acknowledged_so_far(&self) -> BTreeSet<u64> {
        let acknowledged = || self.acknowledged.lock().unwrap().clone();
        eventually("a publish", Duration::from_secs(60), || {
            !acknowledged().is_empty()
        });
        acknowledged()
    }

    /// Lets publishers end when this is dropped, whatever fails before.
    fn until(&self) -> Until<'_> {
        self.is_over.store(false, Ordering::Relaxed);
        Until(self)
    }
}

struct Until<'p>(&'p Published);

impl Drop for Until<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

/// Waits until no delivery is on its way between groups.
fn await_deliveries(client: &Client) {
    eventually("empty outboxes", Duration::from_secs(60), || {
        let metrics = client.metrics();
        let mut outboxes = metrics
            .lines()
            .filter(|it| it.starts_with("millrace_outbox_deliveries{"));
        outboxes.all(|line| line.ends_with(" 0"))
    });
}

/// Everything in a queue.
fn all(client: &Client, queue: &str) -> Vec<u64> {
    let batches = std::iter::repeat_with(|| drain(client, queue));
    let numbers = batches.take_while(|batch| !batch.is_empty()).flatten();
    numbers.filter_map(|number| number.as_u64()).collect()
}

/// Takes a backup while others publish; what must be in it, and what may be.
fn back_up_under_load(published: &Published, url: &str, to: &Path) -> (BTreeSet<u64>, u64) {
    thread::sleep(Duration::from_millis(fastrand::u64(50..300)));
    let before = published.acknowledged_so_far();
    back_up(url, to);
    (before, published.next.load(Ordering::Relaxed))
}

/// Restores a backup, and sees that each event is there once, in both queues or in none.
fn check(backup: &Path, folder: &Path, (before, after): (BTreeSet<u64>, u64)) {
    let data = folder.join("restored");
    done(&["restore", text(backup), "--data", text(&data)]);
    let restored = Broker::start_in(&data);
    let client = restored.client();
    await_deliveries(&client);
    let (near, far) = (all(&client, "near"), all(&client, "far"));
    let set: BTreeSet<u64> = near.iter().copied().collect();
    assert_eq!(set.len(), near.len(), "none comes twice");
    assert_eq!(far.len(), near.len(), "nor here");
    assert_eq!(
        set,
        far.iter().copied().collect(),
        "both queues got it, or none"
    );
    assert!(set.is_superset(&before), "{:?}", before.difference(&set));
    assert!(set.last().is_none_or(|last| *last < after));
    assert!(!set.is_empty());
    drop(restored);
    fs::remove_dir_all(data).expect("removed");
}

/// Takes backups through this node while others publish through all, and restores each.
fn survives_under_load(clients: &[Client], asked: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let published = Published::default();
    let taken: Vec<_> = thread::scope(|scope| {
        let _until = published.until();
        for client in clients.iter().cycle().take(3) {
            let published = &published;
            scope.spawn(move || published.publish(client));
        }
        let taken = (0..BACKUPS).map(|number| {
            let backup = folder.path().join(number.to_string());
            let bounds = back_up_under_load(&published, asked, &backup);
            (backup, bounds)
        });
        taken.collect()
    });
    for (backup, bounds) in taken {
        check(&backup, folder.path(), bounds);
    }
}

#[test]
fn a_backup_under_load_has_each_event_once() {
    let broker = Broker::start_with_flags(&["--groups", "2"]);
    set_up(&broker.client());
    survives_under_load(&[broker.client()], broker.url());
}

/// Three nodes with two data groups.
fn cluster() -> Cluster {
    let groups = |node| (node, vec![("MILLRACE_GROUPS".to_owned(), "2".to_owned())]);
    let setting = Setting {
        environment: (1..=3).map(groups).collect(),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);
    set_up(&cluster.client(1));
    cluster
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn any_node_of_a_cluster_gives_a_backup_of_all() {
    let cluster = cluster();
    let leader = cluster.wait("a leader", |cluster| cluster.leader(1));
    let follower = leader % 3 + 1;
    let clients = [1, 2, 3].map(|node| cluster.client(node));
    survives_under_load(&clients, &cluster.url(follower));
}

/// Takes a backup as soon as the cluster gives one.
fn back_up_soon(url: &str, folder: &Path) -> PathBuf {
    for number in 0..100 {
        let to = folder.join(number.to_string());
        if cli("backup --to").arg(&to).server(url).run().is_ok() {
            done(&["backup", "verify", text(&to)]);
            return to;
        }
        thread::sleep(Duration::from_millis(200));
    }
    panic!("no backup");
}

/// Both the node that sends the backup and another one may be the one that dies.
#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_backup_while_a_leader_dies_is_whole_or_refused() {
    let (mut cluster, published) = (cluster(), Published::default());
    for asks_who_dies in [true, false] {
        let folder = tempfile::tempdir().expect("a folder");
        let leader = cluster.wait("a leader", |cluster| cluster.leader(1));
        let others = cluster.urls_without(leader);
        let asked = match asks_who_dies {
            true => cluster.url(leader),
            false => others[0].clone(),
        };
        let (backup, bounds) = thread::scope(|scope| {
            let _until = published.until();
            for url in &others {
                let published = &published;
                scope.spawn(move || published.try_to_publish(&Client::new(url)));
            }
            let before = published.acknowledged_so_far();
            let mut to = folder.path().join("first");
            let mut taking = cli("backup --to").arg(&to).server(&asked).spawn();
            thread::sleep(Duration::from_millis(fastrand::u64(0..200)));
            cluster.node(leader).kill();
            if taking.wait().expect("it ends").success() {
                done(&["backup", "verify", text(&to)]);
            } else {
                refused(&["backup", "verify", text(&to)], "backup_incomplete");
                to = back_up_soon(&others[0], folder.path());
            }
            (to, (before, published.next.load(Ordering::Relaxed)))
        });
        check(&backup, folder.path(), bounds);
        cluster.node(leader).spawn();
        cluster.node(leader).get_ready();
    }
}

#[test]
fn a_restored_backup_has_the_same_digests() {
    let mut broker = Broker::start_with_flags(&["--groups", "2"]);
    let client = broker.client();
    set_up(&client);
    for number in 0..200 {
        publish(&client, "t", &json!(number));
    }
    let folder = tempfile::tempdir().expect("a folder");
    let (backup, data) = (folder.path().join("backup"), folder.path().join("data"));
    await_deliveries(&client);
    back_up(broker.url(), &backup);
    assert!(broker.stop().success());
    done(&["restore", text(&backup), "--data", text(&data)]);
    let digests = |data: &Path| -> Vec<Value> {
        let told = done(&["check", text(data), "--output", "json"]);
        let told: Value = serde_json::from_str(&told).expect("JSON");
        let groups = told["groups"].as_array().expect("a list").iter();
        groups.map(|group| group["digest"].clone()).collect()
    };
    let restored = digests(&data);
    assert_eq!(restored.len(), 3);
    assert_eq!(restored, digests(broker.data()));
}

#[test]
fn restore_needs_a_valid_node_id_and_prints_the_start_command() {
    let broker = Broker::start();
    let folder = tempfile::tempdir().expect("a folder");
    let (backup, data) = (folder.path().join("backup"), folder.path().join("data"));
    back_up(broker.url(), &backup);
    let (from, to) = (text(&backup), text(&data));
    let restore = |node: &str| Cli::new(&["restore", from, "--data", to, "--node", node]).run();
    for wrong in ["0", "2147483648"] {
        restore(wrong).failed();
        assert!(!data.exists(), "{wrong}");
    }
    let said = restore("2").stderr;
    let start = format!("`millrace serve --data {to} --node 2`");
    assert!(said.contains(&start), "{said}");
}

#[test]
fn a_backup_that_was_changed_is_refused_and_nothing_is_written_over() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    send(&client, "q", &json!("x".repeat(1_000)));
    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup");
    back_up(broker.url(), &backup);
    let (to, data) = (text(&backup), folder.path().join("data"));
    refused(
        &["backup", "--server", broker.url(), "--to", to],
        "not_empty",
    );
    let own = text(broker.data());
    refused(&["restore", to, "--data", own], "not_empty");
    let refuses = |code| {
        refused(&["backup", "verify", to], code);
        refused(&["restore", to, "--data", text(&data)], code);
        assert!(!data.exists(), "nothing is written before all is read");
    };
    let file = backup.join("group-1");
    let whole = fs::read(&file).expect("readable");
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    fs::write(&file, flipped).expect("written");
    refuses("backup_damaged");
    fs::write(&file, &whole[..whole.len() / 2]).expect("written");
    refuses("backup_incomplete");
    fs::remove_file(&file).expect("removed");
    refuses("backup_incomplete");
    fs::write(&file, &whole).expect("written");
    done(&["backup", "verify", to]);
    let manifest = backup.join("manifest.json");
    let list = fs::read_to_string(&manifest).expect("readable");
    fs::write(&manifest, list.replace("\"applied\": ", "\"applied\": 1")).expect("written");
    refuses("backup_damaged");
    fs::remove_file(&manifest).expect("removed");
    refuses("backup_incomplete");
}

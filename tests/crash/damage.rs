//! Truncated, flipped and zeroed bytes in every kind of file that a node stores, on one node of
//! three, and truncated logs on all of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, Cluster, cli, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::corruption::{Corruption, PLACES, WOUNDS, wound};
use crate::lost_disk::replace;
use crate::trial::CrashRun;
use crate::{DATA_GROUP, alone, long, seed};

/// The body of a bulk event. Enough are queued that a node that was down needs a snapshot.
static BULK: [u8; 900 * 1024] = [b'x'; 900 * 1024];
/// The maximum number of bulk events: twice the log's capacity before a snapshot.
const BULK_EVENTS_MAX: usize = 300;
/// The number of bulk events between two checks for a snapshot.
const BULK_EVENTS_AT_ONCE: usize = 5;
/// A damaged node must report the damage or serve within this time.
const KNOWN_WITHIN: Duration = Duration::from_secs(30);
/// The number of deliveries that must pass before a damaged node counts as serving.
const DELIVERED: u64 = 100;

/// The outcome of starting a damaged node.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    /// It refused to start, logged the reason, and wrote nothing.
    Refused(String),
    /// It started, detected the damage, and exited with the reason.
    Ended(String),
    /// It served only correct data, and has not read the damage yet, but `millrace check` finds
    /// it. The node stays stopped, since a restart could read the damage.
    Unnoticed,
    /// It serves correctly, and passes `millrace check`.
    Whole,
}

#[test]
fn a_damaged_node_serves_no_wrong_byte_and_reports_the_damage() {
    let _alone = alone();
    let seed = seed();
    let mut random = fastrand::Rng::with_seed(seed);
    let mut trial = CrashRun::begin("damaged files of one node", Cluster::start(3), seed);
    let leader = trial.leader();
    let mut patient = trial.others(&[leader])[0];
    install_snapshot(&mut trial, patient);
    for place in PLACES {
        let turn = random.usize(..WOUNDS.len());
        for corruption in WOUNDS
            .iter()
            .cycle()
            .skip(turn)
            .take(long(1).min(3) as usize)
        {
            patient = damage(&mut trial, patient, place, *corruption);
        }
    }
    trial.end();
}

/// Damages one file of a node, starts it, and repairs it: by restoring its files if it wrote
/// nothing, or else by replacing the node. Returns the node to damage next.
fn damage(trial: &mut CrashRun, patient: u64, place: &str, how: Corruption) -> u64 {
    assert!(trial.cluster.node(patient).stop().success());
    let data = trial.cluster.node(patient).data().to_owned();
    let copy = TempDir::new().expect("a temporary folder");
    mirror(&data, copy.path());
    let Some(path) = wound(&data, place, how) else {
        println!("{place}: there is none");
        trial.cluster.node(patient).restart();
        return patient;
    };

    let (passes, check) = checked(&data);
    let fate = fate(trial, patient);
    // A pass is possible, because the watermark has two copies.
    assert!(
        !passes || fate == Fate::Whole,
        "check finds nothing: {fate:?}"
    );
    let file = path
        .strip_prefix(&data)
        .expect("within")
        .display()
        .to_string();
    println!("{how:?} {place} ({file}): check says: {check}; fate: {fate:?}");

    match fate {
        Fate::Whole => patient,
        Fate::Refused(_) => {
            trial.serves_through(&trial.others(&[patient]));
            trial.run.fail_overs.pop();
            mirror(copy.path(), &data);
            trial.cluster.node(patient).restart();
            patient
        }
        Fate::Ended(_) | Fate::Unnoticed => reseed(trial, patient),
    }
}

/// Starts a damaged node and makes it the leader. It must refuse to start, exit, or serve only
/// correct data.
fn fate(trial: &mut CrashRun, patient: u64) -> Fate {
    let broker = trial.cluster.node(patient);
    if let Err(end) = broker.try_restart() {
        assert_eq!(end.code(), Some(1), "{}", broker.log());
        // A node that has run may have voted, and restoring its old files would undo the vote.
        return if broker.log().contains("cannot start on the data") {
            Fate::Refused(reason(&broker.log()))
        } else {
            ended(broker, end)
        };
    }

    let url = trial.cluster.url(patient);
    lead(trial, patient);
    let before = trial.load.deliveries();
    let client = Client::patient(&url, KNOWN_WITHIN);
    let is_read = reads_bulk(&client);
    trial.cluster.wait("the load to go on", |_| {
        (trial.load.deliveries() >= before + DELIVERED).then_some(())
    });

    let broker = trial.cluster.node(patient);
    // A read may fail while the node restores its rows, but then it must serve again.
    if !is_read {
        eventually("an exit or a repair", KNOWN_WITHIN, || {
            broker.has_ended() || reads_bulk(&client)
        });
    }
    if broker.has_ended() {
        let end = broker.wait_for_end(KNOWN_WITHIN);
        return ended(broker, end);
    }
    fate_at_stop(broker)
}

/// Stops a node that has served so far. The load continues, so the node may still read the damage
/// while it stops.
fn fate_at_stop(broker: &mut Broker) -> Fate {
    let end = broker.stop();
    if !end.success() {
        return ended(broker, end);
    }
    let (is_whole, _) = checked(broker.data());
    if !is_whole {
        return Fate::Unnoticed;
    }
    broker.restart();
    Fate::Whole
}

/// Checks that a node that failed at run time logged the damage and the command that repairs it.
fn ended(broker: &Broker, end: ExitStatus) -> Fate {
    let log = broker.log();
    assert_eq!(end.code(), Some(1), "{log}");
    assert!(!log.contains("panicked at"), "{log}");
    assert!(log.contains("millrace cluster replace"), "{log}");
    // The error itself must name the damage, not only the advice below it.
    let error = log.lines().rfind(|line| line.starts_with("millrace: "));
    let error = error.unwrap_or_else(|| panic!("the node ended without an error: {log}"));
    Fate::Ended(reason(error))
}

/// Makes the node lead, if it can.
fn lead(trial: &mut CrashRun, node: u64) {
    for _ in 0..20 {
        if trial.cluster.leader(DATA_GROUP) == Some(node) || trial.cluster.node(node).has_ended() {
            return;
        }
        let _ = trial
            .cluster
            .command(node, &["transfer", &node.to_string()]);
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Reads all bulk events through a node, and asserts that they are intact. Returns `false` if the
/// node refuses a read or exits.
fn reads_bulk(client: &Client) -> bool {
    let mut page = String::new();
    loop {
        let path = format!("/v1/queues/bulk/messages?limit=50{page}");
        let Ok(answer) = client.call("GET", &path, &[], None) else {
            return false;
        };
        if answer.status != 200 {
            return false;
        }
        let json = answer.json();
        let messages = json["items"].as_array().expect("messages");
        assert!(messages.iter().all(is_right), "a wrong byte is served");
        match json["next"].as_str() {
            Some(next) => page = format!("&after={next}"),
            None => return true,
        }
    }
}

fn is_right(message: &Value) -> bool {
    let data = message["event"]["data"].as_str();
    data.is_some_and(|data| data.as_bytes() == BULK)
}

/// Asserts that the log names the damage, and returns its last line.
fn reason(log: &str) -> String {
    assert!(!log.contains("panicked at"), "{log}");
    let words = [
        "damage",
        "corrupt",
        "crc",
        "checksum",
        "lost",
        "missing",
        "gone",
        "cannot be read",
    ];
    let lower = log.to_lowercase();
    assert!(
        words.iter().any(|word| lower.contains(word)),
        "it does not say what is wrong: {log}"
    );
    log.trim().lines().last().unwrap_or_default().to_owned()
}

/// Runs `millrace check`, and returns whether it passed, with its message.
fn checked(data: &Path) -> (bool, String) {
    let output = cli("check --output json").arg(data).run();
    if output.is_ok() {
        return (true, "it passes".to_owned());
    }
    let audit: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
    let groups = audit["groups"].as_array().cloned().unwrap_or_default();
    let mut violations = groups
        .iter()
        .flat_map(|group| group["violations"].as_array().cloned());
    let violation = violations.find_map(|list| list.first().map(Value::to_string));
    (false, reason(&violation.unwrap_or(output.stderr)))
}

/// Makes a node miss so many writes that it installs a snapshot.
fn install_snapshot(trial: &mut CrashRun, node: u64) {
    trial.cluster.node(node).kill();
    write_until_snapshot(trial);
    trial.cluster.node(node).restart();
    let broker = trial.cluster.node(node);
    eventually("the snapshot", KNOWN_WITHIN, || {
        broker
            .log()
            .contains("installed a snapshot from the leader")
    });
}

/// Writes until the leader's log no longer has the entries that a stopped node needs.
pub(crate) fn write_until_snapshot(trial: &CrashRun) {
    let client = Client::new(&trial.cluster.url(trial.leader()));
    client.put("/v1/queues/bulk", &json!({})).expect(201);
    let mut sent = 0;
    while !has_snapshot(&client) {
        assert!(sent < BULK_EVENTS_MAX, "no snapshot after {sent} events");
        for _ in 0..BULK_EVENTS_AT_ONCE {
            let headers = [("content-type", "text/plain")];
            let path = "/v1/queues/bulk/messages";
            client.send("POST", path, &headers, &BULK).expect(200);
        }
        sent += BULK_EVENTS_AT_ONCE;
    }
}

/// Whether this node has built a snapshot of the data group, which lets it drop the earlier log.
fn has_snapshot(client: &Client) -> bool {
    let metrics = client.get("/metrics").with(200).text();
    let none = format!("millrace_group_snapshots_built_total{{group=\"{DATA_GROUP}\"}} 0\n");
    !metrics.contains(&none)
}

/// Replaces a damaged node with a new, empty one, and returns its number.
fn reseed(trial: &mut CrashRun, patient: u64) -> u64 {
    let others = trial.others(&[patient]);
    let newcomer = trial.cluster.numbers().into_iter().max().expect("nodes") + 1;
    // It may have been the leader, and no member can be removed until there is a new one.
    trial.serves_through(&others);
    trial.run.fail_overs.pop();
    trial.leader();
    replace(&mut trial.cluster, patient, others[0], newcomer);
    trial.load.point_to(&trial.cluster.urls());
    newcomer
}

#[test]
fn three_damaged_nodes_refuse_and_none_starts_empty() {
    let _alone = alone();
    let seed = seed();
    let mut trial = CrashRun::begin("damaged logs of all nodes", Cluster::start(3), seed);
    trial.goes_on(500);
    let nodes = trial.cluster.numbers();
    for node in &nodes {
        assert!(trial.cluster.node(*node).stop().success());
    }

    let copies: Vec<TempDir> = nodes
        .iter()
        .map(|_| TempDir::new().expect("a temporary folder"))
        .collect();
    // Other kinds of corruption can fall within one entry, which a node repairs after its start.
    let how = Corruption::Torn;
    for node in &nodes {
        let data = trial.cluster.node(*node).data().to_owned();
        mirror(&data, copies[*node as usize - 1].path());
        wound(&data, "log", how).expect("there is a log");
        println!("{how:?} log: check says: {}", checked(&data).1);
    }

    // Start all at once: each must fail without waiting for another.
    nodes
        .iter()
        .for_each(|node| trial.cluster.node(*node).spawn());
    for node in &nodes {
        let broker = trial.cluster.node(*node);
        assert_eq!(
            broker.wait_for_end(KNOWN_WITHIN).code(),
            Some(1),
            "{}",
            broker.log()
        );
        println!("node {node} said: {}", reason(&broker.log()));
    }

    for node in &nodes {
        let data: PathBuf = trial.cluster.node(*node).data().to_owned();
        mirror(copies[*node as usize - 1].path(), &data);
        trial.cluster.node(*node).spawn();
    }
    trial.heals();
    trial.end();
}

/// Replaces `to` with a copy of `from`.
pub(crate) fn mirror(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    Cli::program("cp")
        .line("-a --sparse=always")
        .args([from, to])
        .ok();
}

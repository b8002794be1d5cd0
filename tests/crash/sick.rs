//! Each kind of node degradation, combined with a rolling restart under load that obeys `can-stop`.

use std::any::Any;
use std::time::Duration;

use millrace_tests::{
    Certificates, Client, Cluster, Hosts, LoopDisk, Setting, SlowDisk, SlowSyncs, cli, eventually,
    flip_bit, flip_bits_in_rows, flip_journal_bit, scene,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::damage::{mirror, write_until_snapshot};
use crate::trial::CrashRun;
use crate::wrong_clocks::{restart_with_clocks, set_clock};
use crate::{alone, deadlines, seed};

const PATIENT: u64 = 3;

/// The node that reaches all others in every case.
const WITNESS: u64 = 2;

const FAILOVER: Duration = Duration::from_secs(3);
const RETAINED_EVENTS: u64 = 20;

/// A guard that keeps the fault active until it is dropped.
type Lasting = Box<dyn Any>;

struct Sickness {
    name: &'static str,
    setting: fn() -> Setting,
    begin: fn(&mut CrashRun) -> Lasting,
    /// The code of the doctor's first finding, and a part of its text. `can-stop` has it too.
    finding: (&'static str, &'static str),
    /// The nodes that must not stop before the fault is repaired.
    needed: &'static [u64],
    cure: fn(&mut CrashRun),
}

macro_rules! sicknesses {
    ($($test:ident: $sickness:expr;)*) => {$(
        #[test]
        fn $test() {
            restart_all_with(&$sickness);
        }
    )*};
}

sicknesses! {
    a_full_disk: Sickness {
        name: "sick: full disk",
        setting: on_own_disk,
        begin: fill_disk,
        finding: ("disk_full", "node 3 is rejecting events"),
        needed: &[1, 2],
        cure: |trial| trial.cluster.disk(PATIENT).empty(),
    };
    a_slow_disk: Sickness {
        name: "sick: slow disk",
        setting: on_own_disk,
        begin: slow_down_disk,
        finding: ("disk_slow", "node 3 waits"),
        needed: &[1, 2],
        cure: |_| {},
    };
    damaged_events: Sickness {
        name: "sick: damaged events",
        setting: Setting::default,
        begin: damage_two_nodes,
        finding: ("data_damaged", "damaged data"),
        needed: &[],
        cure: |_| {},
    };
    damaged_rows: Sickness {
        name: "sick: damaged rows",
        setting: Setting::default,
        begin: damage_tables_of_two_nodes,
        finding: ("data_damaged", "damaged data"),
        needed: &[],
        cure: |_| {},
    };
    a_cut_link: Sickness {
        name: "sick: cut link",
        setting: on_own_hosts,
        begin: cut_link,
        finding: ("nodes_cut_off", "nodes 1 and 3 cannot reach each other"),
        needed: &[2],
        cure: |trial| trial.cluster.hosts().heal(),
    };
    a_clock_ahead: Sickness {
        name: "sick: clock ahead",
        setting: Setting::default,
        begin: |trial| start_with_clock(trial, 5 * 86_400),
        finding: ("clock_offset", "node 3 is 5 days ahead of"),
        needed: &[],
        cure: |trial| set_clock(trial.cluster.node(PATIENT), 0),
    };
    a_clock_behind: Sickness {
        name: "sick: clock behind",
        setting: Setting::default,
        begin: |trial| start_with_clock(trial, -8 * 3_600),
        finding: ("clock_offset", "node 3 is 8 h behind"),
        needed: &[],
        cure: |trial| set_clock(trial.cluster.node(PATIENT), 0),
    };
    a_corrected_clock: Sickness {
        name: "sick: corrected clock",
        setting: Setting::default,
        begin: correct_all_clocks,
        finding: ("group_time_offset", "8 h ahead of"),
        needed: &[],
        cure: |trial| _ = trial.cluster.command(WITNESS, &["sync-time"]).ok(),
    };
    a_small_mtu: Sickness {
        name: "sick: small MTU",
        setting: on_own_hosts,
        begin: drop_large_packets,
        finding: ("nodes_cut_off", "node 3 can exchange small packets"),
        needed: &[1, 2],
        cure: |trial| trial.cluster.hosts().heal(),
    };
    all_disks_slow: Sickness {
        name: "sick: all disks slow",
        setting: all_on_own_disks,
        begin: slow_down_all_disks,
        finding: ("disk_slow", "for its disk"),
        needed: &[],
        cure: |trial| (1..=3).for_each(|node| SlowSyncs::detach(trial.cluster.node(node))),
    };
    an_older_copy_of_the_data: Sickness {
        name: "sick: rolled back",
        setting: Setting::default,
        begin: roll_back,
        finding: ("node_rolled_back", "node 3 is fenced off"),
        needed: &[1, 2],
        cure: begin_replacement,
    };
    an_unfinished_replacement: Sickness {
        name: "sick: being replaced",
        setting: Setting::default,
        begin: replace_slowly,
        finding: ("member_behind", "node 3 is still getting its copy"),
        needed: &[1, 2],
        cure: |trial| limit_copies(trial, "0"),
    };
}

fn restart_all_with(sickness: &Sickness) {
    let _alone = alone();
    let cluster = Cluster::start_on(3, (sickness.setting)());
    let client = cluster.client(WITNESS);
    scene::topic(&client, "retained");
    for number in 0..RETAINED_EVENTS {
        scene::publish(&client, "retained", &json!(retained_text(number)));
    }
    let mut trial = CrashRun::begin(sickness.name, cluster, seed());
    trial.goes_on(200);

    let lasting = (sickness.begin)(&mut trial);
    await_diagnosis(&trial.cluster, sickness);
    trial.stalled();

    // The degraded node restarts last, since a restart would end some faults.
    for node in [1, 2] {
        if !sickness.needed.contains(&node) {
            restart_when_allowed(&mut trial, node);
        }
    }
    trial.goes_on(200);
    drop(lasting);
    (sickness.cure)(&mut trial);
    for node in sickness.needed.iter().chain(&[PATIENT]) {
        restart_when_allowed(&mut trial, *node);
    }

    trial.heals();
    let client = trial.cluster.client(WITNESS);
    trial.cluster.wait("three copies", |_| {
        (client.read("/v1/cluster/plan")["copies"] == 3).then_some(())
    });
    let page = client.read("/v1/topics/retained/events");
    let events = page["items"].as_array().unwrap().iter();
    let texts = Vec::from_iter(events.map(|item| item["event"]["data"].clone()));
    assert_eq!(
        texts,
        Vec::from_iter((0..RETAINED_EVENTS).map(retained_text))
    );
    trial.end();
}

fn retained_text(number: u64) -> String {
    format!("retained event {number:02}")
}

/// Waits until the doctor, `can-stop`, `/readyz` and the leaders all reflect the fault.
fn await_diagnosis(cluster: &Cluster, sickness: &Sickness) {
    let (code, cause) = sickness.finding;
    cluster.wait("the doctor to name the cause", |cluster| {
        let report = cli("doctor --output json")
            .server(&cluster.url(WITNESS))
            .run();
        let report: Value = serde_json::from_str(&report.stdout).ok()?;
        let findings = report["findings"].as_array()?.iter();
        let mut about_nodes = findings.filter(|it| it["text"].to_string().contains("node"));
        let first = about_nodes.next()?;
        (first["code"] == code && first["text"].as_str()?.contains(cause)).then_some(())
    });

    for node in sickness.needed {
        cluster.wait("a refusal that names the cause", |cluster| {
            let verdict = cluster.command(WITNESS, &["can-stop", &node.to_string()]);
            (!verdict.is_ok() && verdict.text().contains(cause)).then_some(())
        });
    }

    if !sickness.needed.is_empty() {
        let readiness = |node| Client::new(&cluster.url(node)).get("/readyz").status;
        cluster.wait("the patient to give up its groups and clients", |cluster| {
            let groups = cluster.view(WITNESS)?;
            let is_relieved = groups
                .iter()
                .all(|group| matches!(group.leader, Some(1 | 2)));
            (is_relieved && [WITNESS, PATIENT].map(readiness) == [200, 503]).then_some(())
        });
    }
}

/// Does not wait for the node to become ready: that is left to the next `can-stop`.
fn restart_when_allowed(trial: &mut CrashRun, node: u64) {
    let question = ["can-stop", &node.to_string(), "--wait", "120"];
    trial.cluster.command(WITNESS, &question).ok();

    let broker = trial.cluster.node(node);
    assert!(broker.stop().success(), "{}", broker.log());
    trial.serves_through(&trial.others(&[node]));
    trial.cluster.node(node).spawn();

    let stall = trial.stalled();
    deadlines::stalled_briefly(
        &trial.load,
        &format!("the stop of node {node}"),
        stall,
        FAILOVER,
    );
}

fn on_own_disk() -> Setting {
    Setting {
        disks: [(PATIENT, LoopDisk::make(1024))].into(),
        ..Setting::default()
    }
}

fn all_on_own_disks() -> Setting {
    Setting {
        disks: (1..=3).map(|node| (node, LoopDisk::make(1024))).collect(),
        ..Setting::default()
    }
}

fn on_own_hosts() -> Setting {
    Setting {
        hosts: Some(Hosts::make(3)),
        certificates: Some(Certificates::make()),
        ..Setting::default()
    }
}

fn fill_disk(trial: &mut CrashRun) -> Lasting {
    trial.cluster.disk(PATIENT).fill();
    // Leaders check for disk space every five seconds.
    std::thread::sleep(Duration::from_secs(7));
    Box::new(())
}

fn slow_down_disk(trial: &mut CrashRun) -> Lasting {
    let pid = trial.cluster.node(PATIENT).pid();
    Box::new(SlowDisk::make(trial.cluster.disk(PATIENT), pid, 2))
}

/// Nothing reads these events, so only the verification in the background can find the damage.
fn damage_two_nodes(trial: &mut CrashRun) -> Lasting {
    for node in [1, PATIENT] {
        let log = trial.cluster.node(node).data().join("log");
        flip_bit(&log, &retained_text(node)).expect("the event is in the log");
    }
    Box::new(())
}

/// Damages the journals, whose repair writes the rows to sorted files, and then those files.
fn damage_tables_of_two_nodes(trial: &mut CrashRun) -> Lasting {
    /// Several passes of the verification.
    const PATIENCE: Duration = Duration::from_secs(180);
    let nodes = [1, PATIENT];

    let journals = nodes.map(|node| flip_journal_bit(trial.cluster.node(node).data()));
    for node in nodes {
        let broker = trial.cluster.node(node);
        eventually("a new journal", PATIENCE, || {
            broker.log().contains("repaired the damaged data")
        });
    }
    assert!(journals.iter().all(|journal| !journal.exists()));

    for node in nodes {
        let _ = flip_bits_in_rows(trial.cluster.node(node).data());
    }
    for node in nodes {
        let broker = trial.cluster.node(node);
        eventually("the restoration", PATIENCE, || {
            broker.log().contains("restored the rows from another")
        });
    }
    Box::new(())
}

fn cut_link(trial: &mut CrashRun) -> Lasting {
    trial.cluster.hosts().part(1, PATIENT);
    trial
        .cluster
        .wait("the node that all reach to lead", |cluster| {
            let groups = cluster.view(WITNESS)?;
            groups
                .iter()
                .all(|group| group.leader == Some(WITNESS))
                .then_some(())
        });
    trial.heals();
    Box::new(())
}

fn start_with_clock(trial: &mut CrashRun, seconds: i64) -> Lasting {
    restart_with_clocks(&mut trial.cluster, &[(PATIENT, seconds)]);
    trial.heals();
    Box::new(())
}

/// To the nodes, this is the same as a cluster that was founded eight hours ahead.
fn correct_all_clocks(trial: &mut CrashRun) -> Lasting {
    restart_with_clocks(&mut trial.cluster, &[1, 2, 3].map(|node| (node, 0)));
    trial.heals();
    for node in 1..=3 {
        set_clock(trial.cluster.node(node), -8 * 3_600);
    }
    Box::new(())
}

fn drop_large_packets(trial: &mut CrashRun) -> Lasting {
    trial.cluster.wait("the patient to lead", |cluster| {
        let transfer = cluster.command(WITNESS, &["transfer", &PATIENT.to_string()]);
        transfer.is_ok().then_some(())
    });
    trial.cluster.hosts().drop_large_packets(PATIENT);
    await_large_publish(&trial.cluster, WITNESS);
    Box::new(())
}

/// Ends with a delay at which the rolling restart can keep its deadlines.
fn slow_down_all_disks(trial: &mut CrashRun) -> Lasting {
    let syncs = SlowSyncs::make();
    for node in 1..=3 {
        syncs.attach(trial.cluster.node(node));
        restart_when_allowed(trial, node);
    }
    trial.cluster.command(1, &["can-stop", "1", "--wait"]).ok();
    let leader = trial.leader();
    let survivor = trial.others(&[leader])[0];

    syncs.set(Duration::from_millis(600));
    await_large_publish(&trial.cluster, survivor);
    trial.cluster.node(leader).kill();
    trial.cluster.wait("new leaders", |cluster| {
        let groups = cluster.view(survivor)?;
        let mut leaders = groups.iter().map(|group| group.leader);
        leaders
            .all(|it| it.is_some_and(|it| it != leader))
            .then_some(())
    });
    await_large_publish(&trial.cluster, survivor);

    syncs.set(Duration::from_millis(60));
    trial.cluster.node(leader).spawn();
    trial.heals();
    Box::new(syncs)
}

/// Publishes an event that needs several packets, until a node acknowledges it.
fn await_large_publish(cluster: &Cluster, node: u64) {
    let client = Client::patient(&cluster.url(node), Duration::from_secs(30));
    let json = [("content-type", "application/json")];
    let event = json!("x".repeat(3_000)).to_string();
    cluster.wait("a large event to be stored", |_| {
        let topic = "/v1/topics/large";
        client.call("PUT", topic, &json, Some(b"{}")).ok()?;
        let path = format!("{topic}/messages");
        let response = client.call("POST", &path, &json, Some(event.as_bytes()));
        (response.ok()?.status == 200).then_some(())
    });
}

fn roll_back(trial: &mut CrashRun) -> Lasting {
    let copy = TempDir::new().unwrap();
    let broker = trial.cluster.node(PATIENT);
    assert!(broker.stop().success());
    mirror(broker.data(), copy.path());
    broker.restart();
    trial.goes_on(200);
    trial
        .cluster
        .command(WITNESS, &["can-stop", "3", "--wait"])
        .ok();

    let broker = trial.cluster.node(PATIENT);
    broker.kill();
    mirror(copy.path(), broker.data());
    broker.spawn();
    Box::new(())
}

fn replace_slowly(trial: &mut CrashRun) -> Lasting {
    write_until_snapshot(trial);
    limit_copies(trial, "1");
    begin_replacement(trial);
    Box::new(())
}

fn limit_copies(trial: &CrashRun, mib_per_second: &str) {
    trial
        .cluster
        .command(
            WITNESS,
            &["balance", "--copy-mib-per-second", mib_per_second],
        )
        .ok();
}

/// The steps of `cluster replace`, without the wait for the copy.
fn begin_replacement(trial: &mut CrashRun) {
    let cluster = &mut trial.cluster;
    assert!(cluster.node(PATIENT).stop().success());
    cluster.command(WITNESS, &["remove", "3"]).ok();
    std::fs::remove_dir_all(cluster.node(PATIENT).data()).unwrap();
    cluster.node(PATIENT).spawn();

    let member = cluster.member(PATIENT);
    cluster.wait("the node to be added", |cluster| {
        cluster
            .command(WITNESS, &["add", &member, "--wait", "0"])
            .is_ok()
            .then_some(())
    });
}

//! Clusters that grow, shrink and repair themselves under load.

use millrace_tests::{Cli, Cluster, Groups, LoopDisk, Setting, millrace};
use serde_json::{Value, json};

use crate::trial::CrashRun;
use crate::{alone, seed};

const GROUPS: u64 = 6;

pub(crate) fn zoned() -> Setting {
    let zone = |node: u64| {
        (
            node,
            vec![("MILLRACE_ZONE".to_owned(), format!("zone-{}", node % 3))],
        )
    };
    Setting {
        environment: (1..=6).map(zone).collect(),
        ..Setting::default()
    }
}

/// Each node has its own disk: the controller evens out replicas only if 30 % or 32 GiB are free,
/// and the host's disk may be fuller than that.
fn growing() -> Setting {
    Setting {
        disks: (1..=6).map(|node| (node, LoopDisk::make(4096))).collect(),
        ..zoned()
    }
}

pub(crate) fn run(cluster: &Cluster, node: u64, args: &[&str]) {
    cluster.wait(&args.join(" "), |it| {
        it.command(node, args).is_ok().then_some(())
    });
}

fn data_groups(plan: &Value) -> &[Value] {
    &plan["groups"].as_array().unwrap()[1..]
}

fn replicas(plan: &Value, node: u64) -> usize {
    data_groups(plan)
        .iter()
        .filter(|it| it["nodes"].as_array().unwrap().contains(&json!(node)))
        .count()
}

/// From three nodes to six with six groups, and down to the three new nodes.
fn grow_and_shrink(mut trial: CrashRun) {
    run(
        &trial.cluster,
        1,
        &["balance", "--groups", &GROUPS.to_string()],
    );
    trial.cluster.wait_until_placed(1);
    run(&trial.cluster, 1, &["move", "crash-a", "2"]);
    run(&trial.cluster, 1, &["move", "--topic", "crash", "3"]);
    for node in 4..=6 {
        trial.cluster.join(node, node - 1);
    }
    trial.load.point_to(&trial.cluster.urls());
    let plan = trial.cluster.wait_until_placed(6);
    let is_even = (1..=6).all(|it| replicas(&plan, it) == 3);
    for node in 1..=6 {
        let led = data_groups(&plan).iter().filter(|it| it["leader"] == node);
        // The two groups with the load weigh a little more than the others.
        assert!((2..=4).contains(&replicas(&plan, node)), "{plan:#}");
        assert!(led.count() <= if is_even { 1 } else { 2 }, "{plan:#}");
        println!("node {node} has {} replicas", replicas(&plan, node));
    }
    assert_eq!(plan["warnings"], json!([]));
    trial.goes_on(100);
    trial.load.point_to(&trial.cluster.urls()[3..]);
    for node in 1..=3 {
        run(
            &trial.cluster,
            4,
            &["drain", &node.to_string(), "--wait", "60"],
        );
        trial.cluster.forget(node);
    }
    trial.cluster.wait_until_placed(4);
    trial.goes_on(100);
    trial.end();
}

#[test]
fn three_nodes_grow_to_six_and_shrink_back() {
    let _alone = alone();
    grow_and_shrink(CrashRun::begin(
        "3 nodes to 6 and back",
        Cluster::start_on(3, growing()),
        seed(),
    ));
}

#[test]
#[ignore = "needs a build of a released commit; run by tests/run --long upgrade"]
fn a_cluster_of_the_release_grows_and_shrinks_after_its_upgrade() {
    let _alone = alone();
    let binary = Some(std::env::var_os("RELEASED_BIN").unwrap().into());
    let setting = Setting {
        binary,
        groups: Groups::Automatic,
        ..growing()
    };
    let cluster = Cluster::start_on(3, setting);
    let mut trial = CrashRun::begin("growth after an upgrade", cluster, seed());
    for node in 1..=3 {
        trial.goes_on(100);
        let broker = trial.cluster.node(node);
        assert!(broker.stop().success());
        broker.use_binary(millrace());
        broker.restart();
    }
    grow_and_shrink(trial);
}

#[test]
fn a_dead_node_is_replaced_and_a_second_loss_is_survived() {
    let _alone = alone();
    let mut trial = CrashRun::begin(
        "dead nodes replaced",
        Cluster::start_with(5, Groups::Fixed(1)),
        seed(),
    );
    run(
        &trial.cluster,
        1,
        &["balance", "--groups", "1", "--dead-after-seconds", "10"],
    );
    let plan = trial.cluster.wait_until_placed(1);
    let holders: Vec<_> = (1..=5).filter(|it| replicas(&plan, *it) == 1).collect();
    let (victims, survivor) = (&holders[..2], holders[2]);
    for victim in victims {
        trial.cluster.forget(*victim);
        trial.load.point_to(&trial.cluster.urls());
        trial.serves_through(&[survivor]);
        assert_eq!(
            replicas(&trial.cluster.wait_until_placed(survivor), *victim),
            0
        );
    }
    for victim in victims {
        run(&trial.cluster, survivor, &["remove", &victim.to_string()]);
    }
    trial.cluster.wait_until_placed(survivor);

    // `replace` returns only when the emptied node has its replicas again.
    let via = trial.others(&[survivor])[0];
    trial.cluster.forget(survivor);
    trial.cluster.spawn_new(survivor, &[survivor, via]);
    run(
        &trial.cluster,
        via,
        &["replace", &trial.cluster.member(survivor), "--wait", "60"],
    );
    let plan = trial.cluster.client(via).get("/v1/cluster/plan").json();
    assert_eq!(
        (replicas(&plan, survivor), &plan["groups"][1]["joining"]),
        (1, &json!([]))
    );
    trial.goes_on(100);
    trial.end();
}

fn leave_250_mb(disk: &LoopDisk) {
    let fill = "fallocate -l $(($(df -B1 --output=avail . | tail -1) - 250000000)) ballast";
    Cli::program("sh").args(["-c", fill]).dir(disk.path()).ok();
}

#[test]
fn a_disk_that_fills_up_is_relieved_and_the_move_can_be_cancelled() {
    let _alone = alone();
    let disks = (1..=4).map(|node| (node, LoopDisk::make(4096))).collect();
    let mut trial = CrashRun::begin(
        "disk relieved",
        Cluster::start_on(
            4,
            Setting {
                disks,
                ..Setting::default()
            },
        ),
        seed(),
    );
    run(&trial.cluster, 1, &["balance", "--groups", "1"]);
    let plan = trial.cluster.wait_until_placed(1);
    let [full, spare] =
        [1, 0].map(|count| (1..=4).find(|it| replicas(&plan, *it) == count).unwrap());
    let client = trial.cluster.client(full);
    client.put("/v1/queues/bulk", &json!({})).expect(201);
    // Enough for the log to be truncated, so that the new replica needs a snapshot.
    for _ in 0..300 {
        client
            .post("/v1/queues/bulk/messages", &json!("x".repeat(512 << 10)))
            .expect(200);
    }
    run(
        &trial.cluster,
        1,
        &["balance", "--copy-mib-per-second", "1"],
    );
    leave_250_mb(trial.cluster.disk(full));
    let wait_for = |field: &str, value: Value| {
        trial.cluster.wait(field, |_| {
            Some(client.get("/v1/cluster/plan").json()).filter(|it| it["groups"][1][field] == value)
        })
    };
    assert!(
        wait_for("joining", json!([spare]))
            .to_string()
            .contains(&format!("the disk of node {full} is nearly full"))
    );
    run(
        &trial.cluster,
        1,
        &["balance", "--cancel-move", "1", "--pause"],
    );
    assert_eq!(replicas(&wait_for("joining", json!([])), full), 1);
    run(
        &trial.cluster,
        1,
        &["balance", "--resume", "--copy-mib-per-second", "0"],
    );
    // The controller waits a minute before it relieves a node again.
    std::thread::sleep(std::time::Duration::from_secs(50));
    wait_for("nodes", json!(trial.others(&[full])));
    trial.cluster.wait_until_placed(1);
    assert_eq!(
        client.get("/v1/queues/bulk").json()["counters"]["ready"],
        300
    );
    // The final check expects every node to hold every group.
    trial.load.point_to(&trial.cluster.urls_without(full));
    run(
        &trial.cluster,
        spare,
        &["drain", &full.to_string(), "--wait", "60"],
    );
    trial.cluster.forget(full);
    trial.goes_on(100);
    trial.end();
}

//! A broker in a container: the drain period, and data on a file system that does not keep it.

use std::time::Duration;

use millrace_tests::{Broker, TmpDisk, cli, eventually};
use serde_json::json;

use crate::scene::{counter, queue, send};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn a_draining_node_is_not_ready_but_serves_until_the_time_ends_or_a_second_signal() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
    broker.set("MILLRACE_DRAIN_SECONDS", "600");
    broker.restart();
    queue(&broker.client(), "q");
    broker.ask_to_stop();
    let ready = || broker.client().get("/readyz");
    eventually("the node is not ready", TIMEOUT, || ready().status == 503);
    assert!(ready().text().contains("stopping"));
    broker.client().get("/livez").expect(200);
    send(&broker.client(), "q", &json!(1));
    broker.ask_to_stop();
    assert!(broker.wait_for_end(TIMEOUT).success());

    broker.restart();
    assert_eq!(counter(&broker.client(), "q", "ready"), 1);
    broker.signal("INT");
    assert!(broker.wait_for_end(TIMEOUT).success());

    broker.set("MILLRACE_DRAIN_SECONDS", "1");
    broker.restart();
    broker.ask_to_stop();
    assert!(broker.wait_for_end(TIMEOUT).success());
    assert!(broker.log().contains("draining"));
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn data_on_tmpfs_is_named_by_the_log_and_the_doctor() {
    let disk = TmpDisk::mount(512);
    let broker = Broker::start_in(&disk.path().join("data"));
    let log = broker.log();
    assert!(log.contains("the data directory is on tmpfs"), "{log}");
    let findings = cli("doctor").server(broker.url()).run().stdout;
    assert!(findings.contains("stores its data on tmpfs"), "{findings}");
}

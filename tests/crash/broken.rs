//! Failing disks: a sync or a write on one node returns EIO. The node exits, and never acknowledges
//! data that it could not sync.

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use millrace_tests::{Cluster, Setting};

use crate::trial::CrashRun;
use crate::{alone, seed};

/// A node whose disk fails must exit within this time.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

#[test]
fn a_leader_that_cannot_sync_ends_and_comes_back() {
    let _alone = alone();
    fails("leader: EIO at fdatasync", "fdatasync", true);
}

#[test]
fn a_follower_that_cannot_sync_ends_and_comes_back() {
    let _alone = alone();
    fails("follower: EIO at fdatasync", "fdatasync", false);
}

#[test]
fn a_follower_that_cannot_write_ends_and_comes_back() {
    let _alone = alone();
    fails("follower: EIO at write", "/^pwritev", false);
}

/// Makes the system calls `what` fail on one node. It must exit and log the error while the others
/// keep serving, and must recover after a restart.
fn fails(fault: &'static str, what: &str, is_leader: bool) {
    let cluster = Cluster::start_on(3, Setting::default());
    let mut trial = CrashRun::begin(fault, cluster, seed());
    std::thread::sleep(Duration::from_secs(1));
    let leader = trial.leader();
    let victim = if is_leader {
        leader
    } else {
        trial.others(&[leader])[0]
    };
    let others = trial.others(&[victim]);

    let broker = trial.cluster.node(victim);
    let mut tracer = inject(broker.pid(), what);
    let began = Instant::now();
    let served = trial.serves_through(&others);
    let broker = trial.cluster.node(victim);
    let end = broker.wait_for_end(ENDS_WITHIN);
    let (ended, log) = (began.elapsed(), broker.log());
    tracer.wait().expect("strace ends with the node");
    assert!(!end.success(), "it ended as if nothing had been: {log}");
    assert!(
        log.contains("Input/output error"),
        "it does not say why: {log}"
    );
    assert!(!log.contains("panicked at"), "{log}");
    assert!(!log.contains("cluster replace"), "no damage: {log}");
    let said = log.lines().rfind(|line| line.starts_with("millrace: "));
    let said = said.unwrap_or_default();
    println!("ended after {ended:.2?}, the others served after {served:.2?}; it said: {said}");
    trial.goes_on(200);

    trial.cluster.node(victim).restart();
    trial.heals();
    trial.end();
}

/// Makes a process's system calls fail, using strace. The log is written without the C library, so
/// a preloaded library would never see these writes.
fn inject(pid: u32, what: &str) -> Child {
    let (traced, failing) = (format!("trace={what}"), format!("inject={what}:error=EIO"));
    let mut strace = millrace_tests::command("strace");
    strace.args(["-f", "-e", &traced, "-e", &failing, "-p", &pid.to_string()]);
    let strace = strace.stderr(Stdio::null());
    strace.spawn().expect("strace is installed")
}

//! The first start of a node, killed at each system call that changes the disk. Nothing was
//! acknowledged, so every later start succeeds.

use millrace_tests::Broker;

use crate::{alone, long, seed};

/// What a start does to the disk, as the system calls these. What is opened for writing is synced
/// by one of them too.
const CHANGES: &str =
    "mkdir,rename,unlink,rmdir,ftruncate,fallocate,pwrite64,pwritev,fsync,fdatasync";

#[test]
fn a_first_start_that_is_killed_at_any_change_of_the_disk_is_made_good_by_the_next() {
    let _alone = alone();
    // A short run leaves some out.
    let step = 10 / long(10).clamp(1, 10);
    let first = fastrand::Rng::with_seed(seed()).u32(1..=step);
    let mut killed = 0;
    for change in (first..).step_by(step as usize) {
        let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
        broker.skip_plugin_cache();
        broker.run_in(killed_at(change));
        broker.spawn();
        if broker.try_listen().is_ok() {
            broker.kill_or_find_dead();
            break;
        }
        killed += 1;
        broker.run_in(Vec::new());
        if let Err(end) = broker.try_restart() {
            panic!("killed at change {change}, then {end}: {}", broker.log());
        }
        broker.kill();
    }
    println!("killed at {killed} changes of the disk");
    assert!(killed * step > 50, "killed at {killed} changes only");
}

/// Runs a command until one of its threads makes that change: it is killed in the middle.
fn killed_at(change: u32) -> Vec<String> {
    let (trace, inject) = (
        format!("trace={CHANGES}"),
        format!("inject={CHANGES}:signal=SIGKILL:when={change}"),
    );
    // With -D the process that is started is the broker, and strace a child of it.
    let words = [
        "strace",
        "-D",
        "-f",
        "-qq",
        "-o",
        "/dev/null",
        "-e",
        &trace,
        "-e",
        &inject,
    ];
    words.map(str::to_owned).to_vec()
}

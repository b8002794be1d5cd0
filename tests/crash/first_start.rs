//! The first start of a node, killed at each system call that changes the disk. Nothing was
//! acknowledged, so every later start succeeds.

use millrace_tests::Broker;

use crate::{alone, long, seed};

/// The system calls with which a start changes the disk. They include the sync of every file that
/// is opened for writing.
const CHANGES: &str =
    "mkdir,rename,unlink,rmdir,ftruncate,fallocate,pwrite64,pwritev,fsync,fdatasync";

#[test]
fn a_first_start_that_is_killed_at_any_change_of_the_disk_is_made_good_by_the_next() {
    let _alone = alone();
    // A short run skips some of the changes.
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

/// A command prefix that kills the broker when one of its threads makes the given change.
fn killed_at(change: u32) -> Vec<String> {
    let (trace, inject) = (
        format!("trace={CHANGES}"),
        format!("inject={CHANGES}:signal=SIGKILL:when={change}"),
    );
    // With -D, the spawned process is the broker itself, and strace runs as its descendant.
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

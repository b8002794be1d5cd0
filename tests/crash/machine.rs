//! Tests of the host load monitor. If it counted a slow broker as lost time, it would excuse every
//! missed deadline.

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use millrace_tests::{HostLoadMonitor, machine_parts};

use crate::alone;

const CORES: usize = 2;
/// The process id of the test in these samples.
const OWN: u32 = 100;

/// A line of `/proc/ID/stat`, with the ticks of the process and of its exited children.
fn process(id: u32, name: &str, parent: u32, ticks: u64, of_children: u64) -> String {
    format!("{id} ({name}) R {parent} 1 1 0 -1 0 0 0 0 0 {ticks} 0 {of_children} 0 20 0 1 0 5 0 0")
}

/// The text of `/proc/stat`, with the given steal time.
fn all(stolen: u64) -> String {
    format!("cpu  1000 0 1000 9000 50 0 7 {stolen} 0 0\ncpu0 1 2 3")
}

/// The time lost between two samples on two cores, where 200 ticks are one second.
fn lost(before: &[String], now: &[String], stolen: u64) -> Duration {
    let [before, now] =
        [before, now].map(|processes| Vec::from_iter(processes.iter().map(String::as_str)));
    machine_parts::taken(OWN, (&all(0), &before), (&all(stolen), &now), CORES)
}

#[test]
fn cpu_time_of_the_test_and_its_brokers_does_not_count_as_lost() {
    let tree = |broker: u64, load: u64| {
        [
            process(1, "init", 0, 10, 0),
            process(OWN, "crash", 1, load, 0),
            process(101, "ip netns (x) exec", OWN, 0, 0),
            process(102, "millrace", 101, broker, 0),
        ]
    };
    // A broker is busy all the time, as in an endless loop.
    assert_eq!(lost(&tree(5, 5), &tree(205, 50), 0), Duration::ZERO);
    // All processes are idle, as on a hung disk.
    assert_eq!(lost(&tree(5, 5), &tree(5, 5), 0), Duration::ZERO);
    // A broker was killed, so its CPU time now counts for its parent.
    let killed = [
        process(1, "init", 0, 10, 0),
        process(OWN, "crash", 1, 5, 100),
    ];
    assert_eq!(lost(&tree(90, 5), &killed, 0), Duration::ZERO);
}

#[test]
fn cpu_time_of_other_processes_and_the_host_counts_as_lost() {
    let others = |ticks: u64, of_children: u64| {
        [
            process(1, "init", 0, 10, 0),
            process(OWN, "crash", 1, 5, 0),
            process(7, "cargo build", 1, ticks, of_children),
            process(2, "kthreadd", 0, ticks, 0),
            process(9, "kworker/0:1", 2, ticks, 0),
        ]
    };
    let all_of_both_cores = Duration::from_millis(1000);
    assert_eq!(lost(&others(5, 0), &others(105, 100), 0), all_of_both_cores);
    assert_eq!(lost(&others(5, 0), &others(5, 0), 200), all_of_both_cores);
    assert_eq!(lost(&others(50, 50), &others(50, 0), 0), Duration::ZERO);
}

#[test]
fn only_a_sleep_that_no_busy_process_explains_means_that_the_machine_stood_still() {
    let overslept = |ms| machine_parts::overslept(Duration::from_millis(ms));
    assert_eq!(overslept(10), Duration::ZERO);
    assert_eq!(overslept(90), Duration::ZERO);
    assert_eq!(overslept(510), Duration::from_millis(500));
}

#[test]
fn a_process_of_the_test_is_distinguished_from_a_foreign_one() {
    let _alone = alone();
    let machine = HostLoadMonitor::watch();
    // Other processes can disturb a measurement.
    let is_told = |_| {
        let quiet = lost_while(&machine, || Busy(Vec::new()));
        let own = lost_while(&machine, || Busy(vec![busy(&["sh", "-c"])]));
        // This process leaves the test's process tree, since its parent exits at once.
        let foreign = lost_while(&machine, || Busy(vec![busy(&["setsid", "-f", "sh", "-c"])]));
        println!(
            "lost in 1 s: {quiet:.2?} quiet, {own:.2?} by a child, {foreign:.2?} by a stranger"
        );
        let by_stranger = foreign.saturating_sub(own.max(quiet));
        by_stranger > Duration::from_millis(100) || quiet > Duration::from_millis(500)
    };
    assert!(
        (0..3).any(is_told),
        "the stranger took no more than the child"
    );
}

/// The time lost in one second while the given processes run.
fn lost_while(machine: &HostLoadMonitor, what: impl FnOnce() -> Busy) -> Duration {
    let what = what();
    let from = Instant::now();
    std::thread::sleep(Duration::from_secs(1));
    let to = Instant::now();
    drop(what);
    machine.lost(from, to)
}

/// Child processes that are awaited on drop.
struct Busy(Vec<Child>);

/// Spawns a process that spins for a little longer than the measured second.
fn busy(how: &[&str]) -> Child {
    let until = "timeout 1.2 sh -c 'while :; do :; done'";
    let mut command = millrace_tests::command(how[0]);
    let spawned = command
        .args(&how[1..])
        .arg(until)
        .stdout(Stdio::null())
        .spawn();
    spawned.expect("a shell is there")
}

impl Drop for Busy {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.wait();
        }
    }
}

//! Crash tests under load: a broker that is killed or loses power, and a cluster whose nodes are
//! killed, stopped or damaged, or lose their disks.
//!
//! They have their own binary because they need an idle machine: each takes [`alone`] first.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod broken;
mod checker;
mod clock;
mod corruption;
mod cursors;
mod damage;
mod dead_letters;
mod deadlines;
mod diagnosis;
mod expired;
mod first_start;
mod flood;
mod full;
mod growth;
mod isolation;
mod kill;
mod links;
mod lost_disk;
mod machine;
mod memory;
mod misconfigured;
mod moves;
mod partition;
mod power;
mod recovery;
mod released;
mod released_commands;
mod repair;
mod rolling;
mod runbook;
mod schedules;
mod scores;
mod sick;
mod slow;
mod stopped;
mod storm;
mod switches;
mod table;
mod trial;
mod upgrade;
mod verdict;
mod wrong_clocks;

use parking_lot::{Mutex, MutexGuard};

/// The group that holds events and queues.
const DATA_GROUP: u64 = 1;

/// A lock that lets only one test run a load at a time.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    millrace_tests::Cluster::use_disk();
    ALONE.lock()
}

/// The seed of this run: `CRASH_SEED`, or a new one, which is printed.
fn seed() -> u64 {
    let named = std::env::var("CRASH_SEED").ok();
    let seed = named.map_or_else(
        || fastrand::u64(..),
        |seed| seed.parse().expect("CRASH_SEED is a number"),
    );
    println!("CRASH_SEED={seed}");
    seed
}

/// The number of repetitions of a fault: `times` multiplied by `CRASH_LENGTH` (0.1 is a short run,
/// 3 a long one), and at least 1.
fn long(times: u32) -> u32 {
    let length = std::env::var("CRASH_LENGTH").ok();
    let length: f64 = length.map_or(1.0, |length| {
        length.parse().expect("CRASH_LENGTH is a number")
    });
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a few dozen times at most"
    )]
    let scaled = (f64::from(times) * length).ceil() as u32;
    scaled.max(1)
}

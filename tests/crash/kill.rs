//! Repeated kill -9 of a single node under load.

use std::time::{Duration, Instant};

use millrace_tests::{Broker, Load};

use crate::table::Run;
use crate::verdict::judge;
use crate::{alone, long, seed};

const KILLS: u32 = 50;
/// The time between two kills, in milliseconds.
const LIFE_MS: std::ops::Range<u64> = 50..600;

#[test]
fn kills_under_load_lose_nothing() {
    let _alone = alone();
    let seed = seed();
    let mut random = fastrand::Rng::with_seed(seed);
    let mut broker = Broker::start();
    let mut load = Load::start(&[broker.url().to_owned()], seed);
    let mut slowest = Duration::ZERO;
    let kills = long(KILLS);
    for _ in 0..kills {
        std::thread::sleep(Duration::from_millis(random.u64(LIFE_MS)));
        broker.kill();
        let began = Instant::now();
        broker.restart();
        slowest = slowest.max(began.elapsed());
        load.point_to(&[broker.url().to_owned()]);
    }
    load.drain();
    println!("{kills} kills, slowest restart {slowest:?}");
    let figures = judge(&mut broker, &load);
    Run::new("kill -9 of a node alone")
        .after(&[slowest])
        .record(figures);
}

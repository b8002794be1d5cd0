//! Checks of deadlines. A deadline assumes an idle machine, and is extended only by the time that
//! the test lost to other load on the host.

use std::time::{Duration, Instant};

use millrace_tests::{HostLoadMonitor, Load, Stall};

/// The other nodes must serve within this time after the loss of a leader.
const FAIL_OVER: Duration = Duration::from_secs(3);
/// The timeout of that wait. It is longer, so that a late failover is reported with its duration.
const FAIL_OVER_PATIENCE: Duration = Duration::from_secs(20);

/// Asserts that an operation that began at `from` met its deadline.
pub(crate) fn kept(load: &Load, what: &str, from: Instant, took: Duration, promised: Duration) {
    kept_on(load.machine(), what, Stall { from, took }, promised);
}

/// Like [`kept`], for tests without a load.
pub(crate) fn kept_on(machine: &HostLoadMonitor, what: &str, stall: Stall, promised: Duration) {
    let Stall { from, took } = stall;
    if took <= promised {
        return;
    }
    let lost = machine.lost(from, from + took);
    println!(
        "{what} took {took:.2?} where {promised:.2?} are promised; the machine lost {lost:.2?} meanwhile"
    );
    assert!(
        took <= promised + lost,
        "{what} took {took:.2?}: {promised:.2?} are promised, and the machine lost only {lost:.2?}"
    );
}

/// Like [`kept`], for a stall of the load.
pub(crate) fn stalled_briefly(load: &Load, what: &str, stall: Stall, promised: Duration) {
    kept(
        load,
        &format!("{what}: a stall"),
        stall.from,
        stall.took,
        promised,
    );
}

/// Publishes through the URLs in `doors` until one acknowledges, asserts the failover deadline, and
/// returns the elapsed time.
pub(crate) fn served(load: &Load, doors: &[String]) -> Duration {
    let from = Instant::now();
    let took = load.probe(doors, FAIL_OVER_PATIENCE);
    let took = took.unwrap_or_else(|| panic!("{doors:?} serve nothing in {FAIL_OVER_PATIENCE:?}"));
    kept(load, "to serve again", from, took, FAIL_OVER);
    took
}

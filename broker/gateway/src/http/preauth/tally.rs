//! [`Tally`]: unauthenticated requests and failed logins per network in the current minute.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::network::Network;

/// Invalid tokens allowed per network and [`WINDOW`] before further attempts are delayed.
const FAILURES_MAX: u32 = 20;

/// Responses to unauthenticated clients per network and [`WINDOW`] before further ones are delayed.
const RESPONSES_MAX: u32 = 1_000;

/// All counts are reset at this interval. Increasing the delay after each failure, as for
/// passwords, would gain nothing: a token with 256 random bits cannot be guessed.
const WINDOW: Duration = Duration::from_secs(60);

/// Maximum networks tracked. One more resets all counts.
const NETWORKS_MAX: usize = 10_000;

/// Counts invalid tokens and unauthenticated responses per network in the current minute.
#[derive(Debug)]
pub(super) struct Tally(Mutex<Window>);

#[derive(Debug)]
struct Window {
    began: Instant,
    networks: HashMap<Network, Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    failures: u32,
    responses: u32,
}

impl Default for Tally {
    fn default() -> Self {
        Self(Mutex::new(Window {
            began: Instant::now(),
            networks: HashMap::new(),
        }))
    }
}

impl Tally {
    /// Whether the network has reached [`FAILURES_MAX`], so that further attempts are delayed.
    pub(super) fn is_throttled(&self, network: Network) -> bool {
        let window = self.window();
        let counts = window.networks.get(&network);
        counts.is_some_and(|counts| counts.failures >= FAILURES_MAX)
    }

    pub(super) fn count_failure(&self, network: Network) {
        self.window().counts_mut(network).failures += 1;
    }

    /// Counts a response. Returns whether it may be sent without delay.
    pub(super) fn count_response(&self, network: Network) -> bool {
        let mut window = self.window();
        let counts = window.counts_mut(network);
        counts.responses += 1;
        counts.responses <= RESPONSES_MAX
    }

    /// Removes one response from the count, because its client has since authenticated.
    pub(super) fn uncount_response(&self, network: Network) {
        if let Some(counts) = self.window().networks.get_mut(&network) {
            counts.responses = counts.responses.saturating_sub(1);
        }
    }

    fn window(&self) -> MutexGuard<'_, Window> {
        let mut window = self.0.lock();
        if window.began.elapsed() >= WINDOW {
            window.began = Instant::now();
            window.networks.clear();
        }
        window
    }
}

impl Window {
    fn counts_mut(&mut self, network: Network) -> &mut Counts {
        if self.networks.len() >= NETWORKS_MAX && !self.networks.contains_key(&network) {
            self.networks.clear();
        }
        self.networks.entry(network).or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn counts_are_per_network_and_window_and_use_bounded_memory() {
        let network = |number: u32| Network::containing(Ipv4Addr::from_bits(number).into());
        let tally = Tally::default();
        for _ in 0..FAILURES_MAX {
            assert!(!tally.is_throttled(network(1)));
            tally.count_failure(network(1));
        }
        assert!(tally.is_throttled(network(1)) && !tally.is_throttled(network(2)));
        assert!((0..RESPONSES_MAX).all(|_| tally.count_response(network(1))));
        assert!(!tally.count_response(network(1)) && tally.count_response(network(2)));
        tokio::time::advance(WINDOW).await;
        assert!(!tally.is_throttled(network(1)) && tally.count_response(network(1)));
        for number in 0..3 * NETWORKS_MAX as u32 {
            tally.count_failure(network(number));
        }
        assert!(tally.window().networks.len() <= NETWORKS_MAX);
    }
}

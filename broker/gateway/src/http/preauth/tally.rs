//! [`Tally`]: unauthenticated requests and failed logins per network in the current minute.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::network::Network;

/// Invalid tokens allowed per network and [`WINDOW`] before further attempts are delayed.
const GUESSES_MAX: u32 = 20;

/// Responses to unauthenticated clients per network and [`WINDOW`] before further ones are delayed.
const ANSWERS_MAX: u32 = 1_000;

/// All counts are reset at this interval. Increasing the delay after each failure, as for
/// passwords, would gain nothing: a token with 256 random bits cannot be guessed.
const WINDOW: Duration = Duration::from_secs(60);

/// Maximum networks tracked. One more resets all counts.
const NETWORKS_MAX: usize = 10_000;

/// Counts invalid tokens and unauthenticated responses per network in the current minute.
#[derive(Debug)]
pub(super) struct Tally(Mutex<Minute>);

#[derive(Debug)]
struct Minute {
    began: Instant,
    networks: HashMap<Network, Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    guesses: u32,
    answers: u32,
}

impl Default for Tally {
    fn default() -> Self {
        Self(Mutex::new(Minute {
            began: Instant::now(),
            networks: HashMap::new(),
        }))
    }
}

impl Tally {
    /// Whether the network has reached [`GUESSES_MAX`], so that further attempts are delayed.
    pub(super) fn has_guessed_enough(&self, network: Network) -> bool {
        let minute = self.minute();
        let counts = minute.networks.get(&network);
        counts.is_some_and(|counts| counts.guesses >= GUESSES_MAX)
    }

    /// Counts a wrong token.
    pub(super) fn guessed(&self, network: Network) {
        self.minute().of(network).guesses += 1;
    }

    /// Counts a response. Returns whether it may be sent without delay.
    pub(super) fn answered(&self, network: Network) -> bool {
        let mut minute = self.minute();
        let counts = minute.of(network);
        counts.answers += 1;
        counts.answers <= ANSWERS_MAX
    }

    /// Removes one response from the count, because its client has since authenticated.
    pub(super) fn forgive(&self, network: Network) {
        if let Some(counts) = self.minute().networks.get_mut(&network) {
            counts.answers = counts.answers.saturating_sub(1);
        }
    }

    fn minute(&self) -> MutexGuard<'_, Minute> {
        // The value is valid after every statement under the lock, so poisoning is harmless.
        let mut minute = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if minute.began.elapsed() >= WINDOW {
            minute.began = Instant::now();
            minute.networks.clear();
        }
        minute
    }
}

impl Minute {
    fn of(&mut self, network: Network) -> &mut Counts {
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
    async fn a_network_may_do_so_much_in_a_minute_and_takes_bounded_memory() {
        let network = |number: u32| Network::of(Ipv4Addr::from_bits(number).into());
        let tally = Tally::default();
        for _ in 0..GUESSES_MAX {
            assert!(!tally.has_guessed_enough(network(1)));
            tally.guessed(network(1));
        }
        assert!(tally.has_guessed_enough(network(1)) && !tally.has_guessed_enough(network(2)));
        assert!((0..ANSWERS_MAX).all(|_| tally.answered(network(1))));
        assert!(!tally.answered(network(1)) && tally.answered(network(2)));
        tokio::time::advance(WINDOW).await;
        assert!(!tally.has_guessed_enough(network(1)) && tally.answered(network(1)));
        for number in 0..3 * NETWORKS_MAX as u32 {
            tally.guessed(network(number));
        }
        assert!(tally.minute().networks.len() <= NETWORKS_MAX);
    }
}

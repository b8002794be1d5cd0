//! Leadership confirmations, shared among concurrent callers.

use std::sync::atomic::{AtomicU64, Ordering};

use millrace_model::Unavailable;
use tokio::sync::Mutex;

/// Shares rounds of heartbeats among callers. One round serves all callers that had asked when it
/// began, and at most one round is in flight.
#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    /// The number of calls so far.
    asked: AtomicU64,
    /// The last finished round. Only the holder of the lock may begin a new one.
    last: Mutex<Round>,
}

/// A finished heartbeat round, and the callers that it serves.
#[derive(Debug)]
struct Round {
    /// The number of the last caller that the round serves.
    upto: u64,
    /// The result of the round.
    result: Result<u64, Unavailable>,
}

impl Default for Round {
    fn default() -> Self {
        Self {
            upto: 0,
            result: Err(Unavailable::NoQuorum),
        }
    }
}

impl Confirmations {
    /// The result of a round that began after this call: another caller's round, or else `round`.
    /// If a caller is cancelled during its round, the next caller begins a new one.
    pub(crate) async fn sure<F>(&self, round: impl FnOnce() -> F) -> Result<u64, Unavailable>
    where
        F: Future<Output = Result<u64, Unavailable>>,
    {
        let own = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let mut last = self.last.lock().await;
        if last.upto < own {
            let upto = self.asked.load(Ordering::SeqCst);
            let result = round().await;
            *last = Round { upto, result };
        }
        last.result.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    /// Rounds that take 10 ms; each returns its number.
    #[derive(Default)]
    struct Rounds(AtomicU64);

    impl Rounds {
        async fn next(&self) -> Result<u64, Unavailable> {
            let number = self.0.fetch_add(1, Ordering::SeqCst) + 1;
            tokio::time::sleep(Duration::from_millis(10)).await;
            Ok(number)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn many_who_ask_share_a_round_and_none_gets_one_that_began_before() {
        let (confirmations, rounds) = (Confirmations::default(), Rounds::default());
        let ask = || confirmations.sure(|| rounds.next());
        let late = async {
            tokio::time::sleep(Duration::from_millis(5)).await;
            join_all((0..50).map(|_| ask())).await
        };
        let (first, late) = tokio::join!(ask(), late);
        assert_eq!(first.unwrap(), 1);
        assert!(late.iter().all(|round| *round.as_ref().unwrap() == 2));
        assert_eq!(ask().await.unwrap(), 3, "what is over serves nobody else");
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_gives_up_leaves_the_round_to_the_next() {
        let (confirmations, rounds) = (Arc::new(Confirmations::default()), Rounds::default());
        let hangs = confirmations.sure(std::future::pending);
        let given_up = tokio::time::timeout(Duration::from_millis(5), hangs).await;
        assert!(given_up.is_err());
        assert_eq!(confirmations.sure(|| rounds.next()).await.unwrap(), 1);
    }
}

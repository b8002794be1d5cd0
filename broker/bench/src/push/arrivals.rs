//! Checks that numbered messages arrive once each, and in order within each FIFO key.

use anyhow::{Context, Result, bail, ensure};

/// The messages that have arrived.
#[derive(Debug)]
pub(super) struct Arrivals {
    /// By message number.
    has_arrived: Vec<bool>,
    /// The number of keys, which the messages take in turn, if their order must hold.
    fifo_keys: Option<u64>,
    count: u64,
    first_error: Option<anyhow::Error>,
}

impl Arrivals {
    pub(super) fn new(messages: u64, fifo_keys: Option<u64>) -> Self {
        Self {
            has_arrived: vec![false; messages as usize],
            fifo_keys,
            count: 0,
            first_error: None,
        }
    }

    pub(super) fn record(&mut self, number: u64) {
        match self.check(number) {
            Ok(()) => {
                self.has_arrived[number as usize] = true;
                self.count += 1;
            }
            Err(error) => {
                self.first_error.get_or_insert(error);
            }
        }
    }

    fn check(&self, number: u64) -> Result<()> {
        let has_arrived = self.has_arrived.get(number as usize);
        let is_repeated = *has_arrived.with_context(|| format!("message {number} was not sent"))?;
        ensure!(!is_repeated, "message {number} arrived twice");

        if let Some(previous) = self.fifo_keys.and_then(|keys| number.checked_sub(keys)) {
            ensure!(
                self.has_arrived[previous as usize],
                "message {number} overtook message {previous}"
            );
        }
        Ok(())
    }

    /// Returns the number of messages. Fails if any was unknown, repeated or out of order.
    pub(super) fn count(&self) -> Result<u64> {
        match &self.first_error {
            Some(error) => bail!("{error}"),
            None => Ok(self.count),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(numbers: &[u64], fifo_keys: Option<u64>) -> Result<u64, String> {
        let mut arrivals = Arrivals::new(4, fifo_keys);
        for number in numbers {
            arrivals.record(*number);
        }
        arrivals.count().map_err(|error| error.to_string())
    }

    #[test]
    fn order_matters_only_within_a_fifo_key() {
        assert_eq!(count(&[3, 2, 1, 0], None), Ok(4));
        assert_eq!(count(&[1, 3, 0, 2], Some(2)), Ok(4));
        assert_eq!(
            count(&[1, 2, 0], Some(2)),
            Err("message 2 overtook message 0".into())
        );
    }

    #[test]
    fn repeated_and_unknown_messages_are_errors() {
        assert_eq!(count(&[1, 1], None), Err("message 1 arrived twice".into()));
        assert_eq!(count(&[4], None), Err("message 4 was not sent".into()));
    }
}

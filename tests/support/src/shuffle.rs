//! Runs `tests/support/shuffle` beside a broker, when `SHUFFLE_SEED` is set.

use std::process::{Child, Command, Stdio};

use crate::binary::repository;

/// A process that moves a broker's topics and queues at random. Dropping it ends the process.
#[derive(Debug)]
pub(crate) struct Shuffle(Child);

impl Shuffle {
    /// `tokens` is the broker's file of operator tokens.
    pub(crate) fn start(url: &str, tokens: Option<&str>) -> Option<Self> {
        std::env::var_os("SHUFFLE_SEED")?;
        let mut command = Command::new(repository().join("tests/support/shuffle"));
        command.arg(url).args(tokens).stdin(Stdio::null());
        Some(Self(command.spawn().expect("python3 is installed")))
    }
}

impl Drop for Shuffle {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

//! What the broker could not find out in a plan, backtest, redo or explanation.

use serde::{Deserialize, Serialize};

use super::escape::one_line;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Unknown {
    reason: String,
    count: u64,
    detail: String,
}

/// The gaps in a result, one for each reason.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Unknowns(Vec<Unknown>);

impl Unknowns {
    /// Adds the gaps of another part of the result.
    pub(crate) fn add(&mut self, other: &Self) {
        for gap in &other.0 {
            match self.0.iter_mut().find(|own| own.reason == gap.reason) {
                Some(own) => own.count += gap.count,
                None => self.0.push(gap.clone()),
            }
        }
    }

    pub(crate) fn has(&self, reason: &str) -> bool {
        self.0.iter().any(|gap| gap.reason == reason)
    }

    pub(crate) fn without(&self, reason: &str) -> Self {
        let others = self.0.iter().filter(|gap| gap.reason != reason);
        Self(others.cloned().collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Describes each gap, with its count.
    pub(crate) fn details(&self) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .map(|gap| format!("{}: {}", one_line(&gap.detail), gap.count))
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        self.details().map(|detail| format!("unknown: {detail}"))
    }
}

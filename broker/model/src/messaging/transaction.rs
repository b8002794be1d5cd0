//! Transactions: events that wait in a queue until their producer decides about them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::limit;
use crate::problem::{Problem, out_of_range};

/// The transaction settings of a queue (`docs/guides/transactions.md`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Transactions {
    /// After this many seconds without a decision, the transaction can be received, so that a
    /// consumer can determine its outcome.
    #[schema(minimum = 1, maximum = 86_400)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub first_query_seconds: u32,
    /// Maximum number of receives without a decision.
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub max_queries: u32,
    /// What happens to the transaction after the last receive.
    pub on_silence: OnSilence,
}

/// What happens to a transaction without a decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnSilence {
    /// Its events are dropped.
    #[default]
    RollBack,
    /// It stays in the queue and is no longer received. It can still be committed or rolled back.
    Park,
}

impl Default for Transactions {
    fn default() -> Self {
        Self {
            first_query_seconds: 30,
            max_queries: 10,
            on_silence: OnSilence::RollBack,
        }
    }
}

impl Transactions {
    /// Validates the configuration. Pointers are relative to the queue's configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let checks = [
            (
                "/transactions/first_query_seconds",
                self.first_query_seconds,
                limit::FIRST_QUERY_SECONDS_MAX,
            ),
            (
                "/transactions/max_queries",
                self.max_queries,
                limit::DEAD_LETTER_RECEIVES_MAX,
            ),
        ];
        let checks = checks.map(|(at, value, most)| (at, value.into(), 1, most.into()));
        out_of_range(checks).collect()
    }
}

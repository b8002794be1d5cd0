//! Limits on what clients may use: memory budgets, rate limits and quotas.

pub(crate) mod memory;
pub(crate) mod pace;
pub(crate) mod quotas;
pub(crate) mod rates;

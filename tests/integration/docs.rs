//! The manual agrees with the broker.

pub(crate) mod contract;
pub(crate) mod going_live;
pub(crate) mod markdown;
pub(crate) mod pages;
pub(crate) mod shown;

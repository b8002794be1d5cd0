//! Decides which nodes hold and lead each group, and admits new nodes.
//!
//! It may use `admin`, `transfer`, `observe`, `node` and the folders below that.

pub(crate) mod controller;
pub(crate) mod join;
pub(crate) mod leader_balance;

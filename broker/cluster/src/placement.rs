//! Decides which nodes hold and lead each group, and admits new nodes.
//!
//! It may use `admin`, `transfer`, `observe`, `node` and every folder that `node` may use.

pub(crate) mod controller;
pub(crate) mod join;
pub(crate) mod leader_balance;

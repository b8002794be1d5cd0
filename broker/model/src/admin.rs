//! The state of the cluster as a whole: the layout of groups on nodes, health, restores and holds.
//!
//! It may use `base` and `limit`.

pub mod early_drop;
pub mod health;
pub mod layout;
pub mod recovery;

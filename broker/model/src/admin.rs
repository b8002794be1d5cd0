//! The state of the cluster as a whole: the layout of groups on nodes, health, restores, holds,
//! scrubs and the time of its groups.
//!
//! It may use `base` and `limit`.

pub mod early_drop;
pub mod health;
pub mod layout;
pub mod recovery;
pub mod scrub;
pub mod time_sync;

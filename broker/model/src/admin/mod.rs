//! The state of the cluster as a whole: the layout of groups on nodes, restores and holds.
//!
//! It may use `base` and `limit`.

pub mod layout;
pub mod recovery;

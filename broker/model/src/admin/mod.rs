//! The state of the cluster as a whole: which nodes hold each group, restores and holds.
//!
//! It may use `base`.

pub mod layout;
pub mod recovery;

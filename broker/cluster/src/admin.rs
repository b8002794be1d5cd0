//! Changes to the cluster as a whole: its formation, members, format version and hold.
//!
//! It may use `node`, `routing`, `group`, `peer`, `membership`, `raft` and `waiting`.

pub(crate) mod change;
pub(crate) mod formation;
pub(crate) mod hold;
pub(crate) mod removed;
pub(crate) mod version;

//! The progress of background work: cursors, redrives and the state that long jobs share.
//!
//! It may use `messaging`, `base` and `limit`.

pub mod cursor;
pub mod job;
pub mod redrive;

//! Moves of queues and topics between groups. Owns the progress of each move on both sides.
//!
//! The source freezes the resource before its rows are copied, so at most one group serves it. The
//! target applies each part once and in order, so a part can be sent again safely. The source
//! deletes its rows only after the catalog has ended the move.
//!
//! May use every folder that has rows to move.

mod footprint;
pub(crate) mod queue;
pub(crate) mod topic;

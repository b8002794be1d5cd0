//! The other nodes, over the transport.
//!
//! ```text
//! peers     four connections to each peer, so that no vote waits behind a snapshot
//! message   what requests and answers say
//! network   the peers as openraft wants them
//! held      news of what is committed, until entries go anyway
//! snapshot  snapshots on their way to a peer
//! ```
//!
//! This folder may use `membership` and `raft`.

mod held;
pub(crate) mod message;
pub(crate) mod network;
pub(crate) mod peers;
pub(crate) mod snapshot;

//! Connections and Raft messages to the other nodes.
//!
//! ```text
//! peers     four connections to each peer, so that no vote waits behind a snapshot
//! records   what the polls of each member have shown
//! message   the wire format of requests and responses
//! network   openraft's network traits
//! held      delays commit notifications until the next entries are sent
//! snapshot  sends snapshots to a peer
//! ```
//!
//! This folder may use `membership` and `raft`.

mod held;
pub(crate) mod message;
pub(crate) mod network;
pub(crate) mod peers;
pub(crate) mod records;
pub(crate) mod snapshot;

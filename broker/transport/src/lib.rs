//! The transport between nodes: frames, connections, and requests with their answers, many at a
//! time.
//!
//! ```text
//! frame       what goes over a connection: a header with length and checksum, and a body
//! guard       encryption, as the application provides it
//! connection  the side that connects: says hello, sends requests, waits for answers
//! link        a connection to one peer that is made again whenever it is lost
//! listener    the side that listens: asks its [`Admission`] who may come in, and gives each peer
//!             that may a [`Handler`]
//! requests    the requests of one peer that are under way
//! ```
//!
//! The crate is not aware of clusters, groups and commands: hellos, requests and answers are bytes
//! to it. Who a node is, and what a request means, is decided by the application that implements
//! [`Admission`] and [`Handler`].

mod connection;
mod frame;
mod guard;
mod link;
mod listener;
mod liveness;
mod requests;
mod tick;

#[cfg(not(simulation))]
use tokio::net;
#[cfg(simulation)]
use turmoil::net;

pub use connection::{Connection, Greeted, NoAnswer, NoConnection, Sent, greet};
pub use frame::{BODY_BYTES_MAX, VERB_MAX};
pub use guard::{Duplex, Encryption, Guard, Handshake, Secured};
pub use link::Link;
pub use listener::{Admission, Admitted, Caller, Handler, Listener, Request};
pub use requests::{Answer, Answers, Requests};
pub use tick::{next_tick, tick_after};

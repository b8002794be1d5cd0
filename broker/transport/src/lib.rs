//! The transport between nodes: multiplexed requests and responses over TCP.
//!
//! ```text
//! frame       the wire format: a header with length and checksum, and a body
//! guard       the interface to the application's encryption
//! connection  the client side: sends the hello and requests, and waits for responses
//! link        a connection to one peer that reconnects automatically
//! listener    the server side: admits peers, and gives each connection a handler
//! requests    the server's requests in flight on one connection
//! liveness    pings, and the detection of dead peers
//! tick        aligns periodic timers, so that an idle node wakes up less often
//! ```
//!
//! The crate knows nothing of clusters, groups or commands: hellos, requests and responses are
//! opaque bytes. The application implements [`Admission`] and [`Handler`] to give them meaning.
//!
//! # Invariants
//! 1. A request is sent at most once, and [`RequestError`] states whether it may have had an
//!    effect.
//! 2. The listener hands no request to the application before it has admitted the peer.
//! 3. Connections, frame sizes, queues and requests in flight are all bounded.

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

pub use connection::{
    ConnectError, Connection, GreetedStream, PendingRequest, RequestError, greet,
};
pub use frame::{BODY_BYTES_MAX, VERB_MAX};
pub use guard::{Duplex, Encryption, Guard, Handshake, SecureStream};
pub use link::Link;
pub use listener::{Admission, AdmittedPeer, Caller, Handler, Listener, Request};
pub use requests::{Requests, Responder, Response};
pub use tick::{next_tick, tick_after};

//! The HTTP server: accepts connections, and passes each request to a route or a protocol adapter.
//!
//! Every response has a request id, and every error of the native API is a problem document. The
//! number of connections, the size of a head, and the time to send a request or read a response are
//! all limited. A handler's panic fails only its own request.

pub(crate) mod acceptor;
pub(crate) mod adapter;
mod connection;
pub(crate) mod gateway;
mod preface;
pub mod request;
pub(crate) mod serve;
pub(crate) mod starting;

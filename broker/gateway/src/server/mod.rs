//! The HTTP server: accepts connections, and passes each request to a route or a protocol adapter.

pub(crate) mod acceptor;
pub(crate) mod adapter;
mod connection;
pub(crate) mod gateway;
mod preface;
pub mod request;
pub(crate) mod serve;
pub(crate) mod starting;

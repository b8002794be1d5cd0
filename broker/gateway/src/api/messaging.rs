//! The handlers on the path of an event: publish, send, receive, settle, and the other message
//! operations.
//!
//! Each handler decodes its request, calls the service, and encodes the result. Authorization and
//! validation belong to the service. Stored events are copied into responses byte for byte.

pub(crate) mod dead_letter;
pub(crate) mod decode;
mod import;
mod leader;
mod link;
mod maintenance;
pub(crate) mod peek;
mod publish;
mod receive;
mod retry;
mod rewind;
pub(crate) mod routes;
mod send;
mod settle;
mod stream;
mod transaction;
mod webhook;

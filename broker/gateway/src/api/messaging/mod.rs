//! The path of an event: publish, send, receive, settle, and the other message operations.

pub(crate) mod dead_letter;
pub(crate) mod decode;
mod import;
mod leader;
mod link;
mod maintenance;
pub(crate) mod peek;
mod publish;
mod receive;
mod rewind;
pub(crate) mod routes;
mod send;
mod settle;
mod stream;
mod transaction;
mod webhook;

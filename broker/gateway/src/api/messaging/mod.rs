//! Queues: their configuration, and the life of a message in them.

mod config;
mod dead_letters;
mod letter;
mod peek;
mod receive;
pub(crate) mod redrives;
mod rewind;
mod secrets;
mod send;
mod settle;
mod stream;
mod transaction;

pub(crate) use config::{DELETE, QueueView, delete, list, put, show};
pub(crate) use dead_letters::{MovedAnswer, PurgedAnswer, RedriveBody, cancel, purge, redrive};
pub(crate) use peek::{PEEK, PeekedMessage, peek};
pub(crate) use receive::{ReceiveAnswer, ReceiveBody, receive};
pub(crate) use rewind::{RewindAnswer, RewindBody, rewind};
pub use secrets::seal_push_headers;
pub(crate) use send::send;
pub(crate) use settle::{
    AckAnswer, AckBody, ExtendAnswer, ExtendBody, NackAnswer, NackBody, RejectAnswer, RejectBody,
    ack, extend, nack, reject,
};
pub(crate) use stream::{FORMS, STREAM, stream};
pub(crate) use transaction::{
    CommitAnswer, PrepareAnswer, PrepareBody, commit, prepare, roll_back,
};

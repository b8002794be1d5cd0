//! The path of an event: publish, send, receive, settle, and the other message operations.

mod dead_letter;
pub(crate) mod decode;
pub(crate) mod import;
mod maintenance;
mod peek;
pub(crate) mod publish;
mod receive;
mod rewind;
mod send;
mod settle;
mod stream;
mod transaction;

pub(crate) use maintenance::{MovedAnswer, PurgedAnswer, RedriveBody, cancel, purge, redrive};
pub(crate) use peek::{PEEK, PeekedMessage, peek};
pub(crate) use receive::{ReceiveAnswer, ReceiveBody, receive};
pub(crate) use rewind::{RewindAnswer, RewindBody, rewind};
pub(crate) use send::send;
pub(crate) use settle::{
    AckAnswer, AckBody, ExtendAnswer, ExtendBody, NackAnswer, NackBody, RejectAnswer, RejectBody,
    ack, extend, nack, reject,
};
pub(crate) use stream::{FORMS, STREAM, stream};
pub(crate) use transaction::{
    CommitAnswer, PrepareAnswer, PrepareBody, commit, prepare, roll_back,
};

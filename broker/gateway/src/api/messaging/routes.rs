//! The route table of the message operations.
//!
//! The routes are listed in this crate because a handler's future is compiled in the crate that
//! creates its route, and this crate is optimized for speed.

use super::import::{self, ImportResponse, MessageImport, ParkedImport};
use super::link::{self, LinkBatch};
use super::publish::{self, PublishAnswer};
use super::{
    maintenance, peek, receive, retry, rewind, send, settle, stream, transaction, webhook,
};
use crate::http::page::Page;
use crate::http::query::{Kind, Param};
use crate::http::route::{READ_ERRORS, Route, WRITE_ERRORS, delete, get, post};
use millrace_model::config::link::BatchReceipt;

const EXPLAIN: Param = Param {
    name: "explain",
    kind: Kind::Flag,
    about: "Include each subscription's outcome for each event.",
};

const ORDERED: Param = Param {
    name: "ordered",
    kind: Kind::Flag,
    about: "Stop at the first refused event of the batch. Later ones get `not_attempted`.",
};

const SPLIT: Param = Param {
    name: "split",
    kind: Kind::Flag,
    about: "Make an event of each line of JSON in the body, or of each item of a JSON array.",
};

const SUMMARY: Param = Param {
    name: "summary",
    kind: Kind::Flag,
    about: "Respond with counts and the first refusals, within 2 KB. A split of over 1,000 records \
            always does.",
};

/// Error statuses of the deletion of one message.
const CANCEL_ERRORS: &[u16] = &[400, 404, 409, 429, 500, 503, 504, 507];

/// Error statuses of a stream. It returns 422 for `max_per_key` on a queue that is not FIFO.
const STREAM_ERRORS: &[u16] = &[400, 404, 422, 429, 500, 503, 504, 507];

/// Returns the routes that publish, send, receive and settle messages.
#[must_use]
#[rustfmt::skip]
pub fn messaging_routes() -> Vec<Route> {
    vec![
        post("/v1/topics/{topic}/messages", "publish", publish::publish).query(&[EXPLAIN, ORDERED, SPLIT, SUMMARY]).takes_events().returns::<PublishAnswer<'_>>(200).errors(WRITE_ERRORS),
        post("/v1/topics/{topic}/webhook", "receive_webhook", webhook::accept).takes_webhook().returns::<PublishAnswer<'_>>(200).errors(WRITE_ERRORS),
        get("/v1/queues/{queue}/messages", "peek", peek::peek).query(peek::PARAMS).returns::<Page<peek::PeekedMessage<'_>>>(200).errors(READ_ERRORS),
        post("/v1/queues/{queue}/messages", "send", send::send).query(&[ORDERED, SPLIT, SUMMARY]).takes_events().returns::<PublishAnswer<'_>>(200).errors(WRITE_ERRORS),
        delete("/v1/queues/{queue}/messages/{sequence}", "delete_message", maintenance::cancel).returns_nothing(204).errors(CANCEL_ERRORS),
        delete("/v1/queues/{queue}/rewindable/{sequence}", "delete_rewindable", maintenance::purge_rewindable).returns_nothing(204).errors(CANCEL_ERRORS),
        post("/v1/queues/{queue}/receive", "receive", receive::receive).always_admitted().takes::<receive::ReceiveBody<'_>>(false).returns::<receive::ReceiveAnswer>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/ack", "ack", settle::ack).always_admitted().takes::<settle::AckBody<'_>>(true).returns::<settle::AckAnswer<'_>>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/nack", "nack", settle::nack).always_admitted().takes::<settle::NackBody<'_>>(true).returns::<settle::NackAnswer<'_>>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/release", "release", settle::release).always_admitted().takes::<settle::ReleaseBody<'_>>(true).returns::<settle::ReleaseAnswer<'_>>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/reject", "reject", settle::reject).always_admitted().takes::<settle::RejectBody<'_>>(true).returns::<settle::RejectAnswer<'_>>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/extend", "extend", settle::extend).always_admitted().takes::<settle::ExtendBody<'_>>(true).returns::<settle::ExtendAnswer<'_>>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/rewind", "rewind", rewind::rewind).keyed().takes::<rewind::RewindBody>(true).returns::<rewind::RewindAnswer>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/retry", "retry_now", retry::retry_now).takes::<retry::RetryBody>(false).returns::<retry::RetryAnswer>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/transactions", "prepare", transaction::prepare).keyed().takes::<transaction::PrepareBody<'_>>(true).returns::<transaction::PrepareAnswer>(201).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/transactions/{sequence}/commit", "commit", transaction::commit).returns::<transaction::CommitAnswer>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/transactions/{sequence}/rollback", "roll_back_transaction", transaction::roll_back).returns_nothing(204).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/import", "import_messages", import::messages).takes::<MessageImport<'_>>(true).returns::<ImportResponse>(200).errors(WRITE_ERRORS),
        post("/v1/topics/{topic}/link", "link_to_topic", link::accept).takes::<LinkBatch<'_>>(true).returns::<BatchReceipt>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/link", "link_to_queue", link::accept).takes::<LinkBatch<'_>>(true).returns::<BatchReceipt>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/purge", "purge", maintenance::purge).keyed().returns::<maintenance::PurgedAnswer>(200).errors(WRITE_ERRORS),
        get("/v1/queues/{queue}/stream", "stream", stream::stream).query(stream::PARAMS).returns_text(stream::MEDIA_TYPES).errors(STREAM_ERRORS),
        post("/v1/queues/{queue}/redrive", "redrive", maintenance::redrive).keyed().takes::<maintenance::RedriveBody>(false).returns::<maintenance::MovedAnswer>(200).errors(WRITE_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/parked/import", "import_parked", import::parked).takes::<ParkedImport<'_>>(true).returns::<ImportResponse>(200).errors(WRITE_ERRORS),
    ]
}

//! The routes of the path of an event.
//!
//! They are listed in this crate because the future of a handler is compiled in the crate that
//! creates its route, and this one is optimized for speed.

use super::import::{self, ImportResponse, MessageImport, ParkedImport};
use super::link::{self, LinkBatch};
use super::publish::{self, PublishAnswer};
use super::{maintenance, peek, receive, rewind, send, settle, stream, transaction, webhook};
use crate::http::page::Page;
use crate::http::query::{Kind, Param};
use crate::http::route::{ASK, Route, VERB, delete, get, post};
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

/// Error statuses of the deletion of one message.
const CANCEL: &[u16] = &[400, 404, 409, 429, 500, 503, 504, 507];

/// Error statuses of a stream. It returns 422 for `max_per_key` on a queue that is not FIFO.
const STREAM: &[u16] = &[400, 404, 422, 429, 500, 503, 504, 507];

/// The routes that publish, send, receive and settle messages.
#[must_use]
#[rustfmt::skip]
pub fn messaging_routes() -> Vec<Route> {
    vec![
        post("/v1/topics/{topic}/messages", "publish", publish::publish).query(&[EXPLAIN, ORDERED]).takes_events().gives::<PublishAnswer<'_>>(200).refuses(VERB),
        post("/v1/topics/{topic}/webhook", "receive_webhook", webhook::accept).takes_webhook().gives::<PublishAnswer<'_>>(200).refuses(VERB),
        get("/v1/queues/{queue}/messages", "peek", peek::peek).query(peek::PEEK).gives::<Page<peek::PeekedMessage<'_>>>(200).refuses(ASK),
        post("/v1/queues/{queue}/messages", "send", send::send).query(&[ORDERED]).takes_events().gives::<PublishAnswer<'_>>(200).refuses(VERB),
        delete("/v1/queues/{queue}/messages/{sequence}", "delete_message", maintenance::cancel).gives_nothing(204).refuses(CANCEL),
        post("/v1/queues/{queue}/receive", "receive", receive::receive).never_held_back().takes::<receive::ReceiveBody<'_>>(false).gives::<receive::ReceiveAnswer>(200).refuses(VERB),
        post("/v1/queues/{queue}/ack", "ack", settle::ack).never_held_back().takes::<settle::AckBody<'_>>(true).gives::<settle::AckAnswer<'_>>(200).refuses(VERB),
        post("/v1/queues/{queue}/nack", "nack", settle::nack).never_held_back().takes::<settle::NackBody<'_>>(true).gives::<settle::NackAnswer<'_>>(200).refuses(VERB),
        post("/v1/queues/{queue}/release", "release", settle::release).never_held_back().takes::<settle::ReleaseBody<'_>>(true).gives::<settle::ReleaseAnswer<'_>>(200).refuses(VERB),
        post("/v1/queues/{queue}/reject", "reject", settle::reject).never_held_back().takes::<settle::RejectBody<'_>>(true).gives::<settle::RejectAnswer<'_>>(200).refuses(VERB),
        post("/v1/queues/{queue}/extend", "extend", settle::extend).never_held_back().takes::<settle::ExtendBody<'_>>(true).gives::<settle::ExtendAnswer<'_>>(200).refuses(VERB),
        post("/v1/queues/{queue}/rewind", "rewind", rewind::rewind).keyed().takes::<rewind::RewindBody>(true).gives::<rewind::RewindAnswer>(200).refuses(VERB),
        post("/v1/queues/{queue}/transactions", "prepare", transaction::prepare).keyed().takes::<transaction::PrepareBody<'_>>(true).gives::<transaction::PrepareAnswer>(201).refuses(VERB),
        post("/v1/queues/{queue}/transactions/{sequence}/commit", "commit", transaction::commit).gives::<transaction::CommitAnswer>(200).refuses(VERB),
        post("/v1/queues/{queue}/transactions/{sequence}/rollback", "roll_back_transaction", transaction::roll_back).gives_nothing(204).refuses(VERB),
        post("/v1/queues/{queue}/import", "import_messages", import::messages).takes::<MessageImport<'_>>(true).gives::<ImportResponse>(200).refuses(VERB),
        post("/v1/topics/{topic}/link", "link_to_topic", link::accept).takes::<LinkBatch<'_>>(true).gives::<BatchReceipt>(200).refuses(VERB),
        post("/v1/queues/{queue}/link", "link_to_queue", link::accept).takes::<LinkBatch<'_>>(true).gives::<BatchReceipt>(200).refuses(VERB),
        post("/v1/queues/{queue}/purge", "purge", maintenance::purge).keyed().gives::<maintenance::PurgedAnswer>(200).refuses(VERB),
        get("/v1/queues/{queue}/stream", "stream", stream::stream).query(stream::STREAM).gives_text(stream::FORMS).refuses(STREAM),
        post("/v1/queues/{queue}/redrive", "redrive", maintenance::redrive).keyed().takes::<maintenance::RedriveBody>(false).gives::<maintenance::MovedAnswer>(200).refuses(VERB),
        post("/v1/topics/{topic}/subscriptions/{subscription}/parked/import", "import_parked", import::parked).takes::<ParkedImport<'_>>(true).gives::<ImportResponse>(200).refuses(VERB),
    ]
}

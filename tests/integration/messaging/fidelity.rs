//! Data passes through the broker and its commands unchanged.

mod advice;
mod event_data;
mod forwarding;
mod large_messages;
mod logs;
mod protocols;
mod sqs_attributes;
mod sqs_requests;
mod storage;

use millrace_tests::Client;

/// Posts JSON as text, which a `Value` could not hold unchanged.
#[track_caller]
fn post_text(client: &Client, path: &str, json: &str) {
    client
        .post_as(path, "application/json", json.as_bytes())
        .expect(200);
}

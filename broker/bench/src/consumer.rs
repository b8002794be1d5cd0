//! Receives from a queue and acknowledges the received events, in the native, SQS or CMQ API.

use std::io::{self, Write as _};
use std::time::Instant;

use crate::api::Api;
use crate::compat;
use crate::connection::Connection;
use crate::request::{ReceiveOptions, add_header, write_post};
use crate::response;
use crate::tally::Tally;

/// The media type of the native API.
const JSON: &str = "application/json";

/// The fixed parts of an ack request.
#[derive(Debug)]
struct AckTemplate {
    api: Api,
    route: Route,
    /// The body text before the receipts.
    prefix: String,
    /// The body text after the receipts.
    suffix: &'static str,
}

impl AckTemplate {
    fn new(api: Api, authority: &str, queue_path: &str) -> Self {
        let queue = queue_name(queue_path);
        let route = Route::new(api, queue_path, "ack", "DeleteMessageBatch");
        let (prefix, suffix) = match api {
            Api::Native => ("{\"receipts\":[".to_owned(), "]}"),
            Api::Sqs => {
                let url = compat::queue_url(authority, queue);
                (format!("{{\"QueueUrl\":\"{url}\",\"Entries\":["), "]}")
            }
            Api::Cmq => (compat::cmq_form(authority, "BatchDeleteMessage", queue), ""),
        };
        Self {
            api,
            route,
            prefix,
            suffix,
        }
    }

    /// Appends the receipt at position `index` to the body of an ack.
    fn push(&self, body: &mut Vec<u8>, index: u64, receipt: &[u8]) {
        let comma = if index == 0 { "" } else { "," };
        let written = match self.api {
            Api::Native => write!(body, "{comma}\""),
            Api::Sqs => write!(body, "{comma}{{\"Id\":\"{index}\",\"ReceiptHandle\":\""),
            Api::Cmq => write!(body, "&receiptHandle.{}=", index + 1),
        };
        written.expect("writing to a Vec cannot fail");
        body.extend_from_slice(receipt);
        body.extend_from_slice(match self.api {
            Api::Native => b"\"",
            Api::Sqs => b"\"}",
            Api::Cmq => b"",
        });
    }
}

/// The path and content type of an operation.
#[derive(Debug)]
struct Route {
    path: String,
    content_type: String,
}

impl Route {
    fn new(api: Api, queue_path: &str, native_verb: &str, sqs_action: &str) -> Self {
        let (path, content_type) = match api {
            Api::Native => (format!("{queue_path}/{native_verb}"), JSON.to_owned()),
            Api::Sqs => ("/".to_owned(), compat::sqs_headers(sqs_action)),
            Api::Cmq => (compat::CMQ_PATH.to_owned(), compat::FORM.to_owned()),
        };
        Self { path, content_type }
    }
}

fn queue_name(queue_path: &str) -> &str {
    queue_path.rsplit('/').next().unwrap_or_default()
}

fn receive_request(
    api: Api,
    authority: &str,
    queue_path: &str,
    options: ReceiveOptions,
) -> Vec<u8> {
    let max = options.max;
    let wait_seconds = options.wait_seconds;
    let queue = queue_name(queue_path);
    let Route { path, content_type } = Route::new(api, queue_path, "receive", "ReceiveMessage");

    let body = match api {
        Api::Native => {
            let per_key = match options.max_per_key {
                Some(max_per_key) => format!(",\"max_per_key\":{max_per_key}"),
                None => String::new(),
            };
            format!("{{\"max\":{max},\"wait_seconds\":{wait_seconds}{per_key}}}")
        }
        Api::Sqs => {
            let url = compat::queue_url(authority, queue);
            format!(
                "{{\"QueueUrl\":\"{url}\",\"MaxNumberOfMessages\":{max},\
                 \"WaitTimeSeconds\":{wait_seconds}}}"
            )
        }
        Api::Cmq => {
            let form = compat::cmq_form(authority, "BatchReceiveMessage", queue);
            format!("{form}&numOfMsg={max}&pollingWaitSeconds={wait_seconds}")
        }
    };

    let mut request = Vec::new();
    write_post(
        &mut request,
        authority,
        &path,
        &content_type,
        body.as_bytes(),
    );
    if options.accepts_gzip {
        add_header(&mut request, "\r\naccept-encoding: gzip");
    }
    request
}

/// A receiver of one queue.
#[derive(Debug)]
pub(crate) struct Consumer {
    receive_request: Vec<u8>,
    authority: String,
    acks: AckTemplate,
    /// Reused buffers for the body and the whole request of an ack.
    ack_body: Vec<u8>,
    ack_request: Vec<u8>,
    /// The publish timestamps of the events in the last response.
    stamps: Vec<u64>,
}

impl Consumer {
    pub(crate) fn new(
        api: Api,
        authority: &str,
        queue_path: &str,
        options: ReceiveOptions,
    ) -> Self {
        Self {
            receive_request: receive_request(api, authority, queue_path, options),
            authority: authority.to_owned(),
            acks: AckTemplate::new(api, authority, queue_path),
            ack_body: Vec::new(),
            ack_request: Vec::new(),
            stamps: Vec::new(),
        }
    }

    /// Receives once, acknowledges the events, and returns how many were acknowledged. Counts both
    /// requests, but records no latency. Fails if the connection breaks. An error response is
    /// counted in `tally`, and returns 0.
    pub(crate) async fn take(
        &mut self,
        conn: &mut Connection,
        tally: &mut Tally,
    ) -> io::Result<u64> {
        let received = self.receive(conn, tally).await?;
        if received == 0 {
            return Ok(0);
        }
        self.acknowledge(conn, tally, received).await
    }

    /// Returns the publish timestamps of the events from the last receive.
    pub(crate) fn stamps(&self) -> &[u64] {
        &self.stamps
    }

    /// Receives once, prepares the ack's body, and returns the number of events.
    pub(crate) async fn receive(
        &mut self,
        conn: &mut Connection,
        tally: &mut Tally,
    ) -> io::Result<u64> {
        self.stamps.clear();
        let response = conn.exchange(&self.receive_request).await?;
        if !tally.check_status(response) {
            return Ok(0);
        }
        self.ack_body.clear();
        self.ack_body.extend_from_slice(self.acks.prefix.as_bytes());
        let mut count = 0;
        for receipt in response::receipts(response.body, self.acks.api) {
            self.acks.push(&mut self.ack_body, count, receipt);
            count += 1;
        }
        self.ack_body.extend_from_slice(self.acks.suffix.as_bytes());
        self.stamps.extend(response::stamps(response.body));
        // An empty response is not counted, so that idle polls do not raise the request rate.
        tally.requests += u64::from(count > 0);
        Ok(count)
    }

    /// Acknowledges the `received` events of the last receive, and returns how many succeeded.
    pub(crate) async fn acknowledge(
        &mut self,
        conn: &mut Connection,
        tally: &mut Tally,
        received: u64,
    ) -> io::Result<u64> {
        self.ack_request.clear();
        write_post(
            &mut self.ack_request,
            &self.authority,
            &self.acks.route.path,
            &self.acks.route.content_type,
            &self.ack_body,
        );
        let response = conn.exchange(&self.ack_request).await?;
        if !tally.check_status(response) {
            return Ok(0);
        }

        let acked = match self.acks.api {
            Api::Native => response::acked(response.body),
            Api::Sqs => response::deleted(response.body),
            Api::Cmq if response::is_cmq_success(response.body) => received,
            Api::Cmq => 0,
        };
        if acked != received {
            tally.record_error(|| {
                let excerpt = response::excerpt(response.body);
                format!("{received} receipts, {acked} acknowledged: {excerpt}")
            });
        }

        tally.requests += 1;
        tally.events += acked;
        Ok(acked)
    }
}

/// Calls [`Consumer::take`], and records the latency from the receive to the confirmed ack.
pub(crate) async fn take_timed(
    consumer: &mut Consumer,
    conn: &mut Connection,
    tally: &mut Tally,
) -> io::Result<u64> {
    let began = Instant::now();
    let acked = consumer.take(conn, tally).await?;
    if acked > 0 {
        tally.record_latency(began.elapsed());
    }
    Ok(acked)
}

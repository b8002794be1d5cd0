//! One connection that receives from a queue and acknowledges what it got.

use std::io::{self, Write as _};
use std::time::Instant;

use crate::answer;
use crate::api::Api;
use crate::door;
use crate::request::{Wanted, add_header, write_post};
use crate::tally::Tally;
use crate::wire::Wire;

/// The media type of the broker's own API.
const JSON: &str = "application/json";

/// How events are acknowledged in one API.
#[derive(Debug)]
struct Acks {
    api: Api,
    path: String,
    content_type: String,
    /// The parts of the body before and behind the receipts.
    around: (String, &'static str),
}

impl Acks {
    fn new(api: Api, authority: &str, queue_path: &str) -> Self {
        let queue = name(queue_path);
        let (path, content_type) = route(api, queue_path, ("ack", "DeleteMessageBatch"));
        let around = match api {
            Api::Own => ("{\"receipts\":[".to_owned(), "]}"),
            Api::Sqs => {
                let url = door::queue_url(authority, queue);
                (format!("{{\"QueueUrl\":\"{url}\",\"Entries\":["), "]}")
            }
            Api::Cmq => (door::cmq_form(authority, "BatchDeleteMessage", queue), ""),
        };
        Self {
            api,
            path,
            content_type,
            around,
        }
    }

    fn push(&self, body: &mut Vec<u8>, at: u64, receipt: &[u8]) {
        let comma = if at == 0 { "" } else { "," };
        let (written, behind) = match self.api {
            Api::Own => (write!(body, "{comma}\""), "\""),
            Api::Sqs => {
                let entry = write!(body, "{comma}{{\"Id\":\"{at}\",\"ReceiptHandle\":\"");
                (entry, "\"}")
            }
            Api::Cmq => (write!(body, "&receiptHandle.{}=", at + 1), ""),
        };
        written.expect("memory takes all");
        body.extend_from_slice(receipt);
        body.extend_from_slice(behind.as_bytes());
    }
}

/// The path and content type of an operation, given its names in the native API and in SQS.
fn route(api: Api, queue_path: &str, (own, sqs): (&str, &str)) -> (String, String) {
    match api {
        Api::Own => (format!("{queue_path}/{own}"), JSON.to_owned()),
        Api::Sqs => ("/".to_owned(), door::sqs_type(sqs)),
        Api::Cmq => (door::CMQ_PATH.to_owned(), door::FORM.to_owned()),
    }
}

/// The name of the queue at a path.
fn name(queue_path: &str) -> &str {
    queue_path.rsplit('/').next().unwrap_or_default()
}

fn receive(api: Api, authority: &str, queue_path: &str, wanted: Wanted) -> Vec<u8> {
    let (max, wait_seconds) = (wanted.max, wanted.wait_seconds);
    let queue = name(queue_path);
    let (path, kind) = route(api, queue_path, ("receive", "ReceiveMessage"));
    let body = match api {
        Api::Own => {
            let per_key = wanted
                .max_per_key
                .map(|it| format!(",\"max_per_key\":{it}"));
            let per_key = per_key.unwrap_or_default();
            format!("{{\"max\":{max},\"wait_seconds\":{wait_seconds}{per_key}}}")
        }
        Api::Sqs => {
            let url = door::queue_url(authority, queue);
            format!(
                "{{\"QueueUrl\":\"{url}\",\"MaxNumberOfMessages\":{max},\
                 \"WaitTimeSeconds\":{wait_seconds}}}"
            )
        }
        Api::Cmq => {
            let form = door::cmq_form(authority, "BatchReceiveMessage", queue);
            format!("{form}&numOfMsg={max}&pollingWaitSeconds={wait_seconds}")
        }
    };
    let mut request = Vec::new();
    write_post(&mut request, authority, &path, &kind, body.as_bytes());
    if wanted.accepts_gzip {
        add_header(&mut request, "\r\naccept-encoding: gzip");
    }
    request
}

/// A receiver of one queue.
#[derive(Debug)]
pub(crate) struct Consumer {
    receive: Vec<u8>,
    authority: String,
    acks: Acks,
    /// The body, then the whole request, of the ack under way; kept to be filled again.
    ack_body: Vec<u8>,
    ack: Vec<u8>,
    /// Stamps of the events of the last answer.
    stamps: Vec<u64>,
}

impl Consumer {
    /// A receiver of the queue at this path.
    pub(crate) fn new(api: Api, authority: &str, queue_path: &str, wanted: Wanted) -> Self {
        Self {
            receive: receive(api, authority, queue_path, wanted),
            authority: authority.to_owned(),
            acks: Acks::new(api, authority, queue_path),
            ack_body: Vec::new(),
            ack: Vec::new(),
            stamps: Vec::new(),
        }
    }

    /// Receives once, and acknowledges what came; gives how many events were acknowledged. Both
    /// requests are counted, their latency is not.
    ///
    /// # Errors
    /// When the connection breaks. Refusals are counted, and give 0.
    pub(crate) async fn take(&mut self, wire: &mut Wire, tally: &mut Tally) -> io::Result<u64> {
        let received = self.receive(wire, tally).await?;
        if received == 0 {
            return Ok(0);
        }
        self.acknowledge(wire, tally, received).await
    }

    /// Stamps of the events that the last [`Consumer::take`] or [`Consumer::receive`] got.
    pub(crate) fn stamps(&self) -> &[u64] {
        &self.stamps
    }

    /// Receives once; gives how many events came.
    ///
    /// # Errors
    /// As [`Consumer::take`].
    pub(crate) async fn receive(&mut self, wire: &mut Wire, tally: &mut Tally) -> io::Result<u64> {
        self.stamps.clear();
        let reply = wire.exchange(&self.receive).await?;
        if !tally.judge(reply) {
            return Ok(0);
        }
        self.ack_body.clear();
        let (before, behind) = &self.acks.around;
        self.ack_body.extend_from_slice(before.as_bytes());
        let mut count = 0;
        for receipt in answer::receipts(reply.body, self.acks.api) {
            self.acks.push(&mut self.ack_body, count, receipt);
            count += 1;
        }
        self.ack_body.extend_from_slice(behind.as_bytes());
        self.stamps.extend(answer::stamps(reply.body));
        // An empty answer is not counted, so that idle polls do not raise the request rate.
        tally.requests += u64::from(count > 0);
        Ok(count)
    }

    /// Acknowledges what the last [`Consumer::receive`] got, which was `received` events; gives how
    /// many were.
    ///
    /// # Errors
    /// As [`Consumer::take`].
    pub(crate) async fn acknowledge(
        &mut self,
        wire: &mut Wire,
        tally: &mut Tally,
        received: u64,
    ) -> io::Result<u64> {
        self.ack.clear();
        write_post(
            &mut self.ack,
            &self.authority,
            &self.acks.path,
            &self.acks.content_type,
            &self.ack_body,
        );
        let reply = wire.exchange(&self.ack).await?;
        if !tally.judge(reply) {
            return Ok(0);
        }
        let acked = match self.acks.api {
            Api::Own => answer::acked(reply.body),
            Api::Sqs => answer::deleted(reply.body),
            Api::Cmq if answer::is_done(reply.body) => received,
            Api::Cmq => 0,
        };
        if acked != received {
            tally.error(|| {
                format!(
                    "{received} receipts, {acked} acknowledged: {}",
                    answer::quote(reply.body)
                )
            });
        }
        tally.requests += 1;
        tally.events += acked;
        Ok(acked)
    }
}

/// [`Consumer::take`], with its latency counted: from asking to the confirmed ack.
pub(crate) async fn take_timed(
    consumer: &mut Consumer,
    wire: &mut Wire,
    tally: &mut Tally,
) -> io::Result<u64> {
    let began = Instant::now();
    let acked = consumer.take(wire, tally).await?;
    if acked > 0 {
        tally.latency(began.elapsed());
    }
    Ok(acked)
}

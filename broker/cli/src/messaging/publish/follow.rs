//! `--follow`: sends the lines of a pipe as they come, in order and once each.
//!
//! One request is in flight. It is ordered, so no event overtakes a refused one, and it is repeated
//! with its idempotency key until its outcome is known.

mod lines;

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use hyper::Method;
use millrace_trust::text::BOM;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::signal::unix::{SignalKind, signal};
use uuid::Uuid;

use super::batch::{REQUEST_BYTES_MAX, REQUEST_EVENTS_MAX};
use crate::client::response::{PublishResult, Published};
use crate::client::{Client, Endpoint, Payload};
use crate::failure::{self, Problem, Usage};
use crate::messaging::event::Template;
use crate::messaging::header::Headers;
use crate::output::{self, Output};
use lines::{Line, Lines};

/// The first and the longest pause before a retry.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How often a request is repeated while some of its events are unavailable. A stored result never
/// changes, so after that they get a new key.
const PARTIAL_REPEATS_MAX: u32 = 10;

pub(super) struct Options<'a> {
    /// `None` if each line is a CloudEvent.
    pub(super) template: Option<Template>,
    /// The path of the topic or queue, such as `/topics/orders`.
    pub(super) resource: &'a str,
    pub(super) headers: Headers,
    pub(super) stops_at_rejection: bool,
}

/// A line that is not done yet: its event in JSON, or why it has none.
struct Pending {
    line: u64,
    event: Result<String>,
}

/// Sends the lines of the input, and counts their results.
struct Publisher<'a> {
    client: &'a mut Client,
    endpoint: Endpoint,
    options: Options<'a>,
    /// The lines that are read but neither accepted nor rejected, in order.
    pending: VecDeque<Pending>,
    /// The most events of the next request. It shrinks when a request stops early.
    batch_max: usize,
    /// The pause before the last retry; zero while all is well.
    pause: Duration,
    accepted: u64,
    duplicates: u64,
    deliveries: u64,
    failed: u64,
}

/// Sends standard input until it ends, or the command is stopped.
///
/// # Errors
/// At the end if a line was rejected. At once if no further line can be sent.
pub(super) async fn run(
    client: &mut Client,
    out: Output,
    endpoint: Endpoint,
    options: Options<'_>,
) -> Result<()> {
    check_destination(client, options.resource).await?;

    let mut publisher = Publisher {
        client,
        endpoint: endpoint.query("ordered", Some(true)),
        options,
        pending: VecDeque::new(),
        batch_max: REQUEST_EVENTS_MAX,
        pause: Duration::ZERO,
        accepted: 0,
        duplicates: 0,
        deliveries: 0,
        failed: 0,
    };

    let mut terminated = signal(SignalKind::terminate())?;
    let mut result = tokio::select! {
        result = publisher.send_lines(lines::from_stdin()) => result,
        _ = tokio::signal::ctrl_c() => Ok(()),
        _ = terminated.recv() => Ok(()),
    };

    let Publisher {
        accepted,
        duplicates,
        deliveries,
        failed,
        pending,
        ..
    } = publisher;
    let text = format!("{} accepted", output::count(accepted, "event"));
    out.done(
        &text,
        &json!({"accepted": accepted, "deliveries": deliveries, "failed": failed}),
    )?;
    super::note_duplicates(duplicates);

    if let Some(Pending { line, .. }) = pending.front() {
        failure::note(&format!("line {line} and later ones are not confirmed"));
        result = result.and(Err(anyhow!("the command was interrupted")));
    }
    result?;
    if failed > 0 {
        bail!("rejected: {}", output::count(failed, "line"));
    }
    Ok(())
}

/// Fails for a wrong name or token before a line is read. A publisher may lack `get`, and the
/// broker may start later than the pipe.
async fn check_destination(client: &mut Client, resource: &str) -> Result<()> {
    let (kind, name) = resource[1..].split_once('/').unwrap_or_default();
    match client.get(Endpoint::of(["v1", kind, name])).await {
        Ok(settings) if settings["deduplication_seconds"] == 0 => {
            failure::note("`deduplication_seconds` is 0, so a retry can store a line twice");
        }
        Err(error) => {
            let status = error
                .downcast_ref::<Problem>()
                .map(|problem| problem.status);
            if error.is::<Usage>() || matches!(status, Some(400 | 401 | 404)) {
                return Err(error);
            }
            if status.is_none() {
                note_retry(&format!("{error:#}"));
            }
        }
        Ok(_) => {}
    }
    Ok(())
}

/// Returns the CloudEvent of a line: the line itself, or the event in a message of `receive`.
fn cloud_event(line: &str) -> Result<&str> {
    #[derive(Deserialize)]
    struct Message<'a> {
        #[serde(borrow)]
        event: &'a RawValue,
    }
    match serde_json::from_str::<Message<'_>>(line) {
        // An attribute named `event` cannot be an object.
        Ok(message) if message.event.get().starts_with('{') => Ok(message.event.get()),
        _ if serde_json::from_str::<IgnoredAny>(line).is_ok() => Ok(line),
        _ => bail!("it is not valid JSON; each line must be a whole CloudEvent"),
    }
}

/// Prints the first line of an error. The further lines are advice for a command that has ended.
fn note_retry(why: &str) {
    let cause = output::one_line(why.lines().next().unwrap_or_default());
    failure::note(&format!("{cause}. Retrying"));
}

/// Whether a later attempt can succeed.
fn is_temporary(problem: &Problem) -> bool {
    matches!(problem.status, 408 | 429 | 500..) || problem.code.ends_with("_full")
}

/// The first error of an event that the broker could not handle, rather than refused.
fn first_unavailable(results: &[PublishResult]) -> Option<&Problem> {
    let mut errors = results.iter().filter_map(|result| result.error.as_ref());
    errors.find(|error| matches!(error.status, 500..=504))
}

impl Publisher<'_> {
    /// Alternates between reading lines and sending them, until the input has ended and all are
    /// done.
    async fn send_lines(&mut self, mut lines: Lines) -> Result<()> {
        let mut input_end = None;
        loop {
            // Take the lines that are available, but wait for more only if there is nothing to
            // send.
            while input_end.is_none() && !self.has_full_batch() {
                if lines.is_empty() && !self.pending.is_empty() {
                    break;
                }
                match lines.recv().await {
                    Some(Ok(lines)) => lines.into_iter().for_each(|line| self.add(line)),
                    Some(Err(error)) => input_end = Some(Err(error)),
                    None => input_end = Some(Ok(())),
                }
            }

            match self.pending.front() {
                None => return input_end.unwrap_or(Ok(())),
                Some(Pending {
                    event: Err(error), ..
                }) => self.reject(&error.to_string())?,
                Some(_) => self.send_batch().await?,
            }
        }
    }

    fn has_full_batch(&self) -> bool {
        let sizes = self
            .pending
            .iter()
            .flat_map(|pending| &pending.event)
            .map(String::len);
        self.pending.len() >= REQUEST_EVENTS_MAX || sizes.sum::<usize>() >= REQUEST_BYTES_MAX
    }

    /// Converts a line to an event, and adds it to the pending ones. A blank line is skipped.
    fn add(&mut self, (line, bytes): Line) {
        let Some(bytes) = bytes else {
            let event = Err(anyhow!("it is longer than {} MiB", REQUEST_BYTES_MAX >> 20));
            self.pending.push_back(Pending { line, event });
            return;
        };

        let text = str::from_utf8(&bytes).map(|text| text.trim_start_matches(BOM));
        let event = match (text, &self.options.template) {
            (Ok(text), _) if text.trim().is_empty() => return,
            (Ok(text), Some(template)) => template.event(text),
            (Ok(text), None) => cloud_event(text).map(str::to_owned),
            (Err(_), _) => Err(anyhow!("it is not UTF-8 text")),
        };
        self.pending.push_back(Pending { line, event });
    }

    /// Gives up the first pending line. Fails if a rejection is to end the command.
    fn reject(&mut self, why: &str) -> Result<()> {
        let line = self.pending.front().map_or(0, |pending| pending.line);
        let text = format!("line {line} was rejected: {}", output::one_line(why));
        self.failed += 1;
        if self.options.stops_at_rejection {
            bail!(text);
        }
        failure::note(&text);
        self.pending.pop_front();
        Ok(())
    }

    /// Sends the first pending events, and removes those that are done.
    async fn send_batch(&mut self) -> Result<()> {
        let (count, body) = self.next_batch();
        let results = match self.request(body.into()).await? {
            Ok(results) if results.len() == count => results,
            Ok(_) => bail!("the response does not have a result for each event"),
            Err(too_large) if count == 1 => return self.reject(&too_large.detail),
            Err(_too_large) => {
                self.batch_max = count / 2;
                return Ok(());
            }
        };

        let accepted = self.remove_accepted(&results);
        let first_error = results.into_iter().find_map(|result| result.error);

        // The next batch is twice as large as what went through.
        let passed = if first_error.is_some() {
            accepted
        } else {
            self.batch_max
        };
        self.batch_max = (2 * passed).clamp(1, REQUEST_EVENTS_MAX);

        // The first error is that of the line which is now the first pending one.
        match first_error {
            Some(problem) if is_temporary(&problem) => self.back_off(&problem.detail).await,
            Some(problem) => self.reject(&format!("{} ({})", problem.detail, problem.code))?,
            None => {
                if !self.pause.is_zero() {
                    failure::note("the broker accepts events again");
                }
                self.pause = Duration::ZERO;
            }
        }
        Ok(())
    }

    /// The number of events in the next request, and its body. It ends before an invalid line.
    fn next_batch(&self) -> (usize, String) {
        let candidates = self.pending.iter().take(self.batch_max);
        let mut events = Vec::new();
        let mut bytes = 0;
        for event in candidates.map_while(|pending| pending.event.as_ref().ok()) {
            bytes += event.len() + 1;
            if bytes > REQUEST_BYTES_MAX && !events.is_empty() {
                break;
            }
            events.push(event.as_str());
        }
        (events.len(), format!("[{}]", events.join(",")))
    }

    /// Counts the accepted events of a request and removes their lines. Returns their number.
    fn remove_accepted(&mut self, results: &[PublishResult]) -> usize {
        // A partitioned queue can accept events after a refused one.
        let mut refused = Vec::new();
        for (pending, result) in self.pending.drain(..results.len()).zip(results) {
            if result.error.is_some() {
                refused.push(pending);
            } else {
                self.accepted += 1;
                self.duplicates += u64::from(result.duplicate);
                self.deliveries += result.deliveries.unwrap_or(0);
            }
        }

        let accepted = results.len() - refused.len();
        for pending in refused.into_iter().rev() {
            self.pending.push_front(pending);
        }
        accepted
    }

    /// Repeats a request, with one idempotency key, until its events have results. The inner error
    /// is that of a request that is too large.
    async fn request(
        &mut self,
        body: hyper::body::Bytes,
    ) -> Result<Result<Vec<PublishResult>, Problem>> {
        let key = Uuid::now_v7().to_string();
        let mut partial_repeats = 0;
        loop {
            let mut headers = self.options.headers.pairs();
            headers.push(("content-type", "application/cloudevents-batch+json"));
            headers.push(("idempotency-key", &key));
            let endpoint = self.endpoint.clone();
            let payload = Payload::bytes(body.clone());
            let exchange = self
                .client
                .exchange(Method::POST, endpoint, &headers, payload);
            let response = match exchange.await {
                Ok(response) => response,
                Err(error) if error.is::<Usage>() => return Err(error),
                Err(error) => {
                    self.back_off(&format!("{error:#}")).await;
                    continue;
                }
            };

            let published = serde_json::from_slice::<Published>(&response.body);
            let retry_reason = match published.map(|published| published.messages) {
                // The request succeeded, but the outcome of some of its events may be unknown.
                Ok(results) if response.status.is_success() => match first_unavailable(&results) {
                    Some(problem) if partial_repeats < PARTIAL_REPEATS_MAX => {
                        partial_repeats += 1;
                        problem.detail.clone()
                    }
                    _ => return Ok(Ok(results)),
                },
                // The request failed. Its response may still have a result for each event.
                results => {
                    let problem = Problem::read(response.status.as_u16(), &response.body);
                    if !is_temporary(&problem) {
                        return match results {
                            Ok(results) => Ok(Ok(results)),
                            Err(_) if problem.status == 413 => Ok(Err(problem)),
                            Err(_) => Err(problem.into()),
                        };
                    }
                    // An earlier attempt may have been stored, so the key must stay.
                    problem.detail
                }
            };
            self.back_off(&retry_reason).await;
        }
    }

    /// Pauses before a retry, twice as long each time. Only the first retry in a row is reported.
    async fn back_off(&mut self, why: &str) {
        if self.pause.is_zero() {
            note_retry(why);
        }
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        tokio::time::sleep(self.pause).await;
    }
}

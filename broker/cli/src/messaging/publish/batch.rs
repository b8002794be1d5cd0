//! Sends a file of CloudEvents in requests that are as large as the API allows.
//!
//! The *batch* is the whole file, and a *chunk* is the part of it that one request carries. An
//! event's *index* counts from 0, as in the JSON output, and its *number* from 1, as in texts. So
//! `--skip N` resumes at index N, which is after the event with number N.

use std::ops::Range;
use std::path::Path;

use anyhow::{Result, anyhow, bail};
use hyper::Method;
use millrace_trust::text;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::client::response::{PublishResult, Published, decode};
use crate::client::{Client, Endpoint, Payload};
use crate::failure::{self, Problem, Usage};
use crate::input::json_file;
use crate::messaging::header::Headers;
use crate::output::{self, Output};

/// The API's limit on the events of one request.
pub(super) const REQUEST_EVENTS_MAX: usize = 1000;

/// The most bytes of one request. The API allows 4 MiB; the margin is for brokers with a lower
/// setting.
pub(super) const REQUEST_BYTES_MAX: usize = 3 * 1024 * 1024;

/// The most rejections that are listed with their errors. The rest are only counted.
const SHOWN_MAX: usize = 10;

/// The events to send.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) file: &'a Path,
    /// How many events to leave out at its start.
    pub(super) skip: usize,
    /// Whether the first rejection ends the batch.
    pub(super) is_ordered: bool,
}

/// The results of the events that were sent so far.
#[derive(Debug, Default)]
struct Totals {
    accepted: u64,
    /// The accepted events that were not stored again.
    duplicates: u64,
    deliveries: u64,
    failed: u64,
    /// The first errors, each with the index of its event.
    errors: Vec<(usize, Problem)>,
    /// The indexes of all rejected events.
    rejected: Vec<Range<usize>>,
    /// The indexes of the events that an ordered request did not try.
    unattempted: Vec<usize>,
    /// Whether the last request had a temporary rejection, such as a full queue.
    is_backed_up: bool,
}

/// Sends every event of the file, with a progress bar, and reports how many were accepted.
///
/// # Errors
/// After the whole file if an event was rejected. At once if the broker is unreachable, or if later
/// events could overtake rejected ones with the same key.
pub(super) async fn post(
    client: &mut Client,
    out: Output,
    endpoint: &Endpoint,
    source: Source<'_>,
    headers: &Headers,
) -> Result<()> {
    let Source { file, skip, .. } = source;
    let (name, text) = if file.as_os_str() == "-" {
        (text::STDIN.to_owned(), text::read_stdin()?)
    } else {
        (file.display().to_string(), text::read(file)?)
    };
    let events = json_file::values(&name, &text)?;
    let Some(rest) = events.get(skip..) else {
        let count = output::count(events.len() as u64, "event");
        let text = format!("--skip {skip}: {name} has only {count}");
        return Err(Usage::new(text).into());
    };

    let bar = output::progress(rest.len() as u64, "events", "sending");
    let mut totals = Totals::default();
    let mut start_index = skip;
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    for chunk in chunks(rest) {
        let result = tokio::select! {
            result = totals.send(client, endpoint, chunk, start_index, headers) => result,
            _ = &mut interrupt => Err(anyhow!("the batch was interrupted")),
        };
        let end_index = start_index + chunk.len();

        // Stop if the request has no result. A file that fits into one request needs no advice.
        if result.is_err() && chunk.len() < events.len() {
            bar.finish_and_clear();
            failure::note(&totals.unknown_outcome_advice(start_index..end_index, events.len()));
        }
        result?;
        bar.inc(chunk.len() as u64);

        // Stop an ordered batch at its first rejection.
        if source.is_ordered && totals.failed > 0 {
            bar.finish_and_clear();
            failure::note(&totals.ordered_rejection_advice(end_index));
            break;
        }

        // Stop after a temporary rejection if later events could overtake those with the same key.
        let was_backed_up = std::mem::take(&mut totals.is_backed_up);
        if was_backed_up && end_index < events.len() && may_have_partition_keys(chunk) {
            bar.finish_and_clear();
            failure::note(&totals.backpressure_advice(end_index));
            break;
        }
        start_index = end_index;
    }

    bar.finish_and_clear();
    totals.report(out)
}

/// Searches the events' text for the attribute, without parsing them. A false match in the data
/// only stops the batch early.
fn may_have_partition_keys(events: &[&RawValue]) -> bool {
    events
        .iter()
        .any(|event| event.get().contains("\"partitionkey\""))
}

fn chunks<'a, 't>(events: &'a [&'t RawValue]) -> impl Iterator<Item = &'a [&'t RawValue]> {
    json_file::batches(events, REQUEST_EVENTS_MAX, REQUEST_BYTES_MAX, |event| event)
}

impl Totals {
    /// Sends one request, and records its results.
    async fn send(
        &mut self,
        client: &mut Client,
        endpoint: &Endpoint,
        events: &[&RawValue],
        first_index: usize,
        headers: &Headers,
    ) -> Result<()> {
        let body = serde_json::to_vec(events)?;
        let mut request_headers = vec![("content-type", "application/cloudevents-batch+json")];
        // Each request needs its own key, which must be the same when the file is sent again.
        let key = headers.get("idempotency-key").unwrap_or_default();
        let key = format!("{key}-{first_index}");
        for (name, value) in headers.pairs() {
            let is_key = name == "idempotency-key";
            request_headers.push((name, if is_key { &key } else { value }));
        }

        let body = Payload::bytes(body);
        let response = client.exchange(Method::POST, endpoint.clone(), &request_headers, body);
        let response = response.await?;

        if [500, 502, 504].contains(&response.status.as_u16()) {
            // These events were not rejected: they may be stored.
            return Err(Problem::read(response.status.as_u16(), &response.body).into());
        }

        let json = response.json()?;
        match decode::<Published>(&json) {
            Ok(published) => {
                for (index, result) in published.messages.into_iter().enumerate() {
                    self.record(first_index + index, result);
                }
            }
            Err(error) if response.status.is_success() => return Err(error),
            // The broker has rejected the whole request.
            Err(_) => {
                let problem = decode(&json).unwrap_or_default();
                self.record_rejection(first_index, events.len() as u64, problem);
            }
        }
        Ok(())
    }

    fn record(&mut self, index: usize, result: PublishResult) {
        if let Some(error) = result.error {
            if error.code == "not_attempted" {
                self.unattempted.push(index);
                return;
            }
            self.record_rejection(index, 1, error);
            return;
        }

        self.accepted += 1;
        self.duplicates += u64::from(result.duplicate);
        self.deliveries += result.deliveries.unwrap_or(0);
    }

    fn record_rejection(&mut self, index: usize, count: u64, error: Problem) {
        self.failed += count;
        self.is_backed_up |= matches!(error.status, 429 | 503 | 507)
            || error.code.ends_with("_full")
            || error.code == "rate_limited";

        let end = index + usize::try_from(count).expect("events of one request");
        match self.rejected.last_mut() {
            Some(last) if last.end == index => last.end = end,
            _ => self.rejected.push(index..end),
        }
        if self.errors.len() < SHOWN_MAX {
            self.errors.push((index, error));
        }
    }

    /// Explains how to resume after a temporary rejection stopped the batch before `next_index`.
    fn backpressure_advice(&self, next_index: usize) -> String {
        let how = match &self.rejected[..] {
            [only] if only.end == next_index => format!("resume with `--skip {}`", only.start),
            _ => format!("send the rejected ones again, then resume with `--skip {next_index}`"),
        };
        format!(
            "stopped after event {next_index}, so that later events with the same key do not \
             overtake the rejected ones; when the destination accepts events again, {how}"
        )
    }

    /// Explains how to resume an ordered batch whose last request ended before `next_index`.
    fn ordered_rejection_advice(&self, next_index: usize) -> String {
        let rejected_index = self
            .rejected
            .first()
            .map_or(next_index, |range| range.start);
        let unsent_count = self.failed + self.unattempted.len() as u64;
        // If every event from the first rejection on is unsent, a single `--skip` resumes.
        let is_rest_unsent = unsent_count == (next_index - rejected_index) as u64;
        if is_rest_unsent {
            let rejected_number = rejected_index + 1;
            return format!(
                "stopped at event {rejected_number}; remove the cause and resume with \
                 `--skip {rejected_index}`, or leave that event out with `--skip {rejected_number}`"
            );
        }
        // Other partitions have accepted later events.
        let rejected = self.rejected.iter().cloned().flatten();
        let unsent_indexes = rejected.chain(self.unattempted.iter().copied());
        let unsent_numbers = Vec::from_iter(unsent_indexes.map(|index| (index + 1).to_string()));
        format!(
            "stopped after event {next_index}; send these events again, then resume with \
             `--skip {next_index}`: {}",
            unsent_numbers.join(", ")
        )
    }

    /// Explains which events are stored, and how to resume, if the request for `pending` has no
    /// result.
    ///
    /// The idempotency key of a request includes the index of its first event. Any other `--skip`
    /// than the advised one therefore changes the key, and the broker cannot detect the duplicates.
    fn unknown_outcome_advice(&self, pending: Range<usize>, total: usize) -> String {
        let Range { start, end } = pending;
        let Self {
            accepted, failed, ..
        } = self;
        let rejected = match failed {
            0 => String::new(),
            _ => format!(
                "\nresuming does not send these again:\n{}",
                self.rejections()
            ),
        };
        format!(
            "the first {start} of {total} events are done ({accepted} accepted and {failed} rejected \
             in this run)\nevents {} to {end} may have been stored; the later ones were not sent\n\
             resume with `--skip {start}`, which stores those twice unless both runs have the same \
             --idempotency-key and the destination's `deduplication_seconds` have not passed; with \
             another number, the key does not protect them{rejected}",
            start + 1
        )
    }

    fn report(self, out: Output) -> Result<()> {
        let errors = self.errors.iter();
        let errors = Vec::from_iter(errors.map(|(index, error)| error_json(*index, error)));
        let json = json!({
            "accepted": self.accepted, "deliveries": self.deliveries, "failed": self.failed,
            "errors": errors,
        });

        let events = output::count(self.accepted, "event");
        let deliveries = output::count(self.deliveries, "delivery");
        out.done(&format!("{events} accepted, {deliveries}"), &json)?;
        super::note_duplicates(self.duplicates);
        if self.failed == 0 {
            return Ok(());
        }
        bail!(self.rejections())
    }

    /// Lists the first errors. If more events were rejected, it adds the numbers of all of them.
    fn rejections(&self) -> String {
        let mut text = format!("rejected: {}", output::count(self.failed, "event"));
        for (index, error) in &self.errors {
            let number = index + 1;
            let Problem { detail, code, .. } = error;
            let place = match output::one_line(error.pointer.as_deref().unwrap_or_default()) {
                pointer if pointer.is_empty() => pointer,
                pointer => format!(", at {pointer}"),
            };
            text.push_str(&format!(
                "\n  event {number} of the file{place}: {detail} ({code})"
            ));
        }
        if self.failed > self.errors.len() as u64 {
            let ranges = Vec::from_iter(self.rejected.iter().map(|range| match range.len() {
                1 => range.end.to_string(),
                _ => format!("{} to {}", range.start + 1, range.end),
            }));
            text.push_str(&format!("\n  all of them: {}", ranges.join(", ")));
        }
        text
    }
}

/// Converts an error for JSON output. The response of a proxy may have neither code nor detail.
fn error_json(index: usize, error: &Problem) -> Value {
    let [code, detail] =
        [&error.code, &error.detail].map(|text| (!text.is_empty()).then_some(text));
    let mut json = json!({ "event": index, "code": code, "detail": detail });
    if let Some(pointer) = &error.pointer {
        json["pointer"] = json!(pointer);
    }
    json
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::client::scripted::{Scripted, reply};
    use crate::output::OutputForm;

    #[test]
    fn the_advice_to_resume_names_all_rejected_events() {
        let mut totals = Totals::default();
        for (index, count) in [(4, 1), (1_500, 500), (2_000, 1)] {
            totals.record_rejection(index, count, Problem::default());
        }
        let text = totals.unknown_outcome_advice(3_000..4_000, 5_000);
        assert!(text.ends_with("all of them: 5, 1501 to 2001"), "{text}");
    }

    fn split(text: &str) -> Result<Vec<&RawValue>> {
        json_file::values("events", text)
    }

    #[tokio::test]
    async fn every_event_is_sent_and_rejections_are_reported_at_the_end() {
        let first = r#"{"messages":[{"id":"1","sequence":1,"deliveries":2},{"error":{"code":"x","detail":"no"}}]}"#;
        let server = Scripted::start(vec![reply(200, first)]).await;
        let mut client = Client::new(&server.url).expect("a URL");
        let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
        file.write_all(b"{\"id\":\"1\"}\n{\"id\":\"2\"}\n")
            .expect("written");
        let mut headers = Headers::default();
        headers
            .insert("--idempotency-key", "idempotency-key", "k".to_owned())
            .expect("given once");
        let out = Output::new(OutputForm::Json);
        let source = Source {
            file: file.path(),
            skip: 0,
            is_ordered: false,
        };
        let result = post(&mut client, out, &Endpoint::of(["v1"]), source, &headers).await;
        let error = result.expect_err("one was refused").to_string();
        assert!(
            error.contains("rejected: 1 event\n") && error.contains("event 2 of"),
            "{error}"
        );
        let request = &server.requests()[0];
        for part in ["application/cloudevents-batch+json", "idempotency-key: k-0"] {
            assert!(request.head.contains(part), "{}", request.head);
        }
        assert_eq!(request.json(), json!([{"id": "1"}, {"id": "2"}]));
    }

    #[test]
    fn lines_and_arrays_are_split_alike() {
        let lines = split("{\"id\":\"1\"}\n\n{\"id\":\"2\"}\n").expect("lines");
        let array = split(" [{\"id\":\"1\"}, {\"id\":\"2\"}]").expect("an array");
        assert_eq!(
            lines.iter().map(|e| e.get()).collect::<Vec<_>>(),
            array.iter().map(|e| e.get()).collect::<Vec<_>>()
        );
        let error = split("{\"id\":\"1\"}\nnonsense\n").expect_err("line 2");
        assert!(error.to_string().contains("line 2"), "{error}");
    }

    #[test]
    fn requests_keep_both_limits() {
        let sizes = |text: String| {
            let events = split(&text).expect("events");
            Vec::from_iter(chunks(&events).map(<[_]>::len))
        };
        let event = |bytes: usize| format!("\"{}\"\n", "x".repeat(bytes));
        assert_eq!(sizes("{}\n".repeat(2500)), [1000, 1000, 500]);
        assert_eq!(sizes(event(REQUEST_BYTES_MAX / 2).repeat(3)), [1, 1, 1]);
        assert_eq!(sizes(event(REQUEST_BYTES_MAX * 2).repeat(2)), [1, 1]);
    }

    #[test]
    fn results_are_counted_one_by_one() {
        let mut totals = Totals::default();
        let accepted = json!({"id": "1", "sequence": 1, "deliveries": 2});
        let rejected = json!({"id": "2", "error": {"code": "schema_violation", "detail": "no"}});
        totals.record(0, decode(&accepted).expect("a result"));
        totals.record(1, decode(&rejected).expect("a result"));
        assert_eq!(
            (totals.accepted, totals.deliveries, totals.failed),
            (1, 2, 1)
        );
        assert_eq!(totals.errors[0].0, 1);
        let expected = json!({"event": 1, "code": null, "detail": null});
        assert_eq!(error_json(1, &Problem::default()), expected);
    }
}

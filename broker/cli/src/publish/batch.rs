//! A file of CloudEvents, sent in requests as large as the contract allows.

use std::path::Path;

use anyhow::{Result, bail};
use hyper::Method;
use millrace_trust::text;
use serde_json::json;
use serde_json::value::RawValue;

use crate::client::{Client, Endpoint, Payload};
use crate::failure::Problem;
use crate::header::Headers;
use crate::json_file;
use crate::output::{self, Output};
use crate::response::{PublishResult, Published, decode};

/// Most events of one request (the contract's limit).
const REQUEST_EVENTS_MAX: usize = 1000;

/// Most bytes of one request: the contract's limit of 4 MiB, less some room for the brackets and
/// for a lower setting.
const REQUEST_BYTES_MAX: usize = 3 * 1024 * 1024;

/// Refusals that are shown one by one; the rest is only counted.
const SHOWN_MAX: usize = 10;

/// What became of the events so far.
#[derive(Debug, Default)]
struct Tally {
    accepted: u64,
    deliveries: u64,
    failed: u64,
    /// The first errors, each with the index of its event.
    errors: Vec<(usize, Problem)>,
}

/// Sends every event of the file, with a progress bar, and reports how many were accepted.
///
/// # Errors
/// When one was refused, after all were tried; at once when the broker cannot be reached.
pub(super) async fn post(
    client: &mut Client,
    out: Output,
    endpoint: &Endpoint,
    file: &Path,
    headers: &Headers,
) -> Result<()> {
    let (name, text) = if file.as_os_str() == "-" {
        (text::STDIN.to_owned(), text::read_stdin()?)
    } else {
        (file.display().to_string(), text::read(file)?)
    };
    let events = json_file::values(&name, &text)?;
    let bar = output::progress(events.len() as u64, "events", "sending");
    let mut tally = Tally::default();
    let mut first = 0;
    while first < events.len() {
        let end = first + take(&events[first..]);
        tally
            .request(client, endpoint, &events[first..end], first, headers)
            .await?;
        bar.inc((end - first) as u64);
        first = end;
    }
    bar.finish_and_clear();
    tally.report(out)
}

/// How many of these events go into the next request; one too large for any goes alone, for the
/// broker to refuse.
fn take(events: &[&RawValue]) -> usize {
    let mut bytes = 0;
    for (count, event) in events.iter().take(REQUEST_EVENTS_MAX).enumerate() {
        bytes += event.get().len() + 1;
        if bytes > REQUEST_BYTES_MAX && count > 0 {
            return count;
        }
    }
    events.len().min(REQUEST_EVENTS_MAX)
}

impl Tally {
    async fn request(
        &mut self,
        client: &mut Client,
        endpoint: &Endpoint,
        events: &[&RawValue],
        first: usize,
        headers: &Headers,
    ) -> Result<()> {
        let body = serde_json::to_vec(events)?;
        let mut all = vec![(
            "content-type",
            "application/cloudevents-batch+json".to_owned(),
        )];
        // Each request of the file needs a key of its own, the same one when the file is sent
        // again.
        all.extend(headers.pairs().into_iter().map(|(name, value)| match name {
            "idempotency-key" => (name, format!("{value}-{first}")),
            other => (other, value.to_owned()),
        }));
        let all: Vec<_> = all
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let answer = client
            .exchange(Method::POST, endpoint.clone(), &all, Payload::bytes(body))
            .await?;
        match decode::<Published>(&answer.json()?) {
            Ok(published) => {
                for (at, result) in published.messages.into_iter().enumerate() {
                    self.count(first + at, result);
                }
            }
            Err(error) if answer.status.is_success() => return Err(error),
            Err(_) => {
                let problem = Problem::read(answer.status.as_u16(), &answer.body);
                self.refused(first, events.len() as u64, problem);
            }
        }
        Ok(())
    }

    fn count(&mut self, index: usize, result: PublishResult) {
        if let Some(error) = result.error {
            return self.refused(index, 1, error);
        }
        self.accepted += 1;
        self.deliveries += result.deliveries.unwrap_or(0);
    }

    fn refused(&mut self, index: usize, count: u64, error: Problem) {
        self.failed += count;
        if self.errors.len() < SHOWN_MAX {
            self.errors.push((index, error));
        }
    }

    fn report(self, out: Output) -> Result<()> {
        let errors = Vec::from_iter(self.errors.iter().map(|(index, error)| {
            let mut shown = json!({ "event": index, "code": error.code, "detail": error.detail });
            if let Some(pointer) = &error.pointer {
                shown["pointer"] = json!(pointer);
            }
            shown
        }));
        let json = json!({
            "accepted": self.accepted, "deliveries": self.deliveries, "failed": self.failed,
            "errors": errors,
        });
        out.done(
            &format!(
                "{} accepted, {}",
                output::count(self.accepted, "event"),
                output::count(self.deliveries, "delivery")
            ),
            &json,
        )?;
        if self.failed == 0 {
            return Ok(());
        }
        let mut text = format!("rejected: {}", output::count(self.failed, "event"));
        for (index, error) in &self.errors {
            // People count from 1, and programs read the JSON.
            let (number, detail, code) = (index + 1, &error.detail, &error.code);
            let place = match output::one_line(error.pointer.as_deref().unwrap_or_default()) {
                pointer if pointer.is_empty() => pointer,
                pointer => format!(", at {pointer}"),
            };
            text.push_str(&format!(
                "\n  event {number} of the file{place}: {detail} ({code})"
            ));
        }
        bail!(text)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::client::scripted::{Scripted, reply};
    use crate::output::OutputForm;

    fn split(text: &str) -> Result<Vec<&RawValue>> {
        json_file::values("events", text)
    }

    #[tokio::test]
    async fn every_event_is_sent_and_refusals_are_told_at_the_end() {
        let first = r#"{"messages":[{"id":"1","sequence":1,"deliveries":2},{"error":{"code":"x","detail":"no"}}]}"#;
        let server = Scripted::start(vec![reply(200, first)]).await;
        let mut client = Client::new(&server.url).expect("a URL");
        let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
        file.write_all(b"{\"id\":\"1\"}\n{\"id\":\"2\"}\n")
            .expect("written");
        let mut headers = Headers::default();
        headers
            .give("--idempotency-key", "idempotency-key", "k".to_owned())
            .expect("given once");
        let out = Output::new(OutputForm::Json);
        let result = post(
            &mut client,
            out,
            &Endpoint::of(["v1"]),
            file.path(),
            &headers,
        )
        .await;
        let error = result.expect_err("one was refused").to_string();
        assert!(
            error.contains("rejected: 1 event\n") && error.contains("event 2 of"),
            "{error}"
        );
        let asked = &server.requests()[0];
        assert!(
            asked.head.contains("application/cloudevents-batch+json"),
            "{}",
            asked.head
        );
        assert!(
            asked.head.contains("idempotency-key: k-0"),
            "{}",
            asked.head
        );
        assert_eq!(asked.json(), json!([{"id": "1"}, {"id": "2"}]));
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
        let small = "{}\n".repeat(2500);
        let events = split(&small).expect("events");
        assert_eq!(
            (take(&events), take(&events[1000..]), take(&events[2000..])),
            (1000, 1000, 500)
        );
        let large = format!("\"{}\"\n", "x".repeat(REQUEST_BYTES_MAX / 2)).repeat(3);
        let events = split(&large).expect("events");
        assert_eq!(take(&events), 1);
        let too_large = format!("\"{}\"\n", "x".repeat(REQUEST_BYTES_MAX * 2)).repeat(2);
        assert_eq!(take(&split(&too_large).expect("events")), 1);
    }

    #[test]
    fn results_are_counted_one_by_one() {
        let mut tally = Tally::default();
        let accepted = json!({"id": "1", "sequence": 1, "deliveries": 2});
        let rejected = json!({"id": "2", "error": {"code": "schema_violation", "detail": "no"}});
        tally.count(0, decode(&accepted).expect("a result"));
        tally.count(1, decode(&rejected).expect("a result"));
        assert_eq!((tally.accepted, tally.deliveries, tally.failed), (1, 2, 1));
        assert_eq!(tally.errors[0].0, 1);
    }
}

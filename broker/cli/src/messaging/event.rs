//! Builds the HTTP request for an event that is given as options.

mod data;
mod template;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use jiff::Timestamp;
use millrace_trust::text;
use uuid::Uuid;

use super::header::Headers;
use crate::client::Payload;
use crate::failure::{self, Usage};
use crate::input::values::Pair;
use crate::output;
use data::Data;
pub(super) use template::Template;

/// One event: its data and its attributes.
#[derive(Debug, Args)]
pub(crate) struct EventArgs {
    /// Event data, such as '{"a": 1}' or hello; `@FILE` reads a file; `-` or no argument reads
    /// standard input
    #[arg(value_name = "DATA", allow_negative_numbers = true)]
    data: Option<String>,
    /// Read the event data from a file; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "data")]
    file: Option<PathBuf>,
    /// Deprecated: use DATA. The text is sent literally, even `-` or `@…`
    #[arg(long = "data", value_name = "TEXT", hide = true, conflicts_with_all = ["data", "file"])]
    text: Option<String>,
    /// Media type of the data [default: detected as JSON, text or binary]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Event type, such as order.placed [default: millrace.message]
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// Event source, such as /shop [default: the topic or queue, such as /topics/orders]
    #[arg(long, value_name = "URI")]
    source: Option<String>,
    /// Event subject, such as order-7
    #[arg(long, value_name = "TEXT")]
    subject: Option<String>,
    /// Event ID [default: generated]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Delay delivery until this time (RFC 3339), such as 2030-01-31T08:00:00Z
    #[arg(long, value_name = "TIME", value_parser = crate::input::values::time())]
    deliver_at: Option<String>,
    /// Deduplication ID, 1 to 128 bytes: only the first event with this ID is accepted within the
    /// deduplication window
    #[arg(long, value_name = "ID")]
    deduplication_id: Option<String>,
    /// Additional attribute, such as tags=a,b, routingkey=order.new.eu or partitionkey=customer-7
    #[arg(long, value_name = "NAME=VALUE")]
    attribute: Vec<Pair>,
    /// Additional HTTP request header
    #[arg(long, value_name = "NAME=VALUE")]
    header: Vec<Pair>,
}

/// The headers and the body of a request that carries one event.
#[derive(Debug)]
pub(crate) struct EventRequest {
    pub(crate) headers: Headers,
    pub(crate) body: Payload,
}

impl EventArgs {
    /// Builds the request. With attributes it uses binary mode, and without them a plain body whose
    /// attributes the broker fills in. A file `*.cloudevent.json`, or data with a CloudEvents
    /// content type, is sent unchanged in structured mode.
    ///
    /// `headers` apply to the whole request. `default_source` is the path of the topic or queue,
    /// such as `/topics/orders`.
    ///
    /// # Errors
    /// When the data cannot be read or is broken JSON, or an attribute or a header is given twice.
    pub(crate) fn request(
        &self,
        mut headers: Headers,
        default_source: &str,
    ) -> Result<EventRequest> {
        let data = self.read()?;
        self.add_to(&mut headers)?;
        let has_attributes = headers
            .pairs()
            .iter()
            .any(|(name, _)| name.starts_with("ce-"));
        let body = match headers.get("content-type") {
            Some(content_type) => data.into_body(content_type),
            None => self.guess(data, &mut headers)?,
        };
        if has_attributes {
            add_default_attributes(&mut headers, default_source)?;
        }
        Ok(EventRequest {
            headers,
            body: Payload::bytes(body),
        })
    }

    /// Returns the file of the data, from `--file` or `@FILE`.
    fn file(&self) -> Option<&Path> {
        let named = self.data.as_deref().and_then(|data| data.strip_prefix('@'));
        self.file.as_deref().or(named.map(Path::new))
    }

    fn read(&self) -> Result<Data> {
        let file = self.file();
        let literal = self
            .data
            .as_ref()
            .filter(|data| file.is_none() && *data != "-");
        if let Some(text) = self.text.as_ref().or(literal) {
            return Ok(Data {
                source: None,
                bytes: text.as_str().into(),
            });
        }

        if let Some(file) = file
            && file.as_os_str() != "-"
        {
            let bytes = text::read_bytes(file);
            let advice = "to send text that starts with @, use standard input";
            let bytes = match &self.data {
                Some(data) => bytes.with_context(|| format!("{data} names a file; {advice}"))?,
                None => bytes?,
            };
            let source = Some(file.display().to_string());
            return Ok(Data { source, bytes });
        }

        if self.data.is_none() && file.is_none() && std::io::stdin().is_terminal() {
            let why =
                "no event data; pass it as an argument, with --file FILE, or on standard input";
            return Err(Usage::new(why).into());
        }
        Ok(Data {
            source: Some(text::STDIN.to_owned()),
            bytes: text::read_stdin_bytes()?,
        })
    }

    /// Adds the headers for `--content-type`, the attributes and `--header`.
    fn add_to(&self, headers: &mut Headers) -> Result<(), Usage> {
        if let Some(content_type) = &self.content_type {
            headers.insert("--content-type", "content-type", content_type.clone())?;
        }
        for (option, name, value) in [
            ("--type", "ce-type", &self.kind),
            ("--source", "ce-source", &self.source),
            ("--subject", "ce-subject", &self.subject),
            ("--id", "ce-id", &self.id),
            ("--deliver-at", "ce-deliverat", &self.deliver_at),
            (
                "--deduplication-id",
                "ce-deduplicationid",
                &self.deduplication_id,
            ),
        ] {
            if let Some(value) = value {
                headers.insert(option, name, encode_header(value))?;
            }
        }
        for pair in &self.attribute {
            let name = format!("ce-{}", pair.name);
            headers.insert("--attribute", &name, encode_header(&pair.value))?;
        }
        for pair in &self.header {
            headers.insert("--header", &pair.name, pair.value.clone())?;
        }
        Ok(())
    }

    /// Detects and sets the content type, and returns the body.
    fn guess(&self, data: Data, headers: &mut Headers) -> Result<Vec<u8>> {
        let (content_type, body) = data.guess()?;
        headers.insert_default("content-type", || content_type.to_owned());
        let Some(argument) = &self.data else {
            return Ok(body);
        };
        if self.file().is_some() || !content_type.starts_with("text/") {
            return Ok(body);
        }
        // The shell has probably removed the quotes from `{"a":1}`.
        if argument.starts_with('{') {
            failure::note(
                "the data is not JSON and is sent as text/plain; put JSON in single quotes, such \
                 as '{\"a\": 1}'",
            );
        } else if Path::new(argument).is_file() {
            let name = output::one_line(argument);
            failure::note(&format!(
                "sending the text {name}; use --file to send the file of that name"
            ));
        }
        Ok(body)
    }
}

/// Fills in the missing attributes with the values that the broker gives to a plain body, so that
/// an event is the same in both modes. Only with an idempotency key do `id` and `time` differ.
fn add_default_attributes(headers: &mut Headers, default_source: &str) -> Result<(), Usage> {
    let content_type = headers.get("content-type").unwrap_or_default();
    if content_type.starts_with("application/cloudevents") {
        return Err(Usage::new(
            "a structured CloudEvent has its own attributes; omit --type, --attribute and similar \
             options",
        ));
    }
    headers.insert_default("ce-specversion", || "1.0".to_owned());
    headers.insert_default("ce-type", || "millrace.message".to_owned());
    headers.insert_default("ce-source", || encode_header(default_source));
    // The broker compares the attributes of requests with the same key, and would refuse a retry
    // with a new id or time.
    if let Some(key) = headers.get("idempotency-key").map(encode_header) {
        headers.insert_default("ce-id", || key);
        return Ok(());
    }
    headers.insert_default("ce-id", || Uuid::now_v7().to_string());
    headers.insert_default("ce-time", || format!("{:.3}", Timestamp::now()));
    Ok(())
}

/// Encodes an attribute as a header value. Space, `"`, `%` and everything but printable ASCII is
/// percent-encoded (CloudEvents HTTP binding, 3.1.3.2).
fn encode_header(value: &str) -> String {
    use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
    const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');
    utf8_percent_encode(value, ENCODED).to_string()
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::parse;

    fn request(line: &[&str]) -> Result<EventRequest> {
        parse::<EventArgs>(line).request(Headers::default(), "/topics/t")
    }

    /// Returns the request's headers as `name: value`.
    fn headers(line: &[&str]) -> Vec<String> {
        let request = request(line).expect("a request");
        let pairs = request.headers.pairs().into_iter();
        pairs
            .map(|(name, value)| format!("{name}: {value}"))
            .collect()
    }

    #[test]
    fn data_alone_is_a_plain_body_of_the_type_that_it_looks_like() {
        for (data, content_type) in [
            ("{\"a\":1}", "application/json"),
            ("-5", "application/json"),
            ("hello", "text/plain; charset=utf-8"),
            ("{a:1}", "text/plain; charset=utf-8"),
            ("", "text/plain; charset=utf-8"),
        ] {
            assert_eq!(headers(&[data]), [format!("content-type: {content_type}")]);
        }
    }

    #[test]
    fn data_with_an_at_sign_in_front_is_a_file() {
        assert_eq!(
            headers(&["@Cargo.toml"]),
            ["content-type: text/plain; charset=utf-8"]
        );
        let error = request(&["@bob hello"]).expect_err("no such file");
        assert!(
            format!("{error:#}").contains("use standard input"),
            "{error:#}"
        );
    }

    #[test]
    fn attributes_make_a_complete_binary_mode_event() {
        let headers = headers(&["x", "--type", "a.b", "--attribute", "tags=ä b"]);
        for name in [
            "ce-type",
            "ce-source",
            "ce-id",
            "ce-time",
            "ce-specversion",
            "ce-tags",
            "content-type",
        ] {
            let start = format!("{name}: ");
            let named = headers.iter().filter(|it| it.starts_with(&start)).count();
            assert_eq!(named, 1, "{name}");
        }
        assert!(
            headers.contains(&"ce-tags: %C3%A4%20b".to_owned()),
            "{headers:?}"
        );
    }

    #[test]
    fn a_request_with_a_key_is_the_same_when_it_is_repeated() {
        let line = ["x", "--type", "a", "--header", "idempotency-key=k 1"];
        let first = headers(&line);
        assert!(first.contains(&"ce-id: k%201".to_owned()), "{first:?}");
        std::thread::sleep(std::time::Duration::from_millis(2));
        assert_eq!(headers(&line), first);
    }

    #[test]
    fn a_given_header_replaces_its_default() {
        let xml = ["content-type: application/xml"];
        for header in [
            "content-type=application/xml",
            "Content-Type=application/xml",
        ] {
            assert_eq!(headers(&["<a/>", "--header", header]), xml);
        }
        let line = "x --type a --header ce-id=7 --header ce-source=/s";
        let headers = headers(&Vec::from_iter(line.split(' ')));
        let ids = headers.iter().filter(|it| it.starts_with("ce-id:"));
        assert_eq!(ids.count(), 1);
        assert!(headers.contains(&"ce-source: /s".to_owned()), "{headers:?}");
    }

    #[test]
    fn a_duplicate_header_is_refused() {
        for line in [
            ["--content-type", "a/b", "--header", "content-type=c/d"],
            ["--header", "x-a=1", "--header", "X-A=2"],
            ["--type", "a", "--attribute", "type=b"],
            ["--id", "1", "--header", "ce-id=2"],
            ["--attribute", "tags=a", "--attribute", "tags=b"],
        ] {
            let line = [&["x"], line.as_slice()].concat();
            let error = request(&line).expect_err("given twice");
            assert!(
                error.is::<Usage>() && error.to_string().contains("twice"),
                "{error}"
            );
        }
    }

    #[test]
    fn attributes_beside_a_whole_event_are_refused() {
        let whole = "content-type=application/cloudevents+json";
        let error = request(&["{}", "--type", "a", "--header", whole]).expect_err("two types");
        assert!(error.is::<Usage>(), "{error}");
    }
}

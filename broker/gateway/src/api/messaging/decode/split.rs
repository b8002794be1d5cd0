//! `?split=true`: each line of JSON, or each item of a JSON array, is the data of an event.

use std::ops::Range;

use bytes::Bytes;
use millrace_model::base::digest::Digester;
use millrace_model::event::Attribute;
use millrace_model::{Data, Event, Timestamp, limit};
use millrace_service::{Incoming, Options, Refused, ServiceError, SplitRecords, SplitSeed};
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::{PublishHeaders, batch, binary, data, headers, plain, with_trace};
use crate::http::call::Call;
use crate::http::rfc3339;
use crate::problem::{Failure, codes};

const JSON: &str = "application/json";

/// The records of a split body. Each becomes an event only when its part is stored.
pub(crate) struct Records {
    body: Bytes,
    records: Vec<Record>,
    /// False for the items of an array, and for objects that follow each other on one line.
    are_lines: bool,
    template: Event,
    publish_headers: PublishHeaders,
    request_digest: u64,
}

struct Record {
    /// From 1: the number of its line, or of its place among the items.
    number: usize,
    /// Its text in the body.
    range: Range<usize>,
}

/// The place of a record in its body, from 1.
#[derive(Clone, Copy)]
pub(crate) enum Position {
    Line(usize),
    Item(usize),
}

impl Records {
    /// Finds the records of a body in UTF-8. An invalid line fails only its own result.
    ///
    /// # Errors
    /// As for a batch, and 400 for an invalid `ce-` header.
    pub(super) fn read(
        call: &mut Call,
        resource_path: &str,
        publish_headers: PublishHeaders,
        body: Bytes,
    ) -> Result<Self, Failure> {
        let now = call.service().context().clock().now();
        let template = template(call, resource_path, now)?;
        let records_max = call.messaging().split_records_max(body.len());
        let (texts, are_lines) = record_texts(call, &body, records_max)?;
        batch::check_count(texts.len(), records_max)?;

        let record = |(number, text): RecordText<'_>| {
            let start = text.as_ptr().addr() - body.as_ptr().addr();
            let range = start..start + text.len();
            Record { number, range }
        };
        let records = Vec::from_iter(texts.into_iter().map(record));
        let attribute_bytes = check_attributes(call, records.len())?;
        call.permit
            .grow_to(body.len() + size_of_val(&*records) + attribute_bytes)?;

        Ok(Self {
            request_digest: headers::request_digest(&call.head.headers, &body, true),
            body,
            records,
            are_lines,
            template,
            publish_headers,
        })
    }

    pub(crate) fn options(&self) -> Options {
        self.publish_headers.options
    }

    pub(crate) fn position(&self, index: usize) -> Position {
        let number = self.records[index].number;
        if self.are_lines {
            Position::Line(number)
        } else {
            Position::Item(number)
        }
    }

    fn event(&self, record: &Record, seed: SplitSeed) -> Result<Incoming, Refused> {
        let mut event = numbered(&self.template, record.number);
        if self.template.id.is_empty() {
            event.id = self.generated_id(record.number, seed);
        }

        let text = self.body.slice(record.range.clone());
        event.data = json_data(text, record.number, self.are_lines)?;
        binary::check(&event)?;
        Ok(with_trace(event, &self.publish_headers))
    }

    /// A retry must get the ids of the first attempt.
    fn generated_id(&self, number: usize, seed: SplitSeed) -> String {
        let builder = match self.publish_headers.options.deduplication {
            Some(digests) => {
                let mut digester = Digester::default();
                digester.row(&digests.key, &(number as u64).to_le_bytes());
                let digest = digester.finish().0;
                uuid::Builder::from_custom_bytes(std::array::from_fn(|at| digest[at]))
            }
            None => uuid::Builder::from_unix_timestamp_millis(
                seed.began_at.0,
                &seed.random_bytes(number),
            ),
        };
        plain::format_uuid(builder.into_uuid())
    }
}

impl SplitRecords for Records {
    fn count(&self) -> usize {
        self.records.len()
    }

    fn bytes(&self, range: Range<usize>) -> usize {
        self.records[range]
            .iter()
            .map(|record| record.range.len())
            .sum()
    }

    fn request_digest(&self) -> u64 {
        self.request_digest
    }

    fn decode(&self, range: Range<usize>, seed: SplitSeed) -> Vec<Result<Incoming, Refused>> {
        self.records[range]
            .iter()
            .map(|record| self.event(record, seed))
            .collect()
    }

    fn retryable(&self) -> fn(&ServiceError) -> bool {
        |error| is_repeated_by_shippers(error.code())
    }
}

/// Whether a log shipper sends a request again after an error with this code.
pub(crate) fn is_repeated_by_shippers(code: &str) -> bool {
    matches!(codes::status(code).as_u16(), 408 | 429 | 500..)
}

/// Bounds the copies of the `ce-` headers that the events get. Returns their size in one part.
fn check_attributes(call: &Call, records: usize) -> Result<usize, Failure> {
    let headers = call.head.headers.iter();
    let attributes = headers.filter(|(name, _)| name.as_str().starts_with("ce-"));
    let bytes_per_event: usize = attributes.map(|(_, value)| value.len()).sum();
    let part_bytes = bytes_per_event * records.min(limit::REQUEST_EVENTS_MAX);

    let limits = [
        (part_bytes, call.gateway.config().request_bytes_max),
        (bytes_per_event * records, limit::SPLIT_ATTRIBUTE_BYTES_MAX),
    ];
    match limits.into_iter().find(|(bytes, max)| bytes > max) {
        None => Ok(part_bytes),
        Some((_, max)) => {
            let detail = format!("the attributes of all events exceed {max} bytes: send fewer");
            Err(Failure::new("batch_too_large", detail))
        }
    }
}

/// The attributes that all events share. Those that the headers lack are as for a plain body.
fn template(call: &Call, resource_path: &str, now: Timestamp) -> Result<Event, ServiceError> {
    let encoding = call.gateway.config().ce_headers;
    let (mut event, specversion) = binary::attributes(&call.head.headers, encoding)?;
    binary::check_specversion(specversion.as_deref().or(Some("1.0")))?;
    for (attribute, default) in [
        (&mut event.source, resource_path),
        (&mut event.kind, plain::DEFAULT_TYPE),
    ] {
        if attribute.is_empty() {
            default.clone_into(attribute);
        }
    }
    event.time.get_or_insert_with(|| rfc3339::text(now));
    event.content_type = Some(JSON.to_owned());
    binary::check(&numbered(&event, 1))?;
    Ok(event)
}

/// Appends a record's number to the ids. With one `deduplicationid`, only the first would be kept.
fn numbered(template: &Event, number: usize) -> Event {
    let mut event = template.clone();
    event.id = format!("{}-{number}", event.id);
    for (name, value) in &mut event.extensions {
        if name == "deduplicationid" {
            *value = Attribute::Text(format!("{}-{number}", value.text()));
        }
    }
    event
}

/// The text of a record, with its number.
type RecordText<'b> = (usize, &'b [u8]);

/// Returns the records, at most one more than `records_max`, and whether they are lines.
fn record_texts<'b>(
    call: &Call,
    body: &'b [u8],
    records_max: usize,
) -> Result<(Vec<RecordText<'b>>, bool), Failure> {
    let is_json = |text: &[u8]| serde_json::from_slice::<IgnoredAny>(text).is_ok();
    let numbered_items = |items: Vec<&'b RawValue>| {
        let texts = items.into_iter().map(|item| item.get().as_bytes());
        Ok(((1..).zip(texts).collect(), false))
    };

    let lines = (1..).zip(body.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii));
    let lines = lines.filter(|(_, line)| !line.is_empty());
    let lines = Vec::from_iter(lines.take(records_max + 1));

    // Under such a type, a single line with an array is one record.
    let media_type = plain::media_type(call)
        .unwrap_or_default()
        .to_ascii_lowercase();
    let says_lines = ["ndjson", "jsonl", "json-lines"]
        .iter()
        .any(|word| media_type.contains(word));
    let Some(&(number, first)) = lines.first() else {
        return Ok((lines, true));
    };
    if says_lines {
        return Ok((lines, true));
    }

    if first.starts_with(b"[") {
        match batch::items(body, records_max) {
            Ok(items) => return numbered_items(items),
            // An array with an error has no results: the bounds of its items are unknown.
            Err(error)
                if !is_json(first)
                    && (first == b"[" || first.ends_with(b",") || lines.len() == 1) =>
            {
                let detail = format!("the body is not a valid JSON array: {error}");
                return Err(Failure::new("malformed_json", detail));
            }
            Err(_) => {}
        }
    } else if !is_json(first) {
        if lines.len() > 1 && is_json(body) {
            // One value on several lines.
            return Ok((vec![(number, body.trim_ascii())], true));
        }
        if lines.len() == 1
            && let Some(objects) = concatenated_objects(first, records_max)
        {
            return numbered_items(objects);
        }
    }
    Ok((lines, true))
}

/// Reads objects that follow each other without line breaks, as in Fluent Bit's `json_stream`.
fn concatenated_objects(line: &[u8], records_max: usize) -> Option<Vec<&RawValue>> {
    let values = serde_json::Deserializer::from_slice(line).into_iter::<&RawValue>();
    values
        .take(records_max + 1)
        .map(|value| value.ok().filter(|value| value.get().starts_with('{')))
        .collect()
}

fn json_data(text: Bytes, number: usize, is_line: bool) -> Result<Data, ServiceError> {
    let data = data::read(Some(JSON), text)?;
    let Data::Binary(text) = &data else {
        return Ok(data);
    };

    let error = serde_json::from_slice::<IgnoredAny>(text).err();
    let place = error.map_or_else(String::new, |error| {
        format!(", from column {}", error.column())
    });
    let unit = if is_line { "line" } else { "item" };
    let detail = format!("{unit} {number} is not valid JSON{place}");
    Err(ServiceError::problem("", "malformed_json", detail))
}

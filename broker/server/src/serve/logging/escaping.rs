//! Keeps every log record on one line, whatever users' text its fields contain.

use std::{fmt, io};

use millrace_cli::output::{one_line, safe_json};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats the fields of events and spans for the text log, with control characters escaped.
pub(super) struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&one_line(&text))
    }
}

/// Standard error for the JSON log. Escapes the control characters that JSON allows in a string.
pub(super) struct EscapedJson;

impl io::Write for EscapedJson {
    /// The subscriber passes one whole record at a time.
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(safe_json(&String::from_utf8_lossy(record)).as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

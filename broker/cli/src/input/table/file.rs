//! Reads the text of a table's file, and recognizes its format.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use encoding_rs::Encoding;
use millrace_trust::text;

use super::TableOptions;
use super::rows::{TABLE_BYTES_MAX, line_at};

/// The first bytes of files that are mistaken for tables, each with the cause of the error.
const OTHER_FORMATS: [(&[u8], &str); 9] = [
    (
        b"PK\x03\x04",
        "it is a workbook such as .xlsx, or a ZIP archive; export the table as CSV",
    ),
    (
        b"\xd0\xcf\x11\xe0",
        "it is an .xls workbook; export the table as CSV",
    ),
    (
        b"\x1f\x8b",
        "it is compressed with gzip; decompress it first",
    ),
    (
        b"\x28\xb5\x2f\xfd",
        "it is compressed with Zstandard; decompress it first",
    ),
    (
        b"SQLite format 3\0",
        "it is an SQLite database; export the table as CSV",
    ),
    (b"PAR1\x15", "it is a Parquet file; export the table as CSV"),
    (b"<?xml", "it is XML; export the table as CSV"),
    (b"<!DOCTYPE", "it is a web page; export the table as CSV"),
    (b"<html", "it is a web page; export the table as CSV"),
];

const OTHER_ENCODING: &str = "Or name its encoding, as in --encoding windows-1252 (`encoding` in a \
    project file).";

pub(super) enum Format {
    Csv,
    Json,
    /// JSON in which even a single object is a row.
    JsonLines,
}

/// Returns the name of a file in errors.
pub(super) fn name(path: &Path) -> String {
    if path == Path::new("-") {
        return text::STDIN.to_owned();
    }
    path.display().to_string()
}

/// Reads a file as text whose lines end with line feeds. That includes the line breaks inside
/// quoted cells, which differ between checkouts and must not create a new version.
pub(super) fn read(path: &Path, options: &TableOptions, is_secret: bool) -> Result<String> {
    let name = name(path);
    let bytes = read_bytes(path).with_context(|| format!("cannot read {name}"))?;

    for (signature, cause) in OTHER_FORMATS {
        if bytes.starts_with(signature) {
            bail!("{name}: {cause}");
        }
    }
    if bytes.len() > TABLE_BYTES_MAX {
        bail!("{name}: it exceeds a table's limit of 64 MiB; remove columns or rows");
    }

    let mut text = match options.encoding {
        Some(encoding) => decode(&bytes, encoding).with_context(|| name.clone())?,
        None => match text::decode(&name, &bytes) {
            Ok(text) => text,
            // The decoder's error shows a byte.
            Err(_) if is_secret => bail!("{name}: it is not UTF-8; save it as UTF-8"),
            Err(error) => bail!("{error}\n  {OTHER_ENCODING}"),
        },
    };
    if text.contains('\r') {
        text = with_line_feeds(&text);
    }

    if let Some(offset) = text.find('\0') {
        let line = line_at(&text, offset);
        bail!("{name}, line {line}: it has a NUL byte, so it is not text; save it as UTF-8");
    }
    Ok(text)
}

/// Refuses a file that is UTF-8 after all, whose letters another encoding would garble.
fn decode(bytes: &[u8], encoding: &'static Encoding) -> Result<String> {
    let is_utf8 = !bytes.is_ascii() && std::str::from_utf8(bytes).is_ok();
    if is_utf8 && encoding != encoding_rs::UTF_8 {
        bail!(
            "it is UTF-8, and not {}; omit the encoding",
            encoding.name()
        );
    }

    let (text, _, has_errors) = encoding.decode(bytes);
    if has_errors {
        bail!("it is not valid {}", encoding.name());
    }
    Ok(text.into_owned())
}

/// Reads at most one byte more than the limit.
fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let limit = TABLE_BYTES_MAX as u64 + 1;
    let mut bytes = Vec::new();
    if path == Path::new("-") {
        io::stdin().take(limit).read_to_end(&mut bytes)?;
    } else {
        File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

fn with_line_feeds(text: &str) -> String {
    let mut converted = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((line, following)) = rest.split_once('\r') {
        converted.push_str(line);
        if !following.starts_with('\n') {
            converted.push('\n');
        }
        rest = following;
    }
    converted.push_str(rest);
    converted
}

/// Chooses the format by the file's extension, or else by its first character.
pub(super) fn format(path: &Path, text: &str, options: &TableOptions) -> Format {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let starts_like_json = text.trim_start().starts_with(['{', '[']);
    match extension.to_str() {
        Some("csv" | "tsv") => Format::Csv,
        Some("json") => Format::Json,
        Some("jsonl" | "ndjson") => Format::JsonLines,
        _ if starts_like_json && options.delimiter.is_none() => Format::Json,
        _ => Format::Csv,
    }
}

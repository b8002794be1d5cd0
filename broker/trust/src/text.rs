//! The reader of every text file that a user names, and of standard input.
//!
//! Text is UTF-8, or UTF-16 with a byte order mark (BOM), which `>` writes in Windows PowerShell.
//! Other encodings cannot be recognized reliably, so they are refused.

use std::borrow::Cow;
use std::error::Error;
use std::fmt;
use std::io::{self, BufRead as _, Read as _};
use std::path::Path;

/// The byte order mark.
pub const BOM: char = '\u{feff}';

/// The name of standard input in errors.
pub const STDIN: &str = "standard input";

/// A file that cannot be read as text. The message names the file, the place and the cause.
#[derive(Debug)]
pub struct ReadError {
    name: String,
    cause: io::Error,
}

impl ReadError {
    /// Whether the file does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.cause.kind() == io::ErrorKind::NotFound
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot read {}: {}", self.name, self.cause)
    }
}

impl Error for ReadError {}

impl From<ReadError> for String {
    fn from(error: ReadError) -> Self {
        error.to_string()
    }
}

/// Reads a text file, without byte order marks.
///
/// # Errors
/// The file cannot be read, or is in another encoding.
pub fn read(file: &Path) -> Result<String, ReadError> {
    let name = file.display();
    // Most files need no change, and some are too large to be copied.
    match String::from_utf8(read_bytes(file)?) {
        Ok(text) if !text.contains([BOM, '\0']) => Ok(text),
        Ok(text) => decode(&name, text.as_bytes()),
        Err(error) => decode(&name, error.as_bytes()),
    }
}

/// As [`read`], with a limit that is a whole number of MiB. `-` is standard input.
///
/// # Errors
/// Those of [`read`], or the file has more than `bytes_max` bytes.
pub fn read_at_most(file: &Path, bytes_max: u64) -> Result<String, ReadError> {
    let mut bytes = Vec::new();
    let mut fill = |input: &mut dyn io::Read| input.take(bytes_max + 1).read_to_end(&mut bytes);
    let (name, length) = if file == Path::new("-") {
        (STDIN.to_owned(), fill(&mut io::stdin()))
    } else {
        let length = std::fs::File::open(file).and_then(|mut opened| fill(&mut opened));
        (file.display().to_string(), length)
    };

    if length.map_err(|cause| error(&name, cause))? as u64 > bytes_max {
        let why = format!("it is larger than {} MiB; split it", bytes_max >> 20);
        return Err(error(
            &name,
            io::Error::new(io::ErrorKind::FileTooLarge, why),
        ));
    }
    decode(&name, &bytes)
}

/// Reads a file without decoding it.
///
/// # Errors
/// The file cannot be read.
pub fn read_bytes(file: &Path) -> Result<Vec<u8>, ReadError> {
    std::fs::read(file).map_err(|cause| error(&file.display(), cause))
}

/// Reads standard input to its end, as [`read`] reads a file.
///
/// # Errors
/// Those of [`read`].
pub fn read_stdin() -> Result<String, ReadError> {
    decode(&STDIN, &read_stdin_bytes()?)
}

/// Reads standard input to its end without decoding it.
///
/// # Errors
/// It cannot be read.
pub fn read_stdin_bytes() -> Result<Vec<u8>, ReadError> {
    let mut bytes = Vec::new();
    let read = io::stdin().lock().read_to_end(&mut bytes);
    read.map_err(|cause| error(&STDIN, cause))?;
    Ok(bytes)
}

/// Reads the first line of standard input, and does not wait for more.
///
/// # Errors
/// Those of [`read`].
pub fn read_stdin_line() -> Result<String, ReadError> {
    let mut bytes = Vec::new();
    let read = io::stdin().lock().read_until(b'\n', &mut bytes);
    read.map_err(|cause| error(&STDIN, cause))?;
    // In little-endian UTF-16, the second byte of the line feed is still unread.
    if bytes.starts_with(b"\xff\xfe") && bytes.ends_with(b"\0\n") {
        bytes.push(0);
    }
    decode(&STDIN, &bytes)
}

/// Decodes the content of the file `name`. A BOM is dropped at the start of every line, because
/// `cat` leaves one where it joins two files.
///
/// # Errors
/// The bytes are in another encoding.
pub fn decode(name: &dyn fmt::Display, bytes: &[u8]) -> Result<String, ReadError> {
    match transcode(bytes) {
        Ok(text) => Ok(without_boms(&text)),
        Err(why) => {
            let why = format!("{why}; save it as UTF-8");
            Err(error(name, io::Error::new(io::ErrorKind::InvalidData, why)))
        }
    }
}

/// As [`decode`], but replaces the bytes of an 8-bit encoding such as Windows-1252: for formats in
/// which only ASCII counts.
///
/// # Errors
/// The bytes are UTF-32, or UTF-16 that is damaged or has no BOM.
pub fn decode_lossy(name: &dyn fmt::Display, bytes: &[u8]) -> Result<String, ReadError> {
    if matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 0, ..]) {
        return decode(name, bytes);
    }
    decode(name, String::from_utf8_lossy(bytes).as_bytes())
}

fn error(name: &dyn fmt::Display, cause: io::Error) -> ReadError {
    let name = name.to_string();
    ReadError { name, cause }
}

fn without_boms(text: &str) -> String {
    let lines = text.split_inclusive('\n');
    lines.map(|line| line.trim_start_matches(BOM)).collect()
}

fn transcode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err("it is UTF-32".to_owned()),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).map(Cow::Owned),
        [1..=127, 0, 1..=127, 0, ..] | [0, 1..=127, 0, 1..=127, ..] => {
            Err("it looks like UTF-16 without a byte order mark".to_owned())
        }
        _ => utf8(bytes).map(Cow::Borrowed),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(bytes).map_err(|error| {
        let (valid, rest) = bytes.split_at(error.valid_up_to());
        let place = place_after(&String::from_utf8_lossy(valid));
        format!("{place}: the byte 0x{:02X} is not UTF-8", rest[0])
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    let invalid = |text: &str| format!("{}: this is not valid UTF-16", place_after(text));
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        let character = character.map_err(|_| invalid(&text))?;
        text.push(character);
    }
    if !rest.is_empty() {
        return Err(invalid(&text));
    }
    Ok(text)
}

/// The line and column of the character that follows `text`, counted from 1.
fn place_after(text: &str) -> String {
    let line = text.matches('\n').count() + 1;
    let last = text.rsplit('\n').next().unwrap_or_default();
    let column = last.trim_start_matches(BOM).chars().count() + 1;
    format!("line {line}, column {column}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn little_endian(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn marked_encodings_give_the_same_text() {
        let text = "{\"a\": \"é😀\u{feff}\"}\r\n";
        let marked = format!("{BOM}{text}");
        let big_endian = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let forms: [Vec<u8>; 4] = [
            text.into(),
            marked.as_str().into(),
            little_endian(&marked),
            big_endian,
        ];
        for bytes in forms {
            assert_eq!(decode(&"f", &bytes).unwrap(), text);
            assert_eq!(decode(&"f", &bytes.repeat(2)).unwrap(), text.repeat(2));
            assert_eq!(decode_lossy(&"f", &bytes).unwrap(), text);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_place_and_the_cause() {
        let cases: [(&[u8], &str); 5] = [
            (
                b"a\n\xc3\xa9b\xe9",
                "line 2, column 3: the byte 0xE9 is not UTF-8",
            ),
            (b"\xff\xfe\0\0a\0\0\0", "it is UTF-32"),
            (b"{\0}\0", "it looks like UTF-16 without a byte order mark"),
            (
                b"\xff\xfea\0b",
                "line 1, column 2: this is not valid UTF-16",
            ),
            (
                b"\xff\xfe\x3d\xd8a\0",
                "line 1, column 1: this is not valid UTF-16",
            ),
        ];
        for (bytes, why) in cases {
            let error = decode(&"f", bytes).unwrap_err().to_string();
            assert_eq!(error, format!("cannot read f: {why}; save it as UTF-8"));
        }
    }
}

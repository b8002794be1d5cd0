//! Content codings (RFC 9110, 8.4): request bodies may use gzip or zstd, and large responses are
//! compressed with gzip if the client accepts it.

mod budget;
mod input;
mod zstd;

use std::io::{self, Read as _, Write as _};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, ETAG, HeaderName, VARY};
use http::{HeaderMap, HeaderValue};
use millrace_lane::Lane;
use millrace_model::Account;
use millrace_service::{Permit, Service};
use tokio::sync::Semaphore;

use crate::problem::Failure;
use crate::response::{Response, WASM};
use budget::Budget;
use input::{CHUNK_BYTES, Input};
use zstd::ZstdReader;

/// The encodings accepted for request bodies.
const SUPPORTED: HeaderValue = HeaderValue::from_static("gzip, zstd");

/// Maximum output of one decoding step. Other requests run between steps.
const STEP_BYTES: usize = 64 * 1024;

/// Maximum gzip input that may produce almost no output: headers, empty blocks and empty members.
const IDLE_BYTES_MAX: usize = 128 * 1024;

/// A chunk of gzip input that produces less counts towards [`IDLE_BYTES_MAX`].
const CHUNK_OUTPUT_BYTES_MIN: usize = CHUNK_BYTES / 64;

/// After this much decoding time, a body moves to [`LANE`]. Ordinary bodies finish sooner.
const INLINE_TIME_MAX: Duration = Duration::from_millis(50);

/// Slow bodies of all accounts take turns here, one step at a time.
static LANE: LazyLock<Lane> = LazyLock::new(Lane::default);

/// Smaller responses are not compressed: the bandwidth saved is not worth the CPU time.
const ENCODED_BYTES_MIN: usize = 16 * 1024;

/// Responses up to this size are compressed on the request thread, in under half a millisecond.
const INLINE_ENCODING_BYTES_MAX: usize = 32 * 1024;

/// Limits how many responses are compressed on blocking threads at once. Further responses are sent
/// uncompressed instead of waiting.
static BLOCKING_SLOTS: Semaphore = Semaphore::const_new(2);

/// Limits the CPU time for compressing responses. Further responses are sent uncompressed.
static BUDGET: LazyLock<Budget> = LazyLock::new(Budget::for_this_machine);

/// The content coding of a request body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coding {
    Gzip,
    Zstd,
}

/// Parses `Content-Encoding`. Returns `None` if the body is not encoded.
///
/// # Errors
/// 415 `unsupported_encoding`.
pub(crate) fn request_coding(headers: &HeaderMap) -> Result<Option<Coding>, Failure> {
    let mut coding_so_far = None;
    for name in tokens(headers, &CONTENT_ENCODING) {
        let coding = match name {
            name if name.eq_ignore_ascii_case("identity") => continue,
            name if name.eq_ignore_ascii_case("gzip") => Coding::Gzip,
            name if name.eq_ignore_ascii_case("x-gzip") => Coding::Gzip,
            name if name.eq_ignore_ascii_case("zstd") => Coding::Zstd,
            _ => return Err(unsupported()),
        };
        if coding_so_far.replace(coding).is_some() {
            return Err(unsupported());
        }
    }
    Ok(coding_so_far)
}

/// The items of a comma-separated header. A value that is not ASCII counts as an unknown item.
fn tokens<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    let values = headers.get_all(name).into_iter();
    let words = values.flat_map(|value| value.to_str().unwrap_or("?").split(','));
    words.map(str::trim).filter(|word| !word.is_empty())
}

fn unsupported() -> Failure {
    let detail = "a body may have one Content-Encoding: gzip or zstd";
    Failure::new("unsupported_encoding", detail).with(ACCEPT_ENCODING, SUPPORTED)
}

/// Decompresses `encoded`. The memory is charged to `permit` as the output grows, and never passes
/// `limit` by much.
///
/// # Errors
/// 400 `malformed_encoding`, 413 with `code`, or 429 `overloaded`.
pub(crate) async fn decode(
    coding: Coding,
    encoded: Bytes,
    permit: &mut Permit,
    limit: usize,
    code: &'static str,
) -> Result<Bytes, Failure> {
    if encoded.is_empty() {
        return Ok(encoded);
    }

    let window_bytes = match coding {
        Coding::Gzip => 0,
        Coding::Zstd => zstd::WINDOW_BYTES_MAX,
    };
    let fixed_bytes = encoded.len() + window_bytes;
    let mut decoding = Box::new(Decoding::new(coding, encoded));
    let mut inline_time = Duration::ZERO;

    loop {
        permit.grow_to(fixed_bytes + decoding.text.len() + STEP_BYTES)?;

        // A long decompression continues in a lane, so that it does not block other requests.
        let is_done;
        if inline_time < INLINE_TIME_MAX {
            let began = Instant::now();
            is_done = decoding.step();
            inline_time += began.elapsed();
        } else {
            let step = LANE.run(Account::DEFAULT, move || (decoding.step(), decoding));
            (is_done, decoding) = step
                .await
                .map_err(|_| Failure::internal("a decoder panicked"))?;
        }

        if decoding.text.len() > limit {
            return Err(too_large(limit, code));
        }
        if is_done.map_err(|error| malformed(&error))? {
            return Ok(decoding.text.into());
        }
        tokio::task::yield_now().await;
    }
}

/// A body that is decoded step by step.
struct Decoding {
    decoder: Decoder,
    text: Vec<u8>,
    /// The bytes of input that produced almost no output.
    idle_bytes: usize,
}

enum Decoder {
    Gzip(MultiGzDecoder<Input>),
    Zstd(ZstdReader),
}

impl Decoding {
    fn new(coding: Coding, encoded: Bytes) -> Self {
        let input = Input::new(encoded);
        let decoder = match coding {
            Coding::Gzip => Decoder::Gzip(MultiGzDecoder::new(input)),
            Coding::Zstd => Decoder::Zstd(ZstdReader::new(input)),
        };
        Self {
            decoder,
            text: Vec::new(),
            idle_bytes: 0,
        }
    }

    /// Decodes up to [`CHUNK_BYTES`] of input or [`STEP_BYTES`] of output. Returns whether the
    /// body ended.
    fn step(&mut self) -> io::Result<bool> {
        let reader: &mut dyn io::Read = match &mut self.decoder {
            Decoder::Gzip(reader) => {
                reader.get_mut().next_chunk();
                reader
            }
            Decoder::Zstd(reader) => {
                reader.frames.next_chunk();
                reader
            }
        };
        let length_before = self.text.len();
        match io::Read::take(reader, STEP_BYTES as u64).read_to_end(&mut self.text) {
            Ok(bytes) => return Ok(bytes < STEP_BYTES),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            Err(_) => {}
        }
        // zstd holds back a whole window, so its output says nothing about its progress.
        let is_gzip = matches!(self.decoder, Decoder::Gzip(_));
        if is_gzip && self.text.len() - length_before < CHUNK_OUTPUT_BYTES_MIN {
            self.idle_bytes += CHUNK_BYTES;
        }
        if self.idle_bytes > IDLE_BYTES_MAX {
            let cause = format!("more than {IDLE_BYTES_MAX} bytes of it decode to nothing");
            return Err(io::Error::other(cause));
        }
        Ok(false)
    }
}

/// Returns the 413 error for a body of more than `limit` bytes.
pub(crate) fn too_large(limit: usize, code: &'static str) -> Failure {
    let detail =
        format!("the body is larger than {limit} bytes, which is the limit: send less at once");
    Failure::new(code, detail)
}

fn malformed(error: &io::Error) -> Failure {
    let detail = format!("the body does not match its Content-Encoding: {error}");
    Failure::new("malformed_encoding", detail)
}

/// Whether `Accept-Encoding` allows gzip.
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let mut accepts_any = false;
    for word in tokens(headers, &ACCEPT_ENCODING) {
        let (name, weight) = word.split_once(';').unwrap_or((word, ""));
        let quality = weight.trim().strip_prefix("q=");
        let is_accepted = quality.and_then(|quality| quality.parse().ok()) != Some(0.0);
        match name.trim() {
            "*" => accepts_any = is_accepted,
            name if name.eq_ignore_ascii_case("gzip") => return is_accepted,
            _ => {}
        }
    }
    accepts_any
}

/// Whether a response is worth compressing.
pub(crate) fn is_large(response: &Response) -> bool {
    let headers = response.headers();
    response.body().len() >= ENCODED_BYTES_MIN
        && !headers.contains_key(CONTENT_ENCODING)
        && headers
            .get(CONTENT_TYPE)
            .is_some_and(|media_type| media_type != WASM)
}

/// Compresses a large response with gzip if the client accepts it and resources allow.
pub(crate) async fn compress_response(
    service: &Service,
    holder: millrace_service::Holder,
    mut response: Response,
    accepts_gzip: bool,
) -> Response {
    let vary = HeaderValue::from_static("accept-encoding");
    response.headers_mut().append(VARY, vary);
    if !accepts_gzip {
        return response;
    }
    let Some(text) = response.body().whole() else {
        return response;
    };
    let Some(text) = gzip(text).await else {
        return response;
    };
    let Ok(charge) = service.context().responses().try_take(holder, text.len()) else {
        return response;
    };
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    weaken_etag(headers);
    response.map(|_| charge.hold(text).into())
}

/// Compresses `text`. Returns `None` if the CPU budget is spent or all compression slots are busy.
async fn gzip(text: &Bytes) -> Option<Vec<u8>> {
    if BUDGET.is_spent(Instant::now()) {
        return None;
    }
    if text.len() <= INLINE_ENCODING_BYTES_MAX {
        return Some(gzip_fast(text));
    }
    let slot = BLOCKING_SLOTS.try_acquire().ok()?;
    let text = text.clone();
    let encode = move || {
        let encoded = gzip_fast(&text);
        drop(slot);
        encoded
    };
    tokio::task::spawn_blocking(encode).await.ok()
}

fn gzip_fast(text: &[u8]) -> Vec<u8> {
    let began = Instant::now();
    let encoded = gzip_at_level(text, Compression::fast());
    BUDGET.spend(began, began.elapsed());
    encoded
}

/// Compresses at the highest gzip level, for content that is compressed once and sent often.
pub(crate) async fn gzip_best(text: Bytes) -> Option<Bytes> {
    let encode = move || gzip_at_level(&text, Compression::best()).into();
    tokio::task::spawn_blocking(encode).await.ok()
}

fn gzip_at_level(text: &[u8], compression: Compression) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(text.len() / 4), compression);
    let encoded = encoder.write_all(text).and_then(|()| encoder.finish());
    encoded.expect("writing to a Vec cannot fail")
}

/// Makes the `ETag` weak: a strong tag names exact bytes, and compression has changed them.
fn weaken_etag(headers: &mut HeaderMap) {
    let tag = headers.get(ETAG).and_then(|tag| tag.to_str().ok());
    if let Some(tag) = tag.filter(|tag| tag.starts_with('"')) {
        let weak = HeaderValue::try_from(format!("W/{tag}"));
        headers.insert(ETAG, weak.expect("the tag was a valid header value"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_encoding_is_parsed() {
        for (accepts, expected) in [
            ("gzip", true),
            ("br, GZIP;q=0.5", true),
            ("*", true),
            ("gzip;q=0, *", false),
            ("*;q=0", false),
            ("gzip; q=0.0", false),
            ("br, zstd", false),
            ("", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(accepts));
            assert_eq!(accepts_gzip(&headers), expected, "{accepts}");
        }
        assert!(!accepts_gzip(&HeaderMap::new()));
    }
}

//! Reads JSON request bodies, and builds JSON responses.

pub mod deprecated;
mod read_only;
mod serde_errors;
mod utf16;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, ETAG};
use http::{HeaderValue, StatusCode};
use millrace_model::depth::ValueCounts;
use millrace_model::event::media_type;
use millrace_model::{Name, Problem, Revision, exact, limit, problem};
use millrace_service::{IdempotencyKey, MemoryReservation, ServiceError};
use serde::Serialize;
use serde::de::{Deserialize, DeserializeOwned, IgnoredAny};
use serde_path_to_error::{Path, Segment};

use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::{Body, Charged, JSON, Response};

pub(crate) use utf16::to_utf8;

/// Bodies up to this size are not charged for the memory of their parsed values.
const UNCHARGED_BYTES_MAX: usize = 16 * 1024;

/// The maximum charge for parsed values, so that an idle node accepts any configuration.
const TREE_CHARGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Reads a JSON body of at most [`limit::CONFIG_BYTES_MAX`]. `Content-Type` may be absent, and an
/// empty body counts as `{}`.
///
/// # Errors
/// Those of [`Call::read_body`], and 415 `unsupported_media_type`.
pub async fn read(call: &mut Call) -> Result<Bytes, Failure> {
    read_up_to(call, limit::CONFIG_BYTES_MAX).await
}

/// Like [`read`], with a limit of `limit` bytes.
///
/// # Errors
/// Those of [`read`].
pub async fn read_up_to(call: &mut Call, limit: usize) -> Result<Bytes, Failure> {
    let content_type = call.head.headers.get(CONTENT_TYPE);
    let text = content_type.map(|value| value.to_str().unwrap_or(""));
    if text.is_some_and(|text| !media_type::is_json(text)) {
        return Err(Failure::new(
            "unsupported_media_type",
            "the body must be JSON: send it with Content-Type: application/json",
        ));
    }
    let body = call.read_body(limit, "body_too_large").await?;
    let body = to_utf8(call, body, limit, "body_too_large")?;
    Ok(if body.is_empty() {
        Bytes::from_static(b"{}")
    } else {
        body
    })
}

/// Strips the byte order mark that some Windows tools write.
pub(crate) fn without_bom(text: Bytes) -> Bytes {
    match text.strip_prefix(b"\xef\xbb\xbf") {
        Some(rest) => text.slice_ref(rest),
        None => text,
    }
}

/// Reads the body, and parses it as a `T`.
///
/// # Errors
/// Those of [`read`] and [`parse`].
pub async fn body<T: DeserializeOwned>(call: &mut Call) -> Result<T, Failure> {
    let body = read(call).await?;
    parse(&body)
}

/// Reads the configuration of the resource `name`. Ignores the members in `read_only`, which a
/// `GET` adds, and refuses numbers that could not be stored exactly.
///
/// # Errors
/// Those of [`body`]. 400 `invalid_value` for a number that fits neither a 64-bit integer nor a
/// double, or for a member `name` that differs from `name`.
pub async fn config<T: DeserializeOwned>(
    call: &mut Call,
    name: &Name,
    read_only: &[&str],
) -> Result<T, Failure> {
    parse_config(&read_document(call).await?, name, read_only)
}

/// As [`config`], for a body that was read already.
///
/// # Errors
/// Those of [`config`].
pub fn parse_config<T: DeserializeOwned>(
    body: &[u8],
    name: &Name,
    read_only: &[&str],
) -> Result<T, Failure> {
    let rest = read_only::strip(body, name, read_only)?;
    let text = rest.as_deref().unwrap_or(body);
    check_exact(parse(text)?, text)
}

/// Like [`body`], but refuses numbers that could not be stored exactly. Use it for bodies that may
/// hold a plugin's configuration.
///
/// # Errors
/// Those of [`body`], and 400 `invalid_value` for an inexact number.
pub async fn exact_body<T: DeserializeOwned>(call: &mut Call) -> Result<T, Failure> {
    let body = read_document(call).await?;
    check_exact(parse(&body)?, &body)
}

/// Like [`body`], and also returns the request's `Idempotency-Key`.
///
/// # Errors
/// Those of [`body`].
pub async fn keyed_body<T: DeserializeOwned>(
    call: &mut Call,
) -> Result<(T, Option<IdempotencyKey>), Failure> {
    let body = read(call).await?;
    Ok((parse(&body)?, idempotency_key(call, &body)))
}

/// As [`exact_body`], with the `Idempotency-Key`.
///
/// # Errors
/// Those of [`exact_body`].
pub async fn keyed_exact_body<T: DeserializeOwned>(
    call: &mut Call,
) -> Result<(T, Option<IdempotencyKey>), Failure> {
    let body = read_document(call).await?;
    let parsed = check_exact(parse(&body)?, &body)?;
    Ok((parsed, idempotency_key(call, &body)))
}

/// Returns the request's `Idempotency-Key`, unless it is empty. The value is not validated, because
/// release 0.1.0 accepted any value on these routes.
pub(crate) fn idempotency_key(call: &Call, body: &[u8]) -> Option<IdempotencyKey> {
    let key = call.head.headers.get("idempotency-key")?.as_bytes();
    (!key.is_empty()).then(|| IdempotencyKey::new(key, call.head.uri.path(), body))
}

/// Reads a body that may hold arbitrary JSON, and charges the request for its parsed values.
async fn read_document(call: &mut Call) -> Result<Bytes, Failure> {
    read_document_up_to(call, limit::CONFIG_BYTES_MAX).await
}

/// Reads a body of at most `limit` bytes, and charges the memory that parsing it can take.
///
/// # Errors
/// Those of [`read`], and 429 `overloaded`.
pub async fn read_document_up_to(call: &mut Call, limit: usize) -> Result<Bytes, Failure> {
    let body = read_up_to(call, limit).await?;
    if body.len() > UNCHARGED_BYTES_MAX {
        let tree = ValueCounts::of(&body)
            .tree_bytes()
            .min(TREE_CHARGE_BYTES_MAX);
        call.permit.grow_to(body.len() + tree)?;
    }
    Ok(body)
}

/// Returns `parsed`, unless parsing `text` has rounded a number.
fn check_exact<T>(parsed: T, text: &[u8]) -> Result<T, Failure> {
    match exact::problem(text) {
        None => Ok(parsed),
        Some(problem) => Err(ServiceError::Problems(vec![problem]).into()),
    }
}

/// Reads `text` as a `T`, which may borrow from it.
///
/// # Errors
/// 400 `malformed_json`, `unknown_field`, `missing_field`, `duplicate_field`, `unsupported_value`
/// or `invalid_value`, with a JSON Pointer to the value.
pub fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, Failure> {
    // serde would also accept a struct in the form of an array.
    let first = text.iter().find(|byte| !byte.is_ascii_whitespace());
    if first != Some(&b'{') {
        return Err(not_an_object(text));
    }
    // The plain parser is faster. Only after an error is the text parsed again, to find the path.
    serde_json::from_slice(text)
        .map_err(|error| locate_error::<T>(text).unwrap_or_else(|| malformed(&error)))
}

fn not_an_object(text: &[u8]) -> Failure {
    match serde_json::from_slice::<IgnoredAny>(text) {
        Ok(_) => Failure::new("invalid_value", "the body must be a JSON object"),
        Err(error) => malformed(&error),
    }
}

fn locate_error<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Option<Failure> {
    let mut reader = serde_json::Deserializer::from_slice(text);
    let error = serde_path_to_error::deserialize::<_, T>(&mut reader).err()?;
    // serde reports out-of-range numbers, unpaired surrogates and excessive nesting as syntax
    // errors, although they are valid JSON.
    let is_json = || serde_json::from_slice::<IgnoredAny>(text).is_ok();
    if !error.inner().is_data() && !is_json() {
        return Some(malformed(error.inner()));
    }
    let pointer = pointer(error.path());
    let message = error.inner().to_string();
    // The pointer replaces serde's line and column.
    let message = message.split(" at line ").next().unwrap_or_default();
    let problem = Problem::new(pointer, code(message), serde_errors::rewrite(message));
    Some(ServiceError::Problems(vec![problem]).into())
}

fn malformed(error: &serde_json::Error) -> Failure {
    Failure::new("malformed_json", format!("the body is not JSON: {error}"))
}

/// Maps a serde message to an error code. serde exposes the kind of error only in the message.
fn code(message: &str) -> &'static str {
    let kinds = [
        ("unknown field", "unknown_field"),
        ("missing field", "missing_field"),
        ("duplicate field", "duplicate_field"),
        ("unknown variant", "unsupported_value"),
    ];
    let kind = kinds.iter().find(|(prefix, _)| message.starts_with(prefix));
    kind.map_or("invalid_value", |(_, code)| code)
}

fn pointer(path: &Path) -> String {
    let mut pointer = String::new();
    for segment in path {
        let part = match segment {
            Segment::Seq { index } => index.to_string(),
            Segment::Map { key } => key.clone(),
            Segment::Enum { variant } => variant.clone(),
            Segment::Unknown => continue,
        };
        pointer = problem::child(&pointer, &part);
    }
    pointer
}

/// Builds a response with `body` serialized as JSON.
pub fn response(status: StatusCode, body: &impl Serialize) -> Response {
    /// Enough for the response to a single event.
    const BYTES: usize = 256;
    raw(status, text(body, BYTES))
}

/// Serializes `body` into a buffer with an initial capacity of `bytes`.
pub fn text(body: &impl Serialize, bytes: usize) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes);
    serde_json::to_writer(&mut text, body).expect("responses have string keys only");
    text
}

/// Builds a 200 response from JSON text, which holds the memory `reservation` until it is sent.
pub fn charged(
    reservation: MemoryReservation,
    text: impl AsRef<[u8]> + Send + 'static,
) -> Response {
    let mut response = raw(StatusCode::OK, reservation.hold(text));
    response.extensions_mut().insert(Charged);
    response
}

/// Builds a response from JSON text.
pub fn raw(status: StatusCode, text: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Body::Whole(text.into()));
    *response.status_mut() = status;
    let json = HeaderValue::from_static(JSON);
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

/// Builds a JSON response with the resource's `version` as its `ETag`.
pub fn versioned(status: StatusCode, version: Revision, body: &impl Serialize) -> Response {
    with_version(response(status, body), version)
}

/// Returns 201 for a created resource, and 200 for an updated or unchanged one.
pub fn put_status(is_new: bool) -> StatusCode {
    if is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    }
}

/// Builds the 304 response for a client that already has `version`.
pub fn not_modified(version: Revision) -> Response {
    with_version(empty(StatusCode::NOT_MODIFIED), version)
}

/// Builds a response without a body.
pub fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

fn with_version(mut response: Response, version: Revision) -> Response {
    let etag = HeaderValue::try_from(format!("\"{version}\"")).expect("digits and quotes");
    response.headers_mut().insert(ETAG, etag);
    response
}

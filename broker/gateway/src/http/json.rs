//! JSON request bodies, and JSON answers.

pub mod deprecated;
mod read_only;
mod utf16;
mod words;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, ETAG};
use http::{HeaderValue, StatusCode};
use millrace_model::depth::Census;
use millrace_model::event::media_type;
use millrace_model::{Name, Problem, Revision, exact, limit, problem};
use millrace_service::{Charge, IdempotencyKey, ServiceError};
use serde::Serialize;
use serde::de::{Deserialize, DeserializeOwned, IgnoredAny};
use serde_path_to_error::{Path, Segment};

use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::{Body, Charged, JSON, Response};

pub(crate) use utf16::to_utf8;

/// Configurations up to so many bytes are not charged for their parsed values.
const UNCHARGED_BYTES_MAX: usize = 16 * 1024;

/// The most that parsed values are charged, so that any configuration fits into an idle node.
const TREE_CHARGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Reads the body of a request: at most [`limit::CONFIG_BYTES_MAX`], and JSON if it has a
/// `Content-Type`. An empty one counts as `{}`.
///
/// # Errors
/// Those of [`Call::read_body`], and 415 `unsupported_media_type`.
pub async fn read(call: &mut Call) -> Result<Bytes, Failure> {
    read_up_to(call, limit::CONFIG_BYTES_MAX).await
}

/// The same, with another limit in bytes.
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

/// JSON text without the byte order mark that some Windows tools write before it.
pub(crate) fn without_bom(text: Bytes) -> Bytes {
    match text.strip_prefix(b"\xef\xbb\xbf") {
        Some(rest) => text.slice_ref(rest),
        None => text,
    }
}

/// The body of a request as a `T`.
///
/// # Errors
/// Those of [`read`] and [`parse`].
pub async fn body<T: DeserializeOwned>(call: &mut Call) -> Result<T, Failure> {
    let body = read(call).await?;
    parse(&body)
}

/// The same, for the configuration of something called `name`: its numbers are stored as they were
/// sent, and members of `read_only`, which a GET adds, are ignored.
///
/// # Errors
/// Those of [`body`], and 400 `invalid_value` at a number that no 64-bit integer or double holds,
/// and at a name that is not `name`.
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
    let rest = read_only::without(body, name, read_only)?;
    let text = rest.as_deref().unwrap_or(body);
    if_exact(parse(text)?, text)
}

/// The body of a request that may hold the configuration of a plugin, whose numbers are stored as
/// they were sent.
///
/// # Errors
/// Those of [`body`], and 400 `invalid_value` at a number that no 64-bit integer or double holds.
pub async fn exact_body<T: DeserializeOwned>(call: &mut Call) -> Result<T, Failure> {
    let body = read_document(call).await?;
    if_exact(parse(&body)?, &body)
}

/// The body of a request that runs once for an `Idempotency-Key`, and that key.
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
    let parsed = if_exact(parse(&body)?, &body)?;
    Ok((parsed, idempotency_key(call, &body)))
}

/// The `Idempotency-Key` of a request with this JSON body. No value is refused, because release
/// 0.1.0 took any on these routes; an empty one is no key.
pub(crate) fn idempotency_key(call: &Call, body: &[u8]) -> Option<IdempotencyKey> {
    let key = call.head.headers.get("idempotency-key")?.as_bytes();
    (!key.is_empty()).then(|| IdempotencyKey::new(key, call.head.uri.path(), body))
}

/// Reads a body that may hold free JSON, and charges the request for its parsed values.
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
        let tree = Census::of(&body).tree_bytes().min(TREE_CHARGE_BYTES_MAX);
        call.permit.grow_to(body.len() + tree)?;
    }
    Ok(body)
}

/// What was parsed from `text`, unless a number was rounded on the way.
fn if_exact<T>(parsed: T, text: &[u8]) -> Result<T, Failure> {
    match exact::problem(text) {
        None => Ok(parsed),
        Some(problem) => Err(ServiceError::Problems(vec![problem]).into()),
    }
}

/// Reads `text` as a `T`, which may borrow from it.
///
/// # Errors
/// 400: `malformed_json`, `unknown_field`, `missing_field`, `duplicate_field`, `unsupported_value`
/// or `invalid_value`, with the JSON Pointer of the place.
pub fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, Failure> {
    // serde would read the fields of a type from an array too.
    let first = text.iter().find(|byte| !byte.is_ascii_whitespace());
    if first != Some(&b'{') {
        return Err(no_object(text));
    }
    // The plain parser is faster. Only after an error is the text parsed again, to find the path.
    serde_json::from_slice(text).map_err(|error| match explain::<T>(text) {
        Some(failure) => failure,
        None => malformed(&error),
    })
}

fn no_object(text: &[u8]) -> Failure {
    match serde_json::from_slice::<IgnoredAny>(text) {
        Ok(_) => Failure::new("invalid_value", "the body must be a JSON object"),
        Err(error) => malformed(&error),
    }
}

fn explain<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Option<Failure> {
    let mut reader = serde_json::Deserializer::from_slice(text);
    let error = serde_path_to_error::deserialize::<_, T>(&mut reader).err()?;
    // Numbers past the range of a double, halves of surrogate pairs and nesting without end are
    // JSON all the same.
    let is_json = || serde_json::from_slice::<IgnoredAny>(text).is_ok();
    if !error.inner().is_data() && !is_json() {
        return Some(malformed(error.inner()));
    }
    let pointer = pointer(error.path());
    let sentence = error.inner().to_string();
    // The pointer says where.
    let sentence = sentence
        .split(" at line ")
        .next()
        .unwrap_or_default()
        .to_owned();
    let problem = Problem::new(pointer, code(&sentence), words::plain(&sentence));
    Some(ServiceError::Problems(vec![problem]).into())
}

fn malformed(error: &serde_json::Error) -> Failure {
    Failure::new("malformed_json", format!("the body is not JSON: {error}"))
}

/// serde tells its kinds of errors apart by their first words only.
fn code(sentence: &str) -> &'static str {
    let kinds = [
        ("unknown field", "unknown_field"),
        ("missing field", "missing_field"),
        ("duplicate field", "duplicate_field"),
        ("unknown variant", "unsupported_value"),
    ];
    let found = kinds.iter().find(|(words, _)| sentence.starts_with(words));
    found.map_or("invalid_value", |(_, code)| code)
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

/// An answer with a JSON body.
pub fn answer(status: StatusCode, body: &impl Serialize) -> Response {
    /// Room for the answer to one event.
    const BYTES: usize = 256;
    raw(status, text(body, BYTES))
}

/// JSON text, which will have about so many bytes.
pub fn text(body: &impl Serialize, bytes: usize) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes);
    serde_json::to_writer(&mut text, body).expect("answers have string keys only");
    text
}

/// An answer with JSON text, whose memory `charge` has reserved.
pub fn charged(charge: Charge, text: impl AsRef<[u8]> + Send + 'static) -> Response {
    let mut response = raw(StatusCode::OK, charge.hold(text));
    response.extensions_mut().insert(Charged);
    response
}

/// An answer with JSON text.
pub fn raw(status: StatusCode, text: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Body::Whole(text.into()));
    *response.status_mut() = status;
    let json = HeaderValue::from_static(JSON);
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

/// An answer with a JSON body and the version of what it shows.
pub fn versioned(status: StatusCode, version: Revision, body: &impl Serialize) -> Response {
    with_version(answer(status, body), version)
}

/// 201 for what was created, 200 for what was changed or confirmed.
pub fn put_status(is_new: bool) -> StatusCode {
    if is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    }
}

/// 304: the client knows this version.
pub fn not_modified(version: Revision) -> Response {
    with_version(empty(StatusCode::NOT_MODIFIED), version)
}

/// An answer without a body.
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

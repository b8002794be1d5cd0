//! Serves the static files of the console and the documentation, which are embedded in the binary.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderName,
    IF_NONE_MATCH, LOCATION, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, StatusCode};
use parking_lot::Mutex;

use crate::http::{encoding, json};
use crate::response::Response;

/// A static file and the values of its response headers.
pub struct File {
    /// The uncompressed content.
    pub bytes: Cow<'static, [u8]>,
    /// The value of `Content-Type`.
    pub media_type: &'static str,
    /// A digest of the content, for the `ETag`. It must not contain quotes.
    pub digest: String,
    /// The value of `Content-Security-Policy`.
    pub policy: &'static str,
}

/// The headers of every file. File names stay the same across versions, so browsers must
/// revalidate.
const HEADERS: [(HeaderName, &str); 4] = [
    (CACHE_CONTROL, "no-cache"),
    (VARY, "accept-encoding"),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (REFERRER_POLICY, "no-referrer"),
];

/// Builds a temporary redirect to `path`.
pub fn redirect(path: &'static str) -> Response {
    let mut response = json::empty(StatusCode::TEMPORARY_REDIRECT);
    let headers = response.headers_mut();
    headers.insert(LOCATION, HeaderValue::from_static(path));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

/// Responds with the file, or with 304 if the request's `If-None-Match` names its digest.
pub async fn serve(headers: &HeaderMap, file: File) -> Response {
    let policy = HeaderValue::from_static(file.policy);
    // The tag is weak, because the compressed and the uncompressed file share it.
    let tag = format!("W/\"{}\"", file.digest);
    let mut response = if is_cached(headers, &tag) {
        json::empty(StatusCode::NOT_MODIFIED)
    } else {
        full_response(file, encoding::accepts_gzip(headers)).await
    };
    let headers = response.headers_mut();
    let tag = HeaderValue::try_from(tag).expect("hex digits and quotes");
    headers.insert(ETAG, tag);
    headers.insert(CONTENT_SECURITY_POLICY, policy);
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn full_response(file: File, accepts_gzip: bool) -> Response {
    let media_type = HeaderValue::from_static(file.media_type);
    let encoded = if accepts_gzip {
        gzipped(&file).await
    } else {
        None
    };
    let is_encoded = encoded.is_some();
    let body = encoded.unwrap_or_else(|| into_bytes(file.bytes));
    let mut response = json::raw(StatusCode::OK, body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, media_type);
    if is_encoded {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// Returns the compressed file. Each file is compressed at its first request, and then cached.
async fn gzipped(file: &File) -> Option<Bytes> {
    static ENCODED: Mutex<BTreeMap<String, Bytes>> = Mutex::new(BTreeMap::new());
    let files = || ENCODED.lock();
    let cached = files().get(&file.digest).cloned();
    if cached.is_some() {
        return cached;
    }
    let encoded = encoding::gzip_best(into_bytes(file.bytes.clone())).await?;
    files().insert(file.digest.clone(), encoded.clone());
    Some(encoded)
}

/// Converts without copying the embedded content.
fn into_bytes(bytes: Cow<'static, [u8]>) -> Bytes {
    match bytes {
        Cow::Borrowed(bytes) => Bytes::from_static(bytes),
        Cow::Owned(bytes) => bytes.into(),
    }
}

/// Whether `If-None-Match` contains `tag`, by weak comparison.
fn is_cached(headers: &HeaderMap, tag: &str) -> bool {
    let tags = headers.get_all(IF_NONE_MATCH).into_iter();
    let mut tags = tags.flat_map(|value| value.to_str().unwrap_or("").split(','));
    let strong_tag = tag.trim_start_matches("W/");
    tags.any(|cached| cached.trim().trim_start_matches("W/") == strong_tag)
}

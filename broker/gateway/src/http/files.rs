//! Files for browsers that are part of the program: those of the console and of the documentation.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderName,
    IF_NONE_MATCH, LOCATION, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::http::{encoding, json};
use crate::response::Response;

/// A file, and what browsers must know of it.
pub struct File {
    /// The uncompressed content.
    pub bytes: Cow<'static, [u8]>,
    /// The value of `Content-Type`.
    pub media_type: &'static str,
    /// Another text has another digest. It has no quotes.
    pub digest: String,
    /// What the page may do (`Content-Security-Policy`).
    pub policy: &'static str,
}

/// What every file says of itself. Browsers ask each time whether a file has changed, since names
/// stay the same from version to version.
const HEADERS: [(HeaderName, &str); 4] = [
    (CACHE_CONTROL, "no-cache"),
    (VARY, "accept-encoding"),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (REFERRER_POLICY, "no-referrer"),
];

/// The answer that leads to another path.
pub fn redirect(path: &'static str) -> Response {
    let mut response = json::empty(StatusCode::TEMPORARY_REDIRECT);
    let headers = response.headers_mut();
    headers.insert(LOCATION, HeaderValue::from_static(path));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

/// Gives a file to whoever sent these headers, unless the browser has it already.
pub async fn serve(headers: &HeaderMap, file: File) -> Response {
    let policy = HeaderValue::from_static(file.policy);
    // Weak, since it names the file in both encodings.
    let tag = format!("W/\"{}\"", file.digest);
    let mut response = match is_known(headers, &tag) {
        true => json::empty(StatusCode::NOT_MODIFIED),
        false => whole(file, encoding::takes_gzip(headers)).await,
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

async fn whole(file: File, takes_gzip: bool) -> Response {
    let media_type = HeaderValue::from_static(file.media_type);
    let encoded = match takes_gzip {
        true => gzipped(&file).await,
        false => None,
    };
    let is_encoded = encoded.is_some();
    let body = encoded.unwrap_or_else(|| bytes(file.bytes));
    let mut response = json::raw(StatusCode::OK, body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, media_type);
    if is_encoded {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// The file in gzip. Each file is encoded when somebody asks for it first.
async fn gzipped(file: &File) -> Option<Bytes> {
    static ENCODED: Mutex<BTreeMap<String, Bytes>> = Mutex::new(BTreeMap::new());
    let files = || ENCODED.lock().unwrap_or_else(PoisonError::into_inner);
    let known = files().get(&file.digest).cloned();
    if known.is_some() {
        return known;
    }
    let encoded = encoding::smallest(bytes(file.bytes.clone())).await?;
    files().insert(file.digest.clone(), encoded.clone());
    Some(encoded)
}

/// Files that are part of the program are not copied.
fn bytes(bytes: Cow<'static, [u8]>) -> Bytes {
    match bytes {
        Cow::Borrowed(bytes) => Bytes::from_static(bytes),
        Cow::Owned(bytes) => bytes.into(),
    }
}

/// Whether the browser has the file already.
fn is_known(headers: &HeaderMap, tag: &str) -> bool {
    let known = headers.get_all(IF_NONE_MATCH).into_iter();
    let mut known = known.flat_map(|value| value.to_str().unwrap_or("").split(','));
    let bare = tag.trim_start_matches("W/");
    known.any(|one| one.trim().trim_start_matches("W/") == bare)
}

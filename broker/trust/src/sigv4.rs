//! AWS Signature Version 4, as the SDKs of SQS and SNS use it
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/create-signed-request.html>).
//!
//! A signature covers the method, the path, the query, some of the headers and the whole body.

mod day_keys;
mod names;

use std::borrow::Cow;
use std::fmt::Write as _;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{HMAC_SHA256, Key, Tag, sign};
use data_encoding::HEXLOWER;

pub use day_keys::DayKeys;
pub(crate) use names::names;

/// The scheme of the `Authorization` header.
pub const SCHEME: &str = "AWS4-HMAC-SHA256";

/// The last part of a credential scope.
const TERMINATOR: &str = "aws4_request";

/// The prefix of headers that Amazon's CDN adds to a signed request. The broker reads none.
const CLOUDFRONT: &str = "x-amz-cf-";

/// The initial capacity for a canonical request, in bytes: enough for the headers that SDKs sign.
const CANONICAL_BYTES: usize = 1_024;

/// A request as it was signed.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The method.
    pub method: &'a str,
    /// The path as it was sent: percent-encoded.
    pub path: &'a str,
    /// The query as it was sent.
    pub query: &'a str,
    /// All headers, including `host`, with names in lower case.
    pub headers: &'a [(&'a str, &'a str)],
    /// The body as it was sent.
    pub body: &'a [u8],
}

/// The parts of the `Authorization` header of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Authorization<'a> {
    /// The id of the access key.
    pub key: &'a str,
    /// The region that the client signed for.
    pub region: &'a str,
    /// The service that the client signed for: `sqs`, `sns`.
    pub service: &'a str,
    day: &'a str,
    /// The whole credential: `KEY/DATE/REGION/SERVICE/aws4_request`.
    credential: &'a str,
    /// Names of the headers that are signed.
    signed: &'a str,
    signature: &'a str,
}

/// Why a signature is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wrong {
    /// The header is malformed, or a required part of the request is not signed.
    Incomplete(&'static str),
    /// The secret is wrong, or the request was modified in transit.
    Mismatch,
}

impl<'a> Authorization<'a> {
    /// Reads the header; `None` when it has another scheme.
    ///
    /// # Errors
    /// [`Wrong::Incomplete`].
    pub fn read(header: &'a str) -> Option<Result<Self, Wrong>> {
        let rest = header.strip_prefix(SCHEME)?;
        let parts = rest.split(',').map(str::trim);

        let mut credential = None;
        let mut signed = None;
        let mut signature = None;
        for part in parts {
            match part.split_once('=') {
                Some(("Credential", value)) => credential = Some(value),
                Some(("SignedHeaders", value)) => signed = Some(value),
                Some(("Signature", value)) => signature = Some(value),
                _ => {}
            }
        }
        let (Some(credential), Some(signed), Some(signature)) = (credential, signed, signature)
        else {
            let why = "Authorization needs Credential, SignedHeaders and Signature";
            return Some(Err(Wrong::Incomplete(why)));
        };

        let scope: Vec<_> = credential.split('/').collect();
        let [key, day, region, service, TERMINATOR] = scope[..] else {
            let why = "Credential must be KEY/DATE/REGION/SERVICE/aws4_request";
            return Some(Err(Wrong::Incomplete(why)));
        };
        Some(Ok(Self {
            key,
            region,
            service,
            day,
            credential,
            signed,
            signature,
        }))
    }

    /// Converts the request's `x-amz-date` header to RFC 3339.
    ///
    /// # Errors
    /// [`Wrong::Incomplete`].
    pub fn signed_at(&self, date: &str) -> Result<String, Wrong> {
        let is_date = date.len() == 16
            && date.is_ascii()
            && (date.as_bytes()[8], date.as_bytes()[15]) == (b'T', b'Z');
        if !is_date || !date.starts_with(self.day) {
            let why =
                "X-Amz-Date must be a time such as 20300131T080000Z, on the date in Credential";
            return Err(Wrong::Incomplete(why));
        }

        let part = |from: usize| &date[from..from + 2];
        let year = &date[..4];
        let [month, day, hour, minute, second] = [4, 6, 9, 11, 13].map(part);
        Ok(format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z"))
    }

    /// Checks that `secret` signed the request. Its timing does not leak the secret. `known` caches
    /// the derived signing keys.
    ///
    /// # Errors
    /// [`Wrong`].
    pub fn verify(&self, secret: &str, request: Request<'_>, known: &DayKeys) -> Result<(), Wrong> {
        self.check_signed(request)?;
        let old = known.get(self.credential, secret);
        let make = || Arc::new(self.signing_key(secret));
        let key = old.clone().unwrap_or_else(make);
        let body = HEXLOWER.encode(digest(&SHA256, request.body).as_ref());
        let encoded = encode(request.path.as_bytes(), b"/");
        // A percent-encoded path is encoded a second time, but some clients skip that.
        let paths = [encoded.as_str(), request.path];
        let is_signed = |path: &str| {
            let own = self.sign(&key, path, request, &body);
            verify_slices_are_equal(own.as_bytes(), self.signature.as_bytes()).is_ok()
        };
        let different = if paths[0] == paths[1] { 1 } else { 2 };
        if !paths[..different].iter().any(|path| is_signed(path)) {
            return Err(Wrong::Mismatch);
        }
        if old.is_none() {
            known.remember(self.credential, secret, key);
        }
        Ok(())
    }

    /// The signature of a request with this path, and a body with this digest.
    fn sign(&self, key: &Key, path: &str, request: Request<'_>, body: &str) -> String {
        let date = request.header("x-amz-date").unwrap_or_default();
        let canonical = self.canonical(path, request, body);
        let hash = HEXLOWER.encode(digest(&SHA256, canonical.as_bytes()).as_ref());
        let scope = self.credential.get(self.key.len() + 1..);
        let text = [SCHEME, &date, scope.unwrap_or_default(), &hash].join("\n");
        HEXLOWER.encode(sign(key, text.as_bytes()).as_ref())
    }

    /// Requires that the host and all AWS headers are signed. Otherwise they could be changed
    /// without invalidating the signature.
    fn check_signed(&self, request: Request<'_>) -> Result<(), Wrong> {
        let signed = names(self.signed);
        let must_be = |name: &str| {
            name == "host" || (name.starts_with("x-amz-") && !name.starts_with(CLOUDFRONT))
        };
        let mut headers = request.headers.iter();
        let is_missing = |name: &str| must_be(name) && !signed.contains(name);
        if is_missing("host") || headers.any(|(name, _)| is_missing(name)) {
            let why = "host and all x-amz- headers must be among SignedHeaders, without duplicates";
            return Err(Wrong::Incomplete(why));
        }
        Ok(())
    }

    fn signing_key(&self, secret: &str) -> Key {
        let first = Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        let parts = [self.day, self.region, self.service, TERMINATOR];
        parts.into_iter().fold(first, |key, part| {
            let tag: Tag = sign(&key, part.as_bytes());
            Key::new(HMAC_SHA256, tag.as_ref())
        })
    }

    /// The canonical request.
    fn canonical(&self, path: &str, request: Request<'_>, body: &str) -> String {
        let mut text = String::with_capacity(CANONICAL_BYTES);
        for line in [request.method, path, &query(request.query)] {
            text.extend([line, "\n"]);
        }
        for name in self.signed.split(';') {
            text.extend([name, ":"]);
            let value = request.header(name).unwrap_or_default();
            let words = value.split(' ').filter(|word| !word.is_empty());
            for (at, word) in words.enumerate() {
                text.extend([if at == 0 { "" } else { " " }, word]);
            }
            text.push('\n');
        }
        text.extend(["\n", self.signed, "\n", body]);
        text
    }
}

/// The `Authorization` header with which a client signs a request. All headers of the request are
/// signed, and `x-amz-date` must be one of them.
#[must_use]
pub fn authorization(
    key: &str,
    secret: &str,
    (region, service): (&str, &str),
    request: Request<'_>,
) -> String {
    let date = request.header("x-amz-date").unwrap_or_default();
    let mut names: Vec<_> = request.headers.iter().map(|(name, _)| *name).collect();
    names.sort_unstable();

    let day = date.get(..8).unwrap_or_default();
    let credential = [key, day, region, service, TERMINATOR].join("/");
    let signed = names.join(";");
    let unsigned = Authorization {
        key,
        region,
        service,
        day,
        credential: &credential,
        signed: &signed,
        signature: "",
    };

    let body = HEXLOWER.encode(digest(&SHA256, request.body).as_ref());
    let day_key = unsigned.signing_key(secret);
    let signature = unsigned.sign(&day_key, request.path, request, &body);
    format!("{SCHEME} Credential={credential}, SignedHeaders={signed}, Signature={signature}")
}

impl<'a> Request<'a> {
    /// Returns a header's value. The values of a repeated header are joined with commas.
    pub(crate) fn header(self, name: &str) -> Option<Cow<'a, str>> {
        let values = self.headers.iter().filter(|(own, _)| *own == name);
        let mut values = values.map(|(_, value)| value.trim());
        let first = values.next()?;
        let more: Vec<_> = values.collect();
        Some(match more[..] {
            [] => first.into(),
            _ => format!("{first},{}", more.join(",")).into(),
        })
    }
}

/// Returns the canonical query string: the parameters, encoded uniformly and sorted.
fn query(query: &str) -> String {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let mut pairs: Vec<_> = pairs
        .map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (encode(&decode(name), b""), encode(&decode(value), b""))
        })
        .collect();
    pairs.sort_unstable();
    let pairs: Vec<_> = pairs
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    pairs.join("&")
}

/// Percent-encodes everything but letters, digits, `-_.~` and what is `kept`.
fn encode(bytes: &[u8], kept: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        let is_plain = byte.is_ascii_alphanumeric() || b"-_.~".contains(byte);
        if is_plain || kept.contains(byte) {
            text.push(char::from(*byte));
        } else {
            let _ = write!(text, "%{byte:02X}");
        }
    }
    text
}

/// Inverse of [`encode`]; a `%` without two hex digits stands for itself.
fn decode(text: &str) -> Vec<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        let encoded = match (first, tail) {
            (b'%', [high, low, ..]) => digit(*high).zip(digit(*low)),
            _ => None,
        };
        if let Some(byte) = encoded.and_then(|(high, low)| u8::try_from(high * 16 + low).ok()) {
            bytes.push(byte);
            rest = &tail[2..];
        } else {
            bytes.push(*first);
            rest = tail;
        }
    }
    bytes
}

#[cfg(test)]
mod tests;

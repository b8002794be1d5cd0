//! The headers that apply to all events of a publish or send: idempotency key, delay and trace.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName};
use millrace_model::{DeduplicationKey, base::digest, limit};
use millrace_service::Options;

use super::trace::Trace;
use crate::http::call::Call;
use crate::problem::Failure;

/// The parsed headers of a publish or send.
#[derive(Debug, Default)]
pub(super) struct PublishHeaders {
    /// Derived from `Idempotency-Key` and `Millrace-Delay-Seconds`.
    pub(super) options: Options,
    pub(super) trace: Option<Trace>,
}

impl PublishHeaders {
    /// Parses the headers of `call`. The idempotency key is scoped to `resource_path`, the path of
    /// the topic or queue.
    ///
    /// # Errors
    /// 400 `invalid_header`.
    pub(super) fn read(
        call: &Call,
        resource_path: &str,
        body: &Bytes,
        splits: bool,
    ) -> Result<Self, Failure> {
        let headers = &call.head.headers;
        let scoped_digest =
            |key: &str| digest::of([resource_path, "\n", key].concat().as_bytes()).0;
        let key = idempotency_key(headers)?.map(scoped_digest);
        Ok(Self {
            options: Options {
                deduplication: key.map(|key| DeduplicationKey {
                    key: std::array::from_fn(|at| key[at]),
                    request: request_digest(headers, body, splits),
                }),
                // The first 16 bytes of the digest are the stored key, and the rest is the secret.
                key_secret: key.map(|key| std::array::from_fn(|at| key[16 + at])),
                delay_ms: delay_ms(headers)?,
                ..Options::default()
            },
            trace: Trace::read(headers),
        })
    }
}

fn idempotency_key(headers: &HeaderMap) -> Result<Option<&str>, Failure> {
    const NAME: HeaderName = HeaderName::from_static("idempotency-key");
    let Some(value) = headers.get(NAME) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or("");
    if !(1..=limit::IDEMPOTENCY_KEY_BYTES_MAX).contains(&text.len()) {
        let max = limit::IDEMPOTENCY_KEY_BYTES_MAX;
        let detail = format!("must be 1 to {max} visible ASCII characters");
        return Err(invalid_header(&NAME, &detail));
    }
    Ok(Some(text))
}

/// Returns a digest of the request's `Content-Type`, `ce-` headers and body. It tells a retry from
/// a different request with the same key.
pub(super) fn request_digest(headers: &HeaderMap, body: &Bytes, splits: bool) -> u64 {
    let mut request = digest::Digester::default();
    let mut parts: Vec<_> = headers
        .iter()
        .filter(|(name, _)| *name == CONTENT_TYPE || name.as_str().starts_with("ce-"))
        .map(|(name, value)| (name.as_str(), value.as_bytes()))
        .collect();
    // A proxy may change the order of headers between two attempts.
    parts.sort_unstable();
    for (name, value) in parts {
        request.row(name.as_bytes(), value);
    }
    request.row(if splits { b"split" } else { b"" }, body);
    let request = request.finish().0;
    u64::from_le_bytes(std::array::from_fn(|at| request[at]))
}

fn delay_ms(headers: &HeaderMap) -> Result<Option<u64>, Failure> {
    const NAME: HeaderName = HeaderName::from_static("millrace-delay-seconds");
    let Some(value) = headers.get(NAME) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or("");
    let is_digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let max = limit::DURATION_SECONDS_MAX;
    match text.parse::<u64>() {
        Ok(seconds) if is_digits && seconds <= max => Ok(Some(seconds * 1_000)),
        _ => {
            let detail = format!("must be a whole number, 0 to {max}");
            Err(invalid_header(&NAME, &detail))
        }
    }
}

fn invalid_header(name: &HeaderName, detail: &str) -> Failure {
    Failure::new("invalid_header", format!("{name} {detail}")).at(name.as_str())
}

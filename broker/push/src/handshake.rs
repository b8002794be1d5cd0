//! Asks an endpoint whether it wants the messages, as the webhook specification of `CloudEvents`
//! has it (section 4).

use std::time::Duration;

use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue};
use http::{Method, Response, Uri};

use crate::post::PushClient;

/// The header in which the broker names itself, in the handshake and in each delivery.
pub(crate) const REQUEST_ORIGIN: &str = "webhook-request-origin";

/// The origin of a broker without a public URL.
const DEFAULT_ORIGIN: &str = "millrace";

/// What an endpoint has agreed to.
pub(crate) struct Agreement {
    /// The origin that deliveries must name.
    pub(crate) origin: HeaderValue,
    /// Messages a second, if the endpoint names a rate.
    pub(crate) rate: Option<f64>,
}

/// The origin of a broker: the host of its public URL, if it has one.
pub(crate) fn origin(public_url: Option<&str>) -> HeaderValue {
    let url = public_url.and_then(|url| url.parse::<Uri>().ok());
    let host = url.and_then(|url| HeaderValue::from_str(url.host()?).ok());
    host.unwrap_or(HeaderValue::from_static(DEFAULT_ORIGIN))
}

/// Sends the handshake, with the custom headers of the push. An endpoint that refuses `origin` is
/// asked about the default one, the only one that release 0.1.0 named.
///
/// # Errors
/// A message with the reason, if the endpoint does not respond or does not agree.
pub(crate) async fn ask(
    client: &PushClient,
    url: &Uri,
    origin: &HeaderValue,
    custom: &HeaderMap,
    timeout: Duration,
) -> Result<Agreement, String> {
    let send = |origin: &HeaderValue| {
        let mut headers = custom.clone();
        headers.insert(REQUEST_ORIGIN, origin.clone());
        client.send(Method::OPTIONS, url, headers, Bytes::new(), timeout)
    };
    let default = HeaderValue::from_static(DEFAULT_ORIGIN);
    let agreed = agreement(&send(origin).await?, origin);
    if agreed.is_ok() || *origin == default {
        return agreed;
    }
    agreement(&send(&default).await?, &default).or(agreed)
}

fn agreement<B>(response: &Response<B>, origin: &HeaderValue) -> Result<Agreement, String> {
    let header = |name: &str| response.headers().get(name)?.to_str().ok();
    let origin_text = origin.to_str().unwrap_or_default();
    let status = response.status();
    let is_agreed = |allowed: &str| allowed == "*" || allowed.eq_ignore_ascii_case(origin_text);

    match header("webhook-allowed-origin") {
        Some(allowed) if status.is_success() && is_agreed(allowed) => Ok(Agreement {
            origin: origin.clone(),
            rate: header("webhook-allowed-rate").and_then(rate),
        }),
        allowed => Err(format!(
            "the endpoint did not agree to pushes from {origin_text}: it returned {status} with \
             WebHook-Allowed-Origin: {}",
            allowed.unwrap_or("(none)")
        )),
    }
}

/// Requests a minute as messages a second; `*` allows any number.
fn rate(a_minute: &str) -> Option<f64> {
    let a_minute: u32 = a_minute.trim().parse().ok()?;
    (a_minute > 0).then(|| f64::from(a_minute) / 60.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_those_of_a_minute() {
        assert_eq!(rate("120"), Some(2.0));
        assert_eq!((rate("*"), rate("0"), rate("many")), (None, None, None));
    }
}

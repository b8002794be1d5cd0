//! Asks an endpoint whether it wants the messages, as the webhook specification of `CloudEvents`
//! has it (section 4).

use std::time::Duration;

use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue};
use http::{Method, Uri};

use crate::post::Poster;

/// The origin that the broker names in the handshake.
const ORIGIN: &str = "millrace";

/// Sends the handshake. Returns how many messages a second the endpoint allows, if it names a rate.
///
/// # Errors
/// The reason, in words, if the endpoint does not answer or does not agree.
pub(crate) async fn ask(
    poster: &Poster,
    url: &Uri,
    timeout: Duration,
) -> Result<Option<f64>, String> {
    let mut headers = HeaderMap::new();
    headers.insert("webhook-request-origin", HeaderValue::from_static(ORIGIN));
    let answer = poster.send(Method::OPTIONS, url, headers, Bytes::new(), timeout);
    let answer = answer.await?;
    let said = |name| answer.headers().get(name).and_then(|it| it.to_str().ok());
    match said("webhook-allowed-origin") {
        Some(origin) if answer.status().is_success() && [ORIGIN, "*"].contains(&origin) => {
            Ok(said("webhook-allowed-rate").and_then(rate))
        }
        origin => Err(format!(
            "the endpoint did not agree to be pushed to: it answered {} with \
             WebHook-Allowed-Origin: {}",
            answer.status(),
            origin.unwrap_or("(none)")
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

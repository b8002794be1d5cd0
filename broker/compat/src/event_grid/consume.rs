//! The Event Grid consumer actions: receiving events under locks, and settling those locks.

use std::io::Write as _;
use std::time::Instant;

use bytes::Bytes;
use millrace_gateway::AdapterRequest;
use millrace_model::{Name, Refusal, limit};
use millrace_service::{Principal, ReceiveRequest, ServiceError, SettleAction};
use serde::Deserialize;
use serde_json::json;

use super::encode_error;

/// The maximum number of events of one receive.
const EVENTS_MAX: u64 = 100;

/// The range of `maxWaitTime`. If the broker's own maximum wait is shorter, it returns an empty
/// response earlier, and the client polls again.
const WAIT_SECONDS_MIN: u64 = 10;
const WAIT_SECONDS_MAX: u64 = 120;

/// The largest `releaseDelayInSeconds`.
const DELAY_SECONDS_MAX: u64 = 3_600;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Locks {
    lock_tokens: Vec<String>,
}

/// Parses an optional query parameter in the range `min..=max`.
fn number(
    request: &AdapterRequest,
    name: &str,
    min: u64,
    max: u64,
) -> Result<Option<u32>, ServiceError> {
    let query = request.head.uri.query().unwrap_or_default().as_bytes();
    let mut parameters = form_urlencoded::parse(query);
    let Some((_, text)) = parameters.find(|(key, _)| key == name) else {
        return Ok(None);
    };

    let number = text
        .parse()
        .ok()
        .filter(|number| (min..=max).contains(number));
    let number = number.and_then(|number| u32::try_from(number).ok());
    number.map(Some).ok_or_else(|| {
        let detail = format!("must be {min} to {max}, got {text:?}");
        ServiceError::problem(name, "out_of_range", detail)
    })
}

/// `receive`.
pub(super) async fn receive(
    request: &AdapterRequest,
    principal: Principal,
    queue: &Name,
) -> Result<Bytes, ServiceError> {
    let wait = number(request, "maxWaitTime", WAIT_SECONDS_MIN, WAIT_SECONDS_MAX)?;
    let longest = limit::WAIT_SECONDS_MAX;
    let options = ReceiveRequest {
        max: number(request, "maxEvents", 1, EVENTS_MAX)?.unwrap_or(1),
        wait_seconds: Some(wait.map_or(longest, |wait| wait.min(longest))),
        visibility_seconds: None,
        max_per_key: None,
        untried: false,
    };

    let started = Instant::now();
    let client_closed = || request.closed(started);
    let messaging = request.service().messaging();
    let received = messaging.receive(&principal, queue.as_str(), options, client_closed);
    let received = received.await?;

    let mut text = Vec::with_capacity(received.bytes);
    text.extend_from_slice(b"{\"value\":[");
    for (index, message) in received.messages.iter().enumerate() {
        let separator = if index == 0 { "" } else { "," };
        let receipt = message.lease.receipt;
        let count = receipt.receive_count;
        write!(
            text,
            "{separator}{{\"brokerProperties\":{{\"lockToken\":\"{receipt}\",\
             \"deliveryCount\":{count}}},\"event\":"
        )
        .expect("writing to a Vec cannot fail");
        text.extend_from_slice(&message.event);
        text.push(b'}');
    }
    text.extend_from_slice(b"]}");

    Ok(match received.charge {
        Some(reservation) => reservation.hold(text),
        None => text.into(),
    })
}

/// `acknowledge`, `release`, `reject` and `renewLock`.
pub(super) async fn settle(
    request: &mut AdapterRequest,
    principal: Principal,
    queue: &Name,
    action: &str,
) -> Result<Bytes, ServiceError> {
    let body = request.read_body(false).await?;
    let locks = serde_json::from_slice::<Locks>(&body);
    let Locks { lock_tokens } = locks.map_err(|error| {
        let detail = format!("the body must be {{\"lockTokens\": [\"…\"]}}: {error}");
        ServiceError::problem("", "invalid_value", detail)
    })?;

    let service = request.service();
    let settle_action = match action {
        "event-grid:acknowledge" => SettleAction::ACK,
        "event-grid:reject" => SettleAction::Reject(None),
        "event-grid:release" => {
            let delay = number(request, "releaseDelayInSeconds", 0, DELAY_SECONDS_MAX)?;
            SettleAction::nack(Some(delay.unwrap_or(0).into()))
        }
        _ => {
            let stored_queue = service.context().known_queue(queue.as_str());
            let config = stored_queue.map(|queue| queue.settings.config.clone());
            SettleAction::Extend {
                seconds: config.unwrap_or_default().visibility_seconds,
                is_late: false,
            }
        }
    };

    let receipts = lock_tokens.iter().map(|token| token.parse().ok()).collect();
    let messaging = service.messaging();
    let settled = messaging.settle(principal, queue.as_str(), receipts, settle_action);
    Ok(encode_results(lock_tokens, settled.await?.failed))
}

/// Builds the lists of succeeded and failed lock tokens. `failed` must be sorted by index.
fn encode_results(tokens: Vec<String>, failed: Vec<(u32, Refusal)>) -> Bytes {
    let mut failed = failed.into_iter().peekable();
    let mut succeeded = Vec::new();
    let mut errors = Vec::new();
    for (index, token) in (0..).zip(tokens) {
        match failed.next_if(|(failed_index, _)| *failed_index == index) {
            None => succeeded.push(token),
            Some((_, refusal)) => {
                errors.push(json!({ "lockToken": token, "error": encode_error(&refusal.into()) }));
            }
        }
    }

    let results = json!({ "succeededLockTokens": succeeded, "failedLockTokens": errors });
    results.to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_the_order_of_the_tokens() {
        let tokens = ["a", "b", "c"].map(str::to_owned).to_vec();
        let results = encode_results(tokens, vec![(1, Refusal::ReceiptExpired)]);
        let results: serde_json::Value = serde_json::from_slice(&results).expect("JSON");
        assert_eq!(results["succeededLockTokens"], json!(["a", "c"]));
        assert_eq!(results["failedLockTokens"][0]["lockToken"], "b");
        assert_eq!(
            results["failedLockTokens"][0]["error"]["code"],
            "receipt_expired"
        );
    }
}

//! Consumers: they receive events with locks, and say what becomes of them.

use std::io::Write as _;
use std::time::Instant;

use bytes::Bytes;
use millrace_gateway::AdapterRequest;
use millrace_model::{Name, Refusal, limit};
use millrace_service::{Principal, ReceiveRequest, ServiceError, SettleAction};
use serde::Deserialize;
use serde_json::json;

use super::error;

/// Most events of one receive.
const EVENTS_MAX: u64 = 100;

/// How long a receive may wait, in seconds. The broker answers earlier, with no event, when its own
/// longest wait is over: clients ask again then.
const WAIT_SECONDS_MIN: u64 = 10;
const WAIT_SECONDS_MAX: u64 = 120;

/// Longest delay of an event that is released, in seconds.
const DELAY_SECONDS_MAX: u64 = 3_600;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Locks {
    lock_tokens: Vec<String>,
}

/// A number of the query.
fn number(
    visit: &AdapterRequest,
    name: &str,
    least: u64,
    most: u64,
) -> Result<Option<u32>, ServiceError> {
    let query = visit.head.uri.query().unwrap_or_default().as_bytes();
    let mut parameters = form_urlencoded::parse(query);
    let Some((_, text)) = parameters.find(|(own, _)| own == name) else {
        return Ok(None);
    };
    let number = text.parse().ok().filter(|it| (least..=most).contains(it));
    let number = number.and_then(|it| u32::try_from(it).ok());
    number.map(Some).ok_or_else(|| {
        let detail = format!("must be {least} to {most}, got {text:?}");
        ServiceError::problem(name, "out_of_range", detail)
    })
}

/// `receive`.
pub(super) async fn receive(
    visit: &AdapterRequest,
    principal: Principal,
    queue: &Name,
) -> Result<Bytes, ServiceError> {
    let wait = number(visit, "maxWaitTime", WAIT_SECONDS_MIN, WAIT_SECONDS_MAX)?;
    let longest = limit::WAIT_SECONDS_MAX;
    let request = ReceiveRequest {
        max: number(visit, "maxEvents", 1, EVENTS_MAX)?.unwrap_or(1),
        wait_seconds: Some(wait.map_or(longest, |wait| wait.min(longest))),
        visibility_seconds: None,
        max_per_key: None,
    };
    let begun = Instant::now();
    let left = || visit.left(begun);
    let messaging = visit.service().messaging();
    let received = messaging.receive(&principal, queue.as_str(), request, left);
    let received = received.await?;
    let mut text = Vec::with_capacity(received.bytes);
    text.extend_from_slice(b"{\"value\":[");
    for (at, message) in received.messages.iter().enumerate() {
        let before = if at == 0 { "" } else { "," };
        let (receipt, count) = (message.lease.receipt, message.lease.receipt.receive_count);
        write!(
            text,
            "{before}{{\"brokerProperties\":{{\"lockToken\":\"{receipt}\",\"deliveryCount\":{count}\
             }},\"event\":"
        )
        .expect("memory takes every write");
        text.extend_from_slice(&message.event);
        text.push(b'}');
    }
    text.extend_from_slice(b"]}");
    Ok(match received.charge {
        Some(charge) => charge.hold(text),
        None => text.into(),
    })
}

/// `acknowledge`, `release`, `reject` and `renewLock`.
pub(super) async fn settle(
    visit: &mut AdapterRequest,
    principal: Principal,
    queue: &Name,
    action: &str,
) -> Result<Bytes, ServiceError> {
    let body = visit.read(false).await?;
    let locks = serde_json::from_slice::<Locks>(&body);
    let Locks { lock_tokens } = locks.map_err(|error| {
        let detail = format!("the body must be {{\"lockTokens\": [\"…\"]}}: {error}");
        ServiceError::problem("", "invalid_value", detail)
    })?;
    let service = visit.service();
    let settling = match action {
        "event-grid:acknowledge" => SettleAction::ACK,
        "event-grid:reject" => SettleAction::Reject(None),
        "event-grid:release" => {
            let delay = number(visit, "releaseDelayInSeconds", 0, DELAY_SECONDS_MAX)?;
            SettleAction::nack(Some(delay.unwrap_or(0).into()))
        }
        _ => {
            let known = service.context().known_queue(queue.as_str());
            let config = known.map(|queue| queue.settings.config.clone());
            SettleAction::Extend {
                seconds: config.unwrap_or_default().visibility_seconds,
                is_late: false,
            }
        }
    };
    let receipts = lock_tokens.iter().map(|it| it.parse().ok()).collect();
    let messaging = service.messaging();
    let settled = messaging.settle(principal, queue.as_str(), receipts, settling);
    Ok(told(lock_tokens, settled.await?.failed))
}

/// Tells what became of each lock.
fn told(tokens: Vec<String>, failed: Vec<(u32, Refusal)>) -> Bytes {
    let mut failed = failed.into_iter().peekable();
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    for (place, token) in (0..).zip(tokens) {
        match failed.next_if(|(at, _)| *at == place) {
            None => good.push(token),
            Some((_, refusal)) => {
                bad.push(json!({ "lockToken": token, "error": error(&refusal.into()) }));
            }
        }
    }
    let told = json!({ "succeededLockTokens": good, "failedLockTokens": bad });
    told.to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lock_is_told_of_in_its_order() {
        let tokens = ["a", "b", "c"].map(str::to_owned).to_vec();
        let told = told(tokens, vec![(1, Refusal::ReceiptExpired)]);
        let told: serde_json::Value = serde_json::from_slice(&told).expect("JSON");
        assert_eq!(told["succeededLockTokens"], json!(["a", "c"]));
        assert_eq!(told["failedLockTokens"][0]["lockToken"], "b");
        assert_eq!(
            told["failedLockTokens"][0]["error"]["code"],
            "receipt_expired"
        );
    }
}

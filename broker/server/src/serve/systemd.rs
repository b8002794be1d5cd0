//! Notifications to systemd (`Type=notify`). Nothing is sent unless systemd started the broker.

use std::time::Duration;

use millrace_service::Service;
use sd_notify::NotifyState;

/// The time between two checks whether the broker is ready.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time between two status messages of a ready broker, if systemd has no watchdog.
const STATUS_EVERY: Duration = Duration::from_secs(10);

/// How many keep-alive messages are sent in one watchdog interval.
const KEEP_ALIVES: u32 = 3;

/// Reports readiness once, and sends keep-alive messages and the status periodically. Never
/// returns.
pub(super) async fn follow(service: Service) {
    let keep_alive_interval = sd_notify::watchdog_enabled().map(|most| most / KEEP_ALIVES);
    let mut is_ready = false;
    loop {
        let reasons = service.admin().unready();
        let status = match reasons.first() {
            Some(reason) => format!("not ready: {reason}"),
            None => "serving".to_owned(),
        };
        let mut states = vec![NotifyState::Status(&status), NotifyState::Watchdog];
        if !is_ready && reasons.is_empty() {
            is_ready = true;
            states.push(NotifyState::Ready);
        }
        notify(&states);
        let pause = match is_ready {
            true => keep_alive_interval.unwrap_or(STATUS_EVERY),
            false => POLL_INTERVAL,
        };
        tokio::time::sleep(pause).await;
    }
}

/// Reports that an orderly shutdown has begun.
pub(super) fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Whether systemd expects notifications.
pub(super) fn is_listening() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot send the status to systemd");
    }
}

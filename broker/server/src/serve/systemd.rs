//! Notifications to systemd (`Type=notify`). Nothing is sent unless systemd started the broker.

use std::time::Duration;

use millrace_service::Service;
use sd_notify::NotifyState;

/// The time between two checks whether the broker is ready.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The time between two status messages of a ready broker, if systemd has no watchdog.
const STATUS_EVERY: Duration = Duration::from_secs(10);

/// How many keep-alive messages are sent in one watchdog interval.
const SIGNS: u32 = 3;

/// Reports readiness once. Sends keep-alive messages and the present status all the time. Never
/// ends.
pub(super) async fn follow(service: Service) {
    let sign_every = sd_notify::watchdog_enabled().map(|most| most / SIGNS);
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
        tell(&states);
        let pause = match is_ready {
            true => sign_every.unwrap_or(STATUS_EVERY),
            false => LOOK_EVERY,
        };
        tokio::time::sleep(pause).await;
    }
}

/// Says that the broker stops, as it was told to.
pub(super) fn stopping() {
    tell(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Whether anybody listens.
pub(super) fn is_there() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot send the status to systemd");
    }
}

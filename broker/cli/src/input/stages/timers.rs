//! Warns of pending timers that a change of version has left behind.

use serde::Deserialize;

use crate::client::Client;
use crate::client::response::decode;
use crate::failure;
use crate::input::values::Subscription;
use crate::output::count;

#[derive(Deserialize)]
struct Timers {
    #[serde(default)]
    pending: u64,
    behind: u64,
    other_input: u64,
    #[serde(default)]
    partial: bool,
}

/// A warning for a change that is still to be made, if timers are pending. No backtest shows this.
pub(crate) async fn before_change(client: &mut Client, on: &Subscription) -> Option<String> {
    let versions = client.get(on.endpoint("versions")).await.ok()?;
    let timers = decode::<Timers>(&versions["timers"])
        .ok()
        .filter(|it| it.pending > 0)?;
    Some(format!(
        "it has {}; if the change gives events other keys or filters them out, they miss those \
         open windows",
        count(timers.pending, "pending timer")
    ))
}

/// The change has succeeded by then, so an error only omits the warning.
pub(crate) async fn warn(client: &mut Client, on: &Subscription) {
    let versions = client
        .get(on.endpoint("versions"))
        .await
        .unwrap_or_default();
    let Ok(timers) = decode::<Timers>(&versions["timers"]) else {
        return;
    };
    let some = |number, thing| {
        let at_least = if timers.partial { "at least " } else { "" };
        format!("{at_least}{}", count(number, thing))
    };
    if timers.other_input > 0 {
        failure::warn(&format!(
            "the filter or a stage before the timers has changed, with {}. If new events get other \
             keys or are filtered out, those windows end without them, and `absent` reports them \
             as missing.",
            some(timers.other_input, "pending timer")
        ));
    }
    if timers.behind > 0 {
        failure::note(&format!(
            "an earlier version keeps {}, and fires or redrives them with its own stages: see \
             `millrace plugin versions {on}`",
            some(timers.behind, "timer")
        ));
    }
}

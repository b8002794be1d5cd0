//! Warns of pending timers that a change of version has left behind.

use serde::Deserialize;

use crate::client::Client;
use crate::failure;
use crate::input::values::Subscription;
use crate::output::count;

#[derive(Deserialize)]
struct Versions {
    timers: Option<Timers>,
}

#[derive(Deserialize)]
struct Timers {
    #[serde(default)]
    pending: u64,
    /// The timers that were set by an earlier version, and run in it.
    behind: u64,
    /// The timers whose version had another filter, or other stages before the timers.
    other_input: u64,
    /// Whether the broker stopped counting early.
    #[serde(default)]
    partial: bool,
}

async fn fetch(client: &mut Client, on: &Subscription) -> Option<Timers> {
    let versions: Versions = client.get_as(on.endpoint("versions")).await.ok()?;
    versions.timers
}

/// Returns a warning for a planned change if timers are pending. A backtest cannot show this risk.
pub(crate) async fn before_change(client: &mut Client, on: &Subscription) -> Option<String> {
    let timers = fetch(client, on).await.filter(|it| it.pending > 0)?;
    Some(format!(
        "it has {}; if the change gives events other keys or filters them out, they miss those \
         open windows",
        count(timers.pending, "pending timer")
    ))
}

/// Warns after a change of version. The change has already succeeded, so errors are ignored.
pub(crate) async fn warn(client: &mut Client, on: &Subscription) {
    let Some(timers) = fetch(client, on).await else {
        return;
    };
    let amount = |number, noun| {
        let at_least = if timers.partial { "at least " } else { "" };
        format!("{at_least}{}", count(number, noun))
    };
    if timers.other_input > 0 {
        failure::warn(&format!(
            "the filter or a stage before the timers has changed, with {}. If new events get other \
             keys or are filtered out, those windows end without them, and `absent` reports them \
             as missing.",
            amount(timers.other_input, "pending timer")
        ));
    }
    if timers.behind > 0 {
        failure::note(&format!(
            "an earlier version keeps {}, and fires or redrives them with its own stages: see \
             `millrace plugin versions {on}`",
            amount(timers.behind, "timer")
        ));
    }
}

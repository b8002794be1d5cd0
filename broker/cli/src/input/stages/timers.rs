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
    /// The timers from before format 5 that any of several versions may have set.
    #[serde(default)]
    unknown_version: u64,
    /// Those of them that may skip a stage in the newest version.
    #[serde(default)]
    may_skip_stages: u64,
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
    let timers = fetch(client, on)
        .await
        .filter(|timers| timers.pending > 0)?;
    let mut warning = format!(
        "it has {}; if the change gives events other keys or filters them out, they miss those \
         open windows",
        count(timers.pending, "pending timer")
    );
    if timers.unknown_version > 0 {
        warning.push_str(
            ". Some are from before the upgrade to format 5, and could skip a redaction: keep the \
             stages after the window until they have fired",
        );
    }
    Some(warning)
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

    if timers.may_skip_stages > 0 {
        failure::warn(&format!(
            "{} from before the upgrade to format 5 could skip a redaction, since an earlier \
             version with other stages may have set them. If {on} had a redaction after its \
             window, roll back or deploy that stage again, and keep it until they have fired.",
            amount(timers.may_skip_stages, "timer")
        ));
    }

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

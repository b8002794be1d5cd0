//! Repeats the data of each event after its `seconds`. An event without them cancels the timer of
//! its subject. A timer fails while the state has its key.

use millrace_plugin::{Description, Event, Failure, Output, Problem, Stateful, Wishes};
use millrace_plugin::{state, timers};
use serde::de::IgnoredAny;

struct Plugin;

impl Stateful for Plugin {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new("timers", "1.0.0", "Repeats each event later.")
    }

    fn configure(_: IgnoredAny, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        let attributes = Wishes::attributes(["subject", "seconds"]);
        attributes.with_body(true).with_timers()
    }

    fn handle(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        if let Some(key) = event.timer() {
            return match state::get(key) {
                Some(_) => Err(Failure::reject("blocked", key)),
                None => Ok(vec![Output::same().set("type", "reminder")]),
            };
        }
        let key = event.attribute("subject").unwrap_or_default();
        let seconds = event.attribute("seconds");
        match seconds.and_then(|it| it.parse::<u64>().ok()) {
            Some(seconds) => {
                let at_ms = event.accepted_at_ms() + seconds * 1_000;
                timers::set(key, at_ms, event.body().unwrap_or_default())?;
            }
            None => timers::cancel(key)?,
        }
        Ok(Vec::new())
    }
}

millrace_plugin::stateful!(Plugin);

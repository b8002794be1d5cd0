//! Numbers the events of each subject, and keeps the last subject for a day.

use std::time::Duration;

use millrace_plugin::{Description, Event, Failure, Output, Problem, Stateful, Wishes, state};
use serde::de::IgnoredAny;

const DAY: Duration = Duration::from_secs(86_400);

struct Plugin;

impl Stateful for Plugin {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new("stateful", "1.0.0", "Numbers the events of each subject.")
    }

    fn configure(_: IgnoredAny, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["subject"])
    }

    fn handle(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let subject = event.attribute("subject").unwrap_or_default();
        state::put_for("last", subject.as_bytes(), DAY)?;
        let count = state::add(subject, 1)?;
        Ok(vec![Output::same().set("count", &count.to_string())])
    }
}

millrace_plugin::stateful!(Plugin);

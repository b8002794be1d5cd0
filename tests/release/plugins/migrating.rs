//! Continues the counts of `stateful`, under keys with a prefix.

use millrace_plugin::state::{self, OldEntry};
use millrace_plugin::{Description, Event, Failure, Migrating, Output, Problem, Stateful, Wishes};
use serde::de::IgnoredAny;

struct Plugin;

impl Stateful for Plugin {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new("migrating", "1.0.0", "Numbers the events of each subject.")
    }

    fn configure(_: IgnoredAny, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["subject"])
    }

    fn handle(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let subject = event.attribute("subject").unwrap_or_default();
        let count = state::add(&format!("v2/{subject}"), 1)?;
        Ok(vec![Output::same().set("count", &count.to_string())])
    }
}

impl Migrating for Plugin {
    fn migrate(&self, old: &OldEntry) -> Result<(), Failure> {
        Ok(state::put(&format!("v2/{}", old.key), &old.value)?)
    }
}

millrace_plugin::migrating!(Plugin);

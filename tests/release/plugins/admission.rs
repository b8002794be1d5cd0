//! Refuses events without a subject, and marks the others.

use millrace_plugin::{Admission, Change, Description, Event, Problem, Refusal, Wishes};
use serde::de::IgnoredAny;

struct Plugin;

impl Admission for Plugin {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new("admission", "1.0.0", "Requires a subject.")
    }

    fn configure(_: IgnoredAny) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["subject"])
    }

    fn admit(&self, event: &Event<'_>) -> Result<Option<Change>, Refusal> {
        match event.attribute("subject") {
            Some(_) => Ok(Some(Change::same().set("admitted", "yes"))),
            None => Err(Refusal::at("/subject", "no_subject", "name a subject")),
        }
    }
}

millrace_plugin::admission!(Plugin);

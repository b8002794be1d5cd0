//! Routes each event to the destination that its subject names, and fails if there is none.

use millrace_plugin::{Description, Event, Failure, Problem, Router, Wishes, log};
use serde::de::IgnoredAny;

struct Plugin {
    destinations: Vec<String>,
}

impl Router for Plugin {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new("router", "1.0.0", "Routes events by subject.")
    }

    fn configure(_: IgnoredAny, destinations: &[String]) -> Result<Self, Vec<Problem>> {
        let destinations = destinations.to_vec();
        Ok(Self { destinations })
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["subject"])
    }

    fn route(&self, event: &Event<'_>) -> Result<Vec<String>, Failure> {
        let subject = event.attribute("subject").unwrap_or_default().to_owned();
        if !self.destinations.contains(&subject) {
            log::warn("no destination for this subject");
            return Err(Failure::reject("no_route", &subject));
        }
        Ok(vec![subject])
    }
}

millrace_plugin::router!(Plugin);

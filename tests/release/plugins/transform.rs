//! Converts the data of each event to upper case, and marks the event.

use millrace_plugin::{Description, Event, Failure, Output, Problem, Transform, Wishes};
use serde::de::IgnoredAny;

struct Plugin;

impl Transform for Plugin {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new("transform", "1.0.0", "Converts data to upper case.")
    }

    fn configure(_: IgnoredAny, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::body()
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let data = event.body().unwrap_or_default().to_ascii_uppercase();
        Ok(vec![Output::replaced(data).set("case", "upper")])
    }
}

millrace_plugin::transform!(Plugin);

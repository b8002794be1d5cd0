//! Keeps the events of the configured type.

use millrace_plugin::{Description, Event, Failure, Filter, Problem, Wishes};

#[derive(serde::Deserialize)]
struct Plugin {
    keep: String,
}

impl Filter for Plugin {
    type Config = Self;

    fn describe() -> Description {
        Description::new("filter", "1.0.0", "Keeps the events of one type.")
            .config_schema(r#"{"type":"object","required":["keep"]}"#)
    }

    fn configure(config: Self, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(config)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["type"])
    }

    fn matches(&self, event: &Event<'_>) -> Result<bool, Failure> {
        Ok(event.attribute("type") == Some(&self.keep))
    }
}

millrace_plugin::filter!(Plugin);

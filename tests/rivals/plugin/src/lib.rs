//! The plugin of the load `edit-rust`. It does in Millrace what the router does for the others.

#[path = "../../src/edit.rs"]
mod edit;

use millrace_plugin::{Description, Event, Failure, Output, Problem, Transform, Wishes};
use serde::de::IgnoredAny;

/// The allocator of the Rust template.
#[global_allocator]
static ALLOCATOR: millrace_plugin::Allocator = millrace_plugin::Allocator;

struct EditAndRoute;

impl Transform for EditAndRoute {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new(
            env!("CARGO_PKG_NAME"),
            env!("CARGO_PKG_VERSION"),
            "Removes an order's secret, and routes the order to its tenant.",
        )
    }

    fn configure(_config: IgnoredAny, _destinations: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::body()
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let edited = edit::remove_secret(event.body().unwrap_or_default())
            .map_err(|error| Failure::reject("not_an_order", &error.to_string()))?;
        Ok(vec![Output::replaced(edited.body).to(edited.tenant)])
    }
}

millrace_plugin::transform!(EditAndRoute);

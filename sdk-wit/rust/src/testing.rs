//! Test harnesses that run a plugin natively under `cargo test`.
//!
//! Like the broker, a harness configures the plugin from JSON, passes only the requested parts of
//! each event, and fails an event that is sent to an undeclared destination.
//!
//! ```
//! # use millrace_plugin::{Description, Event, Failure, Filter, Problem, Wishes};
//! use millrace_plugin::testing::{FilterHarness, TestEvent};
//! # struct Big;
//! # impl Filter for Big {
//! #     type Config = serde_json::Value;
//! #     fn describe() -> Description { Description::new("big", "1.0.0", "Lets big orders through.") }
//! #     fn configure(_: serde_json::Value, _: &[String]) -> Result<Self, Vec<Problem>> { Ok(Self) }
//! #     fn wishes(&self) -> Wishes { Wishes::body() }
//! #     fn matches(&self, event: &Event<'_>) -> Result<bool, Failure> {
//! #         Ok(event.json::<serde_json::Value>()?["total"].as_f64() > Some(100.0))
//! #     }
//! # }
//!
//! let config = serde_json::json!({});
//! let plugin = FilterHarness::<Big>::new(&config).expect("the configuration is valid");
//! let results = plugin.matches(&[
//!     TestEvent::new("order.created").json(&serde_json::json!({"total": 120})),
//!     TestEvent::new("order.created").json(&serde_json::json!({"total": 80})),
//! ]);
//! assert_eq!(results, [Ok(true), Ok(false)]);
//! ```

mod event;
mod harness;
#[cfg_attr(target_family = "wasm", allow(dead_code))]
pub(crate) mod lookups;
mod stateful;
#[cfg_attr(target_family = "wasm", allow(dead_code))]
pub(crate) mod store;

pub use event::TestEvent;
pub use harness::{AdmissionHarness, FilterHarness, RouterHarness, TransformHarness};
pub use lookups::Lookups;
pub use stateful::StatefulHarness;

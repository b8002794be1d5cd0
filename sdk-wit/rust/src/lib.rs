//! The Rust SDK for Millrace plugins. Implement one trait, and export it with the matching macro.
//!
//! ```
//! use millrace_plugin::{Description, Event, Failure, Problem, Router, Wishes};
//!
//! #[derive(serde::Deserialize)]
//! struct Config {
//!     to: String,
//! }
//!
//! struct Single(Config);
//!
//! impl Router for Single {
//!     type Config = Config;
//!
//!     fn describe() -> Description {
//!         let schema = r#"{"required": ["to"], "properties": {"to": {"type": "string"}}}"#;
//!         Description::new("single", "1.0.0", "Routes orders and drops other events.")
//!             .config_schema(schema)
//!     }
//!
//!     fn configure(config: Config, destinations: &[String]) -> Result<Self, Vec<Problem>> {
//!         Problem::unless_declared("/to", &config.to, destinations)?;
//!         Ok(Self(config))
//!     }
//!
//!     fn wishes(&self) -> Wishes {
//!         Wishes::attributes(["type"])
//!     }
//!
//!     fn route(&self, event: &Event<'_>) -> Result<Vec<String>, Failure> {
//!         let is_order = event.attribute("type").is_some_and(|kind| kind.starts_with("order."));
//!         Ok(if is_order { vec![self.0.to.clone()] } else { vec![] })
//!     }
//! }
//!
//! millrace_plugin::router!(Single);
//! # fn main() {}
//! ```
//!
//! Set the crate type to `cdylib`, and add `rlib` for tests. To get a component that the broker
//! accepts, compile for `wasm32-wasip2`, or for `wasm32-unknown-unknown` with the linker
//! `wasm-component-ld`. The [`testing`] module runs the plugin natively under `cargo test`.
//!
//! A plugin has no access to files or the network. Only `wasm32-wasip2` has a clock and random
//! numbers, which are derived from the event. The broker reuses instances and may discard one at
//! any time, so only the [`state`] and [`timers`] of a [`Stateful`](trait@Stateful) plugin persist.
//! Every plugin can read the tables and use the secret keys of [`lookups`].

mod admission;
mod allocator;
pub mod bindings;
mod change;
mod description;
mod event;
#[doc(hidden)]
pub mod export;
mod failure;
mod filter;
pub mod log;
pub mod lookups;
mod migrating;
mod object;
mod output;
mod problem;
mod refusal;
mod router;
pub mod state;
mod stateful;
pub mod testing;
pub mod timers;
mod transform;
mod wishes;

pub use admission::Admission;
pub use allocator::Allocator;
pub use bindings::filter::millrace::plugin::types::{
    AttributeEdit, Change, Description, Destination, Failure, Output, Payload, Problem, Reason,
    Refusal, Wishes,
};
pub use event::Event;
pub use filter::Filter;
pub use migrating::Migrating;
pub use object::Object;
pub use router::Router;
pub use stateful::Stateful;
pub use transform::Transform;

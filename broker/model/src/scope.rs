//! One account's view of the catalog, and the conversion between full names and its short names.
//!
//! It may use every folder except `ports`.

mod names;
mod seen;

pub use names::{Foreign, Names, Role};

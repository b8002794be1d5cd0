//! Creates and builds plugin projects on the author's machine.
//!
//! Nothing here contacts a broker. May use only `output` and `failure`.
//!
//! `new` creates a project from a `template` and a copy of the `sdk`. `project` builds and tests it
//! with its language's `tool`; `cargo` and `go` have the extra steps of Rust and Go.

mod cargo;
mod go;
pub(crate) mod new;
pub(crate) mod project;
mod sdk;
mod template;
mod tool;

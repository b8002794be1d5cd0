//! `jq`: reshapes, splits, drops and routes events with a jq expression.
//!
//! jaq parses and interprets the expression. This crate supplies the values that it works on, the
//! functions that depend on them, and the functions that read and direct an event. It evaluates
//! expressions of common forms itself, which is several times as fast.

mod analysis;
mod builtins;
mod constants;
mod context;
mod data;
mod direct;
mod outputs;
mod parser;
mod plugin;
mod program;
mod projection;
mod regex;
mod rewrite;
mod syntax;
#[cfg(test)]
mod tests;
mod value;

pub use plugin::{Config, Jq};

#[global_allocator]
static ALLOCATOR: millrace_plugin::Allocator = millrace_plugin::Allocator;

millrace_plugin::transform!(Jq);

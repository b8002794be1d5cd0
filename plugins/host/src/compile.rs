//! Turns the bytes of a component into compiled code. The `Compiler` checks its `Shape`, and has it
//! compiled by a child process with its own limits. The result is sealed on disk and loaded from
//! there, so each component is compiled once per node. Stored versions are compiled ahead of use.
//! Lookups come from the same source, and are loaded ahead of use too.
//!
//! It may use `runtime` and `observe`.

pub(crate) mod artifact;
pub(crate) mod cache;
pub(crate) mod cgroup;
pub(crate) mod child;
pub(crate) mod compiler;
pub(crate) mod components;
pub(crate) mod functions;
pub(crate) mod jobs;
pub(crate) mod key;
pub(crate) mod loaded;
pub(crate) mod lookups;
pub(crate) mod prepared;
pub(crate) mod priority;
pub(crate) mod process;
pub(crate) mod producer;
pub(crate) mod request;
pub(crate) mod shape;
pub(crate) mod shared;

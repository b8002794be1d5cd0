//! Turns the bytes of a component into compiled code: checks, the compiler process, and the caches
//! on disk and in memory.
//!
//! It may use `runtime` and `observe`.

pub(crate) mod artifact;
pub(crate) mod cache;
pub(crate) mod cgroup;
pub(crate) mod child;
pub(crate) mod compiler;
pub(crate) mod components;
pub(crate) mod jobs;
pub(crate) mod loaded;
pub(crate) mod prepared;
pub(crate) mod priority;
pub(crate) mod process;
pub(crate) mod request;
pub(crate) mod shape;

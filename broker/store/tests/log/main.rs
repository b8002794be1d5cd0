//! Tests the log through its public API.
#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

mod basics;
mod crash;
mod faults;
mod model;
mod outlines;
mod recycle;
mod space;
mod support;
mod threads;
mod truncated;

//! Integration tests. Each starts a real broker process and uses it over HTTP.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod admin;
mod architecture;
mod auth;
mod catalog;
mod compat;
mod docs;
mod jobs;
mod limits;
mod messaging;
mod observe;
mod plugins;
mod released;
mod rollout;
mod usage;

use millrace_tests::scene;

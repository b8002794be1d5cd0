//! The administrative HTTP API, the web pages, the OpenAPI document and the full route table.
//!
//! No event passes these handlers, so they have a crate of their own that is not optimized for
//! speed. `millrace-gateway` runs the server, and provides the building blocks of a handler and
//! the routes of messaging.

mod api;
mod openapi;
mod routes;
#[cfg(test)]
mod tests;
mod web;

pub use crate::routes::{openapi_text, router};
pub use crate::web::bundle::DiagnosticBundle;

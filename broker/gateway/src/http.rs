//! The building blocks of a handler: the request ([`call::Call`]), its body, query and headers,
//! JSON, routing and shared state.
//!
//! Nothing here depends on a particular route. Every body is read within limits on size and time,
//! and is charged to the request's memory permit before it is buffered.

pub mod accept;
pub mod body;
pub mod call;
pub(crate) mod config;
pub(crate) mod encoding;
pub mod etag;
pub mod exchange;
pub mod files;
pub mod host;
pub mod json;
pub mod metrics;
pub(crate) mod options;
pub mod page;
pub mod params;
pub(crate) mod preauth;
pub mod query;
pub mod rfc3339;
pub mod route;
pub mod router;
pub mod shape;
pub(crate) mod span;
pub mod sse;
pub mod state;

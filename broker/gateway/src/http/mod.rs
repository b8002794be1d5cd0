//! The building blocks of a handler: the request ([`call::Call`]), its body, query and headers,
//! JSON, routing and shared state. Nothing here knows a particular route.

pub(crate) mod accept;
pub(crate) mod body;
pub(crate) mod call;
pub(crate) mod config;
pub(crate) mod encoding;
pub(crate) mod etag;
pub(crate) mod exchange;
pub(crate) mod files;
pub(crate) mod host;
pub(crate) mod json;
pub(crate) mod metrics;
pub(crate) mod options;
pub(crate) mod page;
pub(crate) mod params;
pub(crate) mod preauth;
pub(crate) mod query;
pub mod rfc3339;
pub(crate) mod route;
pub(crate) mod router;
pub(crate) mod shape;
pub(crate) mod span;
pub(crate) mod sse;
pub(crate) mod state;

//! Authentication: identifies the caller by token, cookie, signature or client certificate.
//! Authorization belongs to the service.
//!
//! [`token`] identifies most callers from the node's cache, without waiting. `verify` checks all
//! other credentials, and throttles clients that send invalid ones. A request's body is read before
//! authentication only if a signature covers it.

pub mod certificate;
pub mod cookie;
pub(crate) mod cross_origin;
pub(crate) mod signature;
pub mod token;
pub(crate) mod verify;

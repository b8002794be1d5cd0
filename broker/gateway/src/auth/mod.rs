//! Authentication: finds the caller by token, cookie, signature or client certificate.
//! Authorization is up to the service.

pub mod certificate;
pub mod cookie;
pub(crate) mod cross_origin;
pub(crate) mod signature;
pub mod token;
pub(crate) mod verify;

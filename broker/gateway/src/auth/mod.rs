//! Authentication: finds the caller by token, cookie, signature or client certificate.
//! Authorization is up to the service.

pub(crate) mod certificate;
pub(crate) mod cookie;
pub(crate) mod cross_origin;
pub(crate) mod signature;
pub(crate) mod token;
pub(crate) mod verify;

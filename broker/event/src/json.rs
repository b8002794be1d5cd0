//! Reads untrusted JSON safely and without changing its numbers.

pub mod decimal;
pub mod depth;
pub mod document;
pub mod exact;
pub mod whole;

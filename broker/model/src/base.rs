//! Names, ids, encodings, format versions, errors and advice.
//!
//! It may use `limit`. Every other folder may use it.

pub mod account;
pub mod advice;
pub mod condition;
pub mod digest;
pub(crate) mod encoding;
pub mod fault;
pub(crate) mod future;
pub mod id;
pub mod labels;
pub mod name;
pub mod refusal;
pub mod row;
pub mod unknown;
pub mod version;

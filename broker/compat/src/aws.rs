//! The code that SQS, SNS and STS share: request decoding, response encoding, errors, messages and
//! policies.
//!
//! AWS has two wire protocols: JSON, and the older query protocol with form parameters and XML
//! responses. Handlers see only the JSON *shapes*, as AWS calls its request and response types.
//! [`form`] converts query parameters to shapes, and [`xml`] and [`query_json`] convert shapes to
//! responses, so one handler serves both protocols.

pub(crate) mod action;
pub(crate) mod batch;
pub(crate) mod call;
pub(crate) mod fault;
pub(crate) mod flag;
pub(crate) mod form;
pub(crate) mod identity;
pub(crate) mod list;
pub(crate) mod message;
pub(crate) mod number;
pub(crate) mod permissions;
pub(crate) mod query_json;
mod surrogates;
pub(crate) mod tags;
mod wording;
pub(crate) mod xml;

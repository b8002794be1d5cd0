//! Protocol adapters that let the SDKs of Amazon SQS and SNS, Tencent CMQ and Azure Event Grid use
//! the broker unmodified, on the same port as the native API.
//!
//! The gateway passes requests that match no native route to [`CompatAdapter`]. For AWS,
//! `recognise` identifies the service, `aws::form` converts query parameters to the shapes of the
//! JSON protocol, a handler in `sqs` or `sns` runs the action, and the response is encoded as JSON
//! or XML to match the request. `cmq` and `event_grid` have their own wire formats.
//!
//! This crate only translates, and stores nothing of its own. Handlers call
//! [`millrace_service::Service`], as the native routes do, so both see the same resources and
//! permissions. Vendor settings without a native equivalent are stored in labels. The supported
//! actions and their limits are documented in `broker/docs/migrate`.

mod action;
mod adapter;
mod aws;
mod caller;
mod cmq;
mod event_grid;
mod precondition;
mod pulled;
mod recognise;
mod settings;
mod sns;
mod sqs;

pub use adapter::CompatAdapter;
pub use pulled::{MessageAttributes, PulledMessage};
pub use settings::Settings;

//! Producers and workers for the Millrace event broker, on tokio.
//!
//! A [`Client`] publishes an [`Event`] to a [`Topic`] or a [`Queue`], in batches and with retries.
//! A [`Worker`] calls a handler for each [`Message`] of a queue, and keeps its lease meanwhile.
//! The README has a complete program, and says what is guaranteed.

mod background;
mod batch;
mod builder;
mod client;
mod connector;
mod control;
mod error;
mod event;
mod handler;
mod health;
mod http;
mod json;
mod leases;
mod ledger;
mod linger;
mod log;
mod message;
mod nodes;
mod pool;
mod producer;
mod proxy;
mod receive;
mod request;
mod retry;
mod room;
mod sends;
mod sync;
mod telemetry;
mod transport;
mod verdict;
mod worker;

pub use batch::Accepted;
pub use builder::ClientBuilder;
pub use client::{Client, Queue, Topic};
pub use control::{PauseHandle, StopHandle};
pub use error::{Error, ErrorKind, Result};
pub use event::{Data, Event};
pub use handler::Failure;
pub use health::{Counts, Health};
pub use http::Response;
pub use ledger::Report;
pub use message::{DeadLetter, Message};
pub use producer::Pending;
pub use request::Request;
pub use reqwest::Method;
pub use tokio_util::sync::CancellationToken;
pub use worker::Worker;

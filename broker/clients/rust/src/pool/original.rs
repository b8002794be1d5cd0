//! Brings back the messages that a handler has taken by value, for another call or `on_error`.
//!
//! Copies would cost every call. A worker keeps the response that it has read anyway, and decodes
//! it once more after a failure.

use std::sync::{Arc, OnceLock};

use crate::leases::Received;
use crate::message::Message;

/// The response to a receive, which the jobs of its messages share.
pub(super) struct Delivery {
    body: Vec<u8>,
    messages: OnceLock<Vec<Message>>,
}

impl Delivery {
    /// `body` must be that of a [`Received`].
    pub(super) fn new(body: Vec<u8>) -> Arc<Self> {
        Arc::new(Self {
            body,
            messages: OnceLock::new(),
        })
    }

    /// The message at this position in the response.
    pub(super) fn original(self: &Arc<Self>, index: usize) -> Original {
        Original {
            delivery: self.clone(),
            index,
        }
    }

    #[expect(clippy::expect_used, reason = "the same bytes decode the same way")]
    fn decode(&self) -> Vec<Message> {
        let received: Received = serde_json::from_slice(&self.body).expect("it was decoded before");
        received.messages.into_iter().map(Message::new).collect()
    }
}

/// A message as it was received, whatever a handler has done with it since.
pub(super) struct Original {
    delivery: Arc<Delivery>,
    index: usize,
}

impl Original {
    pub(super) fn message(&self) -> &Message {
        let delivery = &self.delivery;
        &delivery.messages.get_or_init(|| delivery.decode())[self.index]
    }
}

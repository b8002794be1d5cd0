//! Webhooks lose nothing, and an id names one message.

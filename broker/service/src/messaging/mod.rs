//! The path of an event: publish, send, receive and settle, and access to stored events.

pub(crate) mod attempt;
pub(crate) mod cross_group;
pub(crate) mod dead_letters;
pub(crate) mod event;
pub(crate) mod import;
pub(crate) mod metrics;
pub(crate) mod parked;
pub(crate) mod peek;
pub(crate) mod plugin_state;
pub(crate) mod publish;
pub(crate) mod receive;
pub(crate) mod replan;
pub(crate) mod retained;
pub(crate) mod rewind;
pub(crate) mod send;
pub(crate) mod settle;
pub(crate) mod storage_quota;
pub(crate) mod stream;
pub(crate) mod transactions;

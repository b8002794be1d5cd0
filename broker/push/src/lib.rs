//! Posts the messages of queues to HTTP endpoints: webhooks. Notifications of alarms are sent from
//! here, too ([`NotificationSender`]).
//!
//! A queue whose configuration has `push` is served by the node that leads its group. It is an
//! ordinary consumer: it leases messages, posts each of them, and acks those that get a 2xx.
//! So nothing here is lost by a crash, and dead letters, order and delays are those of the queue.
//!
//! A push can also feed a topic: with its messages (`queue/relay.rs`), or with the responses to
//! them (`queue/reply.rs`). It then acks a message once the topic has its event.
//!
//! Each queue has its own task, its own number of requests at one time, its own pauses and its
//! share of the memory: an endpoint that is slow or down delays no other one.

mod answer;
mod form;
mod handshake;
mod health;
mod id;
mod mailer;
mod metrics;
mod notifications;
mod outgoing;
mod post;
mod pusher;
mod queue;
mod rotation;
mod settler;
mod throttle;

pub use mailer::Mailer;
pub use notifications::{NotificationSender, NotificationSettings};
pub use outgoing::Outgoing;
pub use pusher::Pusher;

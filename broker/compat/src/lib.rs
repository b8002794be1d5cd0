//! Other protocols on the port of the broker, so that SDKs of other services work unmodified.
//!
//! A request that no route of ours takes comes here (`recognise`). Its protocol is read into the
//! same JSON shapes, whichever form it has (`aws/form`), an action of a table answers it (`sqs`,
//! `sns`), and the answer is written in the form of the request (`aws/xml`).
//!
//! No rule of the broker is here: actions ask [`millrace_service::Service`], as our own routes do.
//! What they take from and give to clients is described in `broker/docs`: `sqs.md`, `sns.md`,
//! `cmq.md` and `event-grid.md`.

mod aws;
mod cmq;
mod door;
mod event_grid;
mod precondition;
mod recognise;
mod settings;
mod sns;
mod sqs;

pub use door::Doors;
pub use settings::Settings;

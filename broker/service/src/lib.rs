//! What can be asked of the broker, once for every protocol.
//!
//! A protocol (HTTP today) reads a request, calls one verb of [`Service`], and writes the answer in
//! its own words. Each verb takes who asks and a typed request, and gives a typed answer or one
//! [`ServiceError`], which keeps its cause. A verb asks `Service::authorize` for each resource that the
//! request names; then it asks the two seams of the model: [`millrace_model::Router`] decides where
//! events go, and [`millrace_model::ReplicatedLog`] commits and reads.
//!
//! No rule of the broker is here: the rules are in `millrace-machine`. Nothing here knows HTTP.

mod admin;
mod auth;
mod base;
mod catalog;
mod context;
mod jobs;
mod limits;
mod messaging;
mod observe;
mod rollout;
mod schema;
mod service;

pub use admin::backup::Backup;
pub use admin::members::NODE_MAX;
pub use auth::access::{Principal, Signer, Who};
pub use auth::logins::{Identity, LoggedIn, Login, LoginId, Subject};
pub use auth::users::{Me, NewKey};
pub use base::clock::Clock;
pub use base::entropy::Entropy;
pub use base::error::ServiceError;
pub use base::lookup::{Put, Span};
pub use base::precondition::{Precondition, Tag};
pub use catalog::candidate::{Present, Sheet};
pub use catalog::moves::Placed;
pub use catalog::plugins::{Checked, PluginVersions, check_version};
pub use catalog::pushes::PushScope;
pub use catalog::queues::Counted;
pub use catalog::schedules::Scheduled;
pub use catalog::usage::{Subscribed, TopicUsage};
pub use context::idempotency::IdempotencyKey;
pub use jobs::cursor::{ReplayOrder, StatePage};
pub use jobs::redrives::RedriveOrder;
pub use limits::memory::{Charge, Listed, Permit, Room};
pub use limits::pace::Pace;
pub use limits::quotas::ClientConnection;
pub use messaging::attempt::Attempt;
pub use messaging::dead_letters::RedriveRequest;
pub use messaging::event::{Incoming, Options, Refused};
pub use messaging::import::{ImportEntry, ImportResult, MessageState, ParkedState};
pub use messaging::parked::{ParkedList, ParkedRedrive, ParkedWanted};
pub use messaging::peek::PeekRequest;
pub use messaging::publish::{EventResult, Published};
pub use messaging::receive::{ReceiveRequest, Received};
pub use messaging::retained::Wanted;
pub use messaging::rewind::RewindTo;
pub use messaging::settle::Settling;
pub use messaging::stream::{MessageStream, StreamRequest};
pub use messaging::transactions::Prepared;
pub use observe::alarms::{AlarmState, AlarmStates, AlarmView, Episode, StatesWanted, Tried};
pub use observe::explanation::{Explanation, Place, Told, Whereabouts};
pub use observe::history::{History, HistoryRequest, Line, Look, Named};
pub use observe::live_streams::Looking;
pub use observe::plugin_log::{LogRequest, PluginLines};
pub use rollout::backtest::registry::Backtests;
pub use rollout::deployments::{Deployed, Ended, Which};
pub use rollout::redo::{RedoOrder, Redone};
pub use rollout::trial::TrialResult;
pub use service::{Limits, Ports, Service};

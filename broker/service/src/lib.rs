//! What can be asked of the broker, once for every protocol.
//!
//! A protocol (HTTP today) reads a request, calls one verb of [`Service`], and writes the answer in
//! its own words. Each verb takes who asks and a typed request, and gives a typed answer or one
//! [`Denied`], which keeps its cause. A verb asks `Service::authorize` for each resource that the
//! request names; then it asks the two seams of the model: [`millrace_model::Router`] decides where
//! events go, and [`millrace_model::Ledger`] commits and reads.
//!
//! No rule of the broker is here: the rules are in `millrace-machine`. Nothing here knows HTTP.

mod access;
mod accounts;
mod across;
mod alarms;
mod ask;
mod attempt;
mod backtest;
mod backup;
mod candidate;
mod catalog;
mod clock;
mod cursor;
mod dead_letters;
mod denied;
mod deployments;
mod detach;
mod diagnosis;
mod entropy;
mod event;
mod explain;
mod explanation;
mod flow;
mod history;
mod idle;
mod kept;
mod located;
mod logins;
mod lookers;
mod members;
mod moving;
mod pace;
mod parked;
mod peek;
mod plugin_log;
mod plugins;
mod precondition;
mod publish;
mod pushes;
mod queues;
mod quotas;
mod rates;
mod receive;
mod redo;
mod redrives;
mod replan;
mod reports;
mod resource_policies;
mod rewind;
mod room;
mod schedules;
mod schema;
mod send;
mod service;
mod settle;
mod space;
mod spans;
mod stored;
mod stream;
mod subscriptions;
mod topics;
mod trail;
mod transactions;
mod trial;
mod usage;
mod users;

pub use access::{Principal, Signer, Who};
pub use alarms::{AlarmState, AlarmStates, AlarmView, Episode, StatesWanted, Tried};
pub use attempt::Attempt;
pub use backup::Backup;
pub use candidate::{Present, Sheet};
pub use catalog::{Put, Span};
pub use clock::Clock;
pub use cursor::{ReplayOrder, StatePage};
pub use dead_letters::RedriveRequest;
pub use denied::Denied;
pub use deployments::{Deployed, Ended, Which};
pub use entropy::Entropy;
pub use event::{Incoming, Options, Refused};
pub use explanation::{Explanation, Place, Told, Whereabouts};
pub use history::{History, HistoryRequest, Line, Look, Named};
pub use kept::Wanted;
pub use logins::{Identity, LoggedIn, Login, LoginId, Subject};
pub use lookers::Looking;
pub use members::NODE_MAX;
pub use moving::Placed;
pub use pace::Pace;
pub use parked::{ParkedList, ParkedRedrive, ParkedWanted};
pub use peek::PeekRequest;
pub use plugin_log::{LogRequest, PluginLines};
pub use plugins::{Checked, PluginVersions, check_version};
pub use precondition::{Precondition, Tag};
pub use publish::{EventResult, Published};
pub use pushes::PushScope;
pub use queues::Counted;
pub use quotas::ClientConnection;
pub use receive::{ReceiveRequest, Received};
pub use redo::{RedoOrder, Redone};
pub use redrives::RedriveOrder;
pub use rewind::RewindTo;
pub use room::{Charge, Listed, Permit, Room};
pub use schedules::Scheduled;
pub use service::{Limits, Service};
pub use settle::Settling;
pub use stream::{MessageStream, StreamRequest};
pub use transactions::Prepared;
pub use trial::TrialResult;
pub use usage::{Subscribed, TopicUsage};
pub use users::{Me, NewKey};

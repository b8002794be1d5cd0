//! The operations of the broker, implemented once for all protocols.
//!
//! A protocol adapter decodes a request, calls one method of one part of [`Service`], such as
//! `service.messaging().publish(…)`, and encodes the typed result or the [`ServiceError`]. Each
//! method authorizes the principal for every resource that the request names. It then uses the
//! ports of the model: [`millrace_model::Router`] decides where events go, and
//! [`millrace_model::ReplicatedLog`] commits and reads.
//!
//! Each part has a folder, and calls only parts that stand above it in this table:
//!
//! | folder | part | purpose |
//! |---|---|---|
//! | `base`, `limits`, `schema` | | errors, memory budgets, rate limits, quotas, JSON Schema |
//! | `context` | [`Context`] | the account scope; commits and queries |
//! | `supervisor` | | starts, stops and restarts background tasks |
//! | `auth` | [`Auth`] | authentication, authorization, keys, the audit log |
//! | `messaging` | [`Messaging`] | publish, send, receive, settle; stored events |
//! | `catalog` | [`CatalogApi`] | named resources, subscriptions, plugins |
//! | `rollout` | [`Rollout`] | trials, backtests, deployments, redos |
//! | `jobs` | [`Jobs`] | cursors, schedules, redrives, idle queues |
//! | `observe` | [`Observe`] | stats, diagnoses, explanations, alarms |
//! | `admin` | [`Admin`] | readiness, membership, backups |
//!
//! This crate contains neither the rules of queues, which are in `millrace-machine`, nor HTTP.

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
mod supervisor;

pub use admin::Admin;
pub use admin::backup::Backup;
pub use admin::members::NODE_MAX;
pub use admin::scrub::{ScrubRequest, ScrubStatus};
pub use auth::Auth;
pub use auth::access::{Principal, PrincipalId, SealingKeys, Signer, Visibility};
pub use auth::changes::CatalogEntry;
pub use auth::cloud_policies;
pub use auth::logins::{Identity, LoggedIn, Login, LoginId, Subject};
pub use auth::users::{Me, NewKey};
pub use base::clock::Clock;
pub use base::entropy::Entropy;
pub use base::error::ServiceError;
pub use base::lookup::{Put, Span, SubscriptionName};
pub use base::precondition::{Precondition, Tag};
pub use base::shipped::{ShippedPlugin, ShippedPlugins, is_stored};
pub use catalog::CatalogApi;
pub use catalog::candidate::{PermissionReport, VersionInUse};
pub use catalog::deployable::PluginTarget;
pub use catalog::lookups::upload::{LookupUpload, Seal};
pub use catalog::lookups::{LookupStatus, LookupUser, LookupVersionStatus};
pub use catalog::moves::MoveStatus;
pub use catalog::plugins::{CheckedComponent, PluginList, PluginVersions, check_version};
pub use catalog::queues::CountedQueue;
pub use catalog::resource::{AuthorizedPut, NamedResource, Stored};
pub use catalog::usage::{Subscribed, TopicUsage};
pub use catalog::versions::{PendingTimers, UnnumberedTimers, VersionList};
pub use context::Context;
pub use context::commit::CursorStatus;
pub use context::idempotency::IdempotencyKey;
pub use context::leadership::Leadership;
pub use context::part::ServiceHandle;
pub use jobs::Jobs;
pub use jobs::cursor::{ReplayRequest, StateChange, StateChanged, StatePage};
pub use jobs::redrives::BackgroundRedrive;
pub use limits::memory::admission::Permit;
pub use limits::memory::shares::Holder;
pub use limits::memory::{MemoryBudget, MemoryReservation, ReservedPage};
pub use limits::pace::Pace;
pub use limits::quotas::ClientConnection;
pub use messaging::Messaging;
pub use messaging::attempt::Attempt;
pub use messaging::dead_letters::RedriveRequest;
pub use messaging::event::{Incoming, Options, Refused};
pub use messaging::exits::reader::ExitCursor;
pub use messaging::exits::{ExitList, ExitSelection};
pub use messaging::feed::{Feed, FeedError, FeedMessage};
pub use messaging::import::{ImportEntry, ImportResult, MessageState, ParkedState};
pub use messaging::link::{BatchResult, Capacity, Pulled, SourceHistory, Stopped};
pub use messaging::parked::{ParkedDiscard, ParkedList, ParkedRedrive, ParkedSelection};
pub use messaging::peek::PeekRequest;
pub use messaging::plugin_lines::PluginLines;
pub use messaging::publish::{EventResult, Published};
pub use messaging::receive::{ReceiveRequest, Received};
pub use messaging::repair::{LetterCause, LetterCount, Repair, Repaired};
pub use messaging::retained::EventSelection;
pub use messaging::rewind::{RewindRequest, RewindTo};
pub use messaging::scan::{ScanPosition, ScanProgress};
pub use messaging::search::{LetterSelection, Search};
pub use messaging::settle::SettleAction;
pub use messaging::split::{SplitRecords, SplitSeed, SplitStep, SplitTarget};
pub use messaging::stream::{MessageStream, StreamRequest};
pub use messaging::transactions::Prepared;
pub use observe::Observe;
pub use observe::alarms::{
    AlarmState, AlarmStates, AlarmStatesQuery, AlarmTrial, AlarmView, Episode,
};
pub use observe::explanation::{DeliveryState, DeliveryStatus, Explanation, SubscriptionDecision};
pub use observe::history::{CurrentStats, History, HistoryRequest, LedStats, SeriesValues};
pub use observe::live_streams::LiveStreamPermit;
pub use observe::plugin_log::LogRequest;
pub use observe::push_attempts::MergedPushHistory;
pub use observe::ranking::Ranking;
pub use observe::retention::describe_cut_retention;
pub use observe::webhook_refusals::MergedRefusals;
pub use rollout::Rollout;
pub use rollout::changes::ChangeStatus;
pub use rollout::changes::deployments::{
    Deployed, DeploymentEnd, DeploymentRef, DeploymentStatus, EndDeploymentRequest,
};
pub use rollout::changes::open::{ChangeRequest, RequestedMember};
pub use rollout::changes::queues::FormerQueue;
pub use rollout::rehearse::backtest::preview::{
    Preview, PreviewOutput, PreviewResult, PreviewedEvent,
};
pub use rollout::rehearse::backtest::registry::Backtests;
pub use rollout::rehearse::trial::{TrialReport, TrialResult};
pub use rollout::released::planned_impact::Impact;
pub use rollout::released::redo::{ConsumedEvent, ConsumedPage, RedoRequest, RedoStatus};
pub use service::dry_run::DryRunRights;
pub use service::{Limits, Ports, Service};
pub use supervisor::{Stop, Supervisor, Task};

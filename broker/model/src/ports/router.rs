//! The interface between `service` and `plugins/host`: the decisions of filters and plugins.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::base::future::BoxFuture;
use crate::base::id::{Revision, TopicId};
use crate::catalog::{Catalog, Subscription, TopicRoute};
use crate::config::plugin::{Description, PluginVersion, Wishes};
use crate::config::subscription::PluginBinding;
use crate::event::Event;
use crate::jobs::cursor::BlockReason;
use crate::limit;
use crate::log::command::{Delivery, Park};
use crate::messaging::decision::{Decision, Verdict};
use crate::messaging::memory::PluginStateAccess;
use crate::messaging::state::{Entry, Write, Writes};
use crate::observe::printout::Printouts;
use crate::problem::Problem;
use crate::rollout::change::Trace;
use crate::rollout::trial::{TrialRequest, TrialRun};
use crate::time::Timestamp;

/// Decides where events go. Implemented by `plugins/host` and called by `service`. It runs before
/// events enter the log, never in the state machine.
pub trait Router: Send + Sync + 'static {
    /// Plans each event of the request, in order: one [`Plan`] per event.
    ///
    /// # Errors
    /// [`PlanError`] if the events cannot be planned now. Nothing was decided then.
    fn plan(&self, request: PlanRequest) -> BoxFuture<'_, Result<Vec<Plan>, PlanError>>;

    /// Runs the topic's admission plugin on published events: one [`Admitted`] per event, in order.
    /// The topic must have such a plugin, or one on trial. The versions of a trial are compared
    /// only if `rules` are given.
    ///
    /// # Errors
    /// As [`Router::plan`].
    fn admit(
        &self,
        request: PlanRequest,
        rules: Option<Arc<dyn TopicRules>>,
    ) -> BoxFuture<'_, Result<Vec<Admitted>, PlanError>>;

    /// Runs the admission of the request's side only to look: one result per event, with its cost.
    /// The plugins have their own instances, and log and count nothing.
    ///
    /// # Errors
    /// As [`Router::plan`]. The default implementation always fails.
    fn measure_admission(
        &self,
        request: PlanRequest,
    ) -> BoxFuture<'_, Result<Vec<(Admitted, Cost)>, PlanError>> {
        let topic = request.route.topic.name.to_string();
        Box::pin(async { Err(PlanError::Unavailable(topic)) })
    }

    /// Compiles a component and reads its description, in a sandbox. Bounded in time and memory.
    /// The compilation may reuse the code of the earlier uploads of `account`.
    ///
    /// # Errors
    /// [`InvalidComponent`] with the reason.
    fn inspect(
        &self,
        account: crate::Account,
        component: Bytes,
    ) -> BoxFuture<'_, Result<Inspection, InvalidComponent>>;

    /// Configures the plugin version with `binding`, as for a subscription that declares
    /// `destinations` ([`crate::config::subscription::Destinations::names`]). Returns the parts of
    /// each event that the plugin reads.
    ///
    /// # Errors
    /// [`ConfigureError`]: the plugin's objections, with JSON Pointers into the configuration.
    fn configure(
        &self,
        version: Arc<PluginVersion>,
        binding: PluginBinding,
        destinations: Vec<String>,
    ) -> BoxFuture<'_, Result<Wishes, ConfigureError>>;

    /// Runs a plugin version on all events at once, and again on each one in reverse order: one
    /// outcome per event. The plugin must have accepted the configuration before.
    ///
    /// # Errors
    /// As [`Router::plan`].
    fn trial(&self, request: TrialRequest) -> BoxFuture<'_, Result<TrialRun, PlanError>>;

    /// Runs one step of a migration: passes a part of a subscription's state to the next plugin.
    /// The inner error is why that plugin failed.
    ///
    /// # Errors
    /// As [`Router::plan`]. The default implementation always fails.
    fn migrate(
        &self,
        request: MigrateRequest,
    ) -> BoxFuture<'_, Result<Result<Migrated, BlockReason>, PlanError>> {
        let place = request.subscription.name.to_string();
        Box::pin(async { Err(PlanError::Unavailable(place)) })
    }

    /// A router for runs that only look at events, on one catalog that need not be in force. It has
    /// its own plugin instances, and logs and counts nothing: what they print goes to `printouts`.
    /// Its traced plans explain each decision of the trace, and keep all bodies.
    fn isolated(&self, printouts: Printouts) -> Arc<dyn Router>;

    /// Counts events for which publishers got an error, for the topic's stats. The default
    /// implementation does nothing.
    fn note_refused(&self, _topic: TopicId, _events: u64) {}

    /// Counts the decisions of a traced publish, once its plan is chosen. The default
    /// implementation does nothing.
    fn count(&self, _trace: &Trace) {}

    /// One message for each plugin of a subscription that is still loading after the node's start,
    /// so that events would have to wait. Once the list has been empty, it stays empty.
    fn loading(&self, catalog: &Catalog) -> Vec<String>;
}

/// An admission plugin's result: the changed event, `None` if it is unchanged, or the rejection.
pub type Admitted = Result<Option<Event>, Rejection>;

/// The checks that a topic makes after its admission plugin: key, size and schema.
pub trait TopicRules: Debug + Send + Sync {
    /// Why the topic would refuse an event, if it would. Counts in no metric.
    fn refusal(&self, event: Event) -> BoxFuture<'_, Option<Problem>>;
}

/// What plugins have spent on one event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// WebAssembly instructions.
    pub fuel: u64,
    /// The event's share of the calls, including waits.
    pub time: Duration,
}

/// Events of one topic to be planned.
#[derive(Clone, Debug)]
pub struct PlanRequest {
    /// The catalog to plan against.
    pub catalog: Arc<Catalog>,
    /// The topic with its subscriptions.
    pub route: Arc<TopicRoute>,
    /// The subscriptions to plan for.
    pub scope: PlanScope,
    /// The events.
    pub events: Arc<[Event]>,
    /// When the broker accepted them.
    pub accepted_at: Timestamp,
    /// Whether to fill in [`Plan::explained`].
    pub explain: bool,
    /// Whether the same versions have planned these events before, and counted them then.
    pub is_repeat: bool,
    /// Whether the events are those of the subscription's timers. They skip its filter, and the
    /// stages before the stateful one.
    pub are_timers: bool,
    /// The plugin state; `None` unless the plugin is stateful and the events are planned for its
    /// subscription alone.
    pub memory: Option<Arc<dyn PluginStateAccess>>,
    /// The side of a change that the events take.
    pub side: PlanSide,
}

/// How events are planned during a change. The default is right outside of one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlanSide {
    /// The number of the change, if the events take its side that is not in force.
    pub other_side_of: Option<u64>,
    /// Whether to fill in [`Plan::trace`]. A traced publish counts only with [`Router::count`].
    pub is_traced: bool,
}

/// A part of a subscription's plugin state, for the next plugin to migrate
/// ([`crate::SubscriptionConfig::migration`]).
#[derive(Clone, Debug)]
pub struct MigrateRequest {
    /// The catalog to plan against.
    pub catalog: Arc<Catalog>,
    /// The topic with its subscriptions.
    pub route: Arc<TopicRoute>,
    /// The subscription.
    pub subscription: Arc<Subscription>,
    /// Keys with their values, in order.
    pub old: Vec<Entry>,
    /// The time from which times to live count.
    pub at: Timestamp,
    /// The state that the next plugin builds.
    pub memory: Arc<dyn PluginStateAccess>,
}

/// The result of one migration step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Migrated {
    /// The number of old keys that were migrated.
    pub keys: usize,
    /// The changes to the new state.
    pub writes: Vec<Write>,
}

/// The subscriptions of a topic for which events are planned.
#[derive(Clone, Debug)]
pub enum PlanScope {
    /// All of them: a publish.
    Topic,
    /// This one: a redrive of parked events.
    Redrive(Arc<Subscription>),
    /// This one, which processes the topic's retained events.
    Follow(Arc<Subscription>),
    /// As `Follow`, for events whose earlier plans were not applied. They were counted then, and
    /// count in no score or tally again.
    Repeat(Arc<Subscription>),
}

/// The decisions of filters and plugins for one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Where it goes. `payload` 0 is the event as published, `n` is `bodies[n - 1]`.
    pub deliveries: Vec<Delivery>,
    /// Changed forms of the event, as stored ([`Event::stored`]).
    pub bodies: Vec<Bytes>,
    /// Where it is parked.
    pub parked: Vec<Park>,
    /// Set if the whole event is refused: a plugin rejected the publish, or the plan exceeds a
    /// limit.
    pub rejection: Option<Rejection>,
    /// The decisions of the subscriptions that matched the event, in order; empty if the topic
    /// retains no events.
    pub decisions: Vec<Decision>,
    /// The byte hashes of the first deliveries, if they were edited. Only in a
    /// [`PlanScope::Redrive`].
    pub byte_hashes: Vec<u64>,
    /// The last revision that changed the subscriptions of a topic that the event reached.
    pub since: Revision,
    /// The result of each subscription, in order; empty unless requested.
    pub explained: Vec<Explained>,
    /// Whether the plugin of a subscription failed on it.
    pub has_failed: bool,
    /// Its changes to the subscription's plugin state and timers.
    pub writes: Writes,
    /// Deliveries, by index, whose `deliverat` a plugin has changed or removed, with the new value.
    /// The service converts it to a delay, since that depends on the current time.
    pub rescheduled: Vec<(usize, Option<Timestamp>)>,
    /// Its path, if the request asked for that.
    pub trace: Option<Box<Trace>>,
    /// Set by the service if this is the plan of the new side of a change on trial.
    pub is_tried: bool,
}

impl Plan {
    /// The changed form with this number; `None` for the event as published.
    #[must_use]
    pub fn body(&self, payload: u32) -> Option<&Bytes> {
        self.bodies.get((payload as usize).checked_sub(1)?)
    }
}

/// Why an event is refused. The other events of the request are not affected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// A subscription's plugin refuses the publish (`on_failure: reject`): 422, or 503 when the
    /// event may succeed later.
    #[error("subscription {subscription} rejected the event: {code}: {detail}")]
    ByPlugin {
        /// The subscription.
        subscription: String,
        /// The plugin's code.
        code: String,
        /// The plugin's message.
        detail: String,
        /// Whether the plugin says that the event may succeed later (`failure.retry`).
        may_succeed: bool,
    },
    /// The topic's admission plugin refuses the event, with its own code and a pointer: 422
    /// `refused_by_admission`.
    #[error("the topic rejected the event: {}: {}", .0.code, .0.detail)]
    ByAdmission(Problem),
    /// The topic's admission plugin failed, so the event was not checked: 503 `admission_failed`.
    #[error("the admission plugin of the topic failed on the event: {code}: {detail}")]
    AdmissionFailed {
        /// The code of the failure.
        code: String,
        /// The message.
        detail: String,
    },
    /// The event exceeds the limit of deliveries or of subscriptions: 422 `too_many_deliveries`.
    #[error(
        "the event would have more than {} deliveries along its chain of topics, or pass through \
         more than {} subscriptions: remove subscriptions that lead to the same topic",
        limit::EVENT_DELIVERIES_MAX,
        limit::EVENT_DECISIONS_MAX
    )]
    TooManyDeliveries,
    /// The filters exceed the step limit of one event: 422 `filters_too_expensive`.
    #[error(
        "the filters of the subscriptions need more than {} steps for this event: publish fewer \
         values in the filtered properties, or use fewer conditions",
        limit::EVENT_FILTER_STEPS_MAX
    )]
    FiltersTooExpensive,
    /// The request's plans exceed their size limit, or its filters their step budget: 413
    /// `plans_too_large`.
    #[error(
        "the deliveries and transformed events of the request exceed {} bytes, or their filters \
         exceed {} steps: publish fewer events at once, and without explain",
        limit::REQUEST_PLANS_BYTES_MAX,
        limit::REQUEST_FILTER_STEPS_MAX
    )]
    PlansTooLarge,
}

impl Rejection {
    /// The stable code.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::ByPlugin {
                may_succeed: true, ..
            } => "deferred_by_plugin",
            Self::ByPlugin { .. } => "rejected_by_plugin",
            Self::ByAdmission(_) => "refused_by_admission",
            Self::AdmissionFailed { .. } => "admission_failed",
            Self::TooManyDeliveries => "too_many_deliveries",
            Self::FiltersTooExpensive => "filters_too_expensive",
            Self::PlansTooLarge => "plans_too_large",
        }
    }
}

/// One subscription's result for one event (`?explain=true`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The topic, where it is not the one published to.
    pub topic: Option<String>,
    /// The subscription.
    pub name: String,
    /// `delivered`, `filtered`, `dropped`, `parked` or `rejected`.
    pub outcome: Verdict,
    /// Names of the queues and topics that it went to.
    pub to: Vec<String>,
    /// The form and delay for each of `to`, as [`Delivery::payload`] and [`Delivery::delay_ms`].
    pub forms: Vec<(u32, Option<u64>)>,
    /// WebAssembly instructions that the plugin used for the event.
    pub fuel: u64,
    /// The plugin version that ran, as `name@version`.
    pub plugin: Option<String>,
    /// The digest of its configuration.
    pub config_digest: Option<String>,
    /// The lookups that its stages pinned, as `name@version`.
    pub lookups: Vec<String>,
    /// A human-readable reason.
    pub reason: Option<String>,
}

/// Why no plan could be made, regardless of the events.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PlanError {
    /// Too many events wait for this topic's plugins, or the plans in progress have used up their
    /// memory budget: 429.
    #[error(
        "the plugins of the topic are busy, or too many large requests are being routed: retry \
         later"
    )]
    Overloaded,
    /// A subscription has exceeded [`crate::SubscriptionConfig::fuel_per_second`]: 429.
    #[error("{0} exceeds its `fuel_per_second` limit: publish more slowly")]
    FuelSpent(String),
    /// Running instances hold all of the plugin memory that the account can have: 429.
    #[error(
        "{0} is waiting for memory, which other running plugins hold: retry later, or raise \
         `plugin_memory_bytes_max` of the broker"
    )]
    MemorySpent(String),
    /// The component of a bound plugin is currently unavailable: 503.
    #[error("a plugin cannot be loaded: {0}")]
    Unavailable(String),
}

/// The result of inspecting a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// `sha256:` and the hex digest of the bytes.
    pub digest: String,
    /// The name that the component gives itself.
    pub name: String,
    /// The version that the component gives itself.
    pub version: String,
    /// The component's description of itself.
    pub description: Description,
}

/// Why a component is refused: 422 `invalid_component`, 413 or 429.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidComponent {
    /// It is too large: 413 `component_too_large`.
    #[error("the component is {bytes} bytes, and the limit is {limit}")]
    TooLarge {
        /// Its size.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
    /// It is not a component, has forbidden imports, or fails to describe itself.
    #[error("{0}")]
    Invalid(String),
    /// Too many components wait for the compiler: 429.
    #[error("the compiler is busy: retry later")]
    Overloaded,
    /// This node cannot compile it now: 503 `plugin_unavailable`.
    #[error("the component cannot be compiled now: {0}")]
    Unavailable(String),
}

/// Why a plugin could not be configured.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigureError {
    /// The plugin refuses it; pointers are into the plugin's configuration.
    #[error("the plugin rejected its configuration")]
    Refused(Vec<Problem>),
    /// The plugin failed while it read it.
    #[error("the plugin failed while it read its configuration: {0}")]
    Failed(String),
    /// The host is busy, or the component is currently unavailable.
    #[error("the plugin cannot be loaded: {0}")]
    Unavailable(String),
}

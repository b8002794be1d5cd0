//! The seam between `broker/service` and `plugins/host`: the decisions of filters and plugins.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::future::BoxFuture;
use crate::base::id::{Revision, TopicId};
use crate::catalog::{Catalog, Subscription, TopicRoute};
use crate::config::pipeline::Pipeline;
use crate::config::plugin::{Description, PluginVersion, Wishes};
use crate::config::subscription::PluginBinding;
use crate::event::Event;
use crate::jobs::cursor::Obstacle;
use crate::limit;
use crate::log::command::{Delivery, Park};
use crate::messaging::decision::{Decision, Verdict};
use crate::messaging::memory::Memory;
use crate::messaging::output::Output;
use crate::messaging::state::{Entry, Write};
use crate::problem::Problem;
use crate::rollout::score::Both;
use crate::rollout::trial::{TrialOutcome, TrialRequest};
use crate::time::Timestamp;

/// Decides where events go. Implemented by `plugins/host`; asked by the gateway; runs above Raft,
/// never in it.
pub trait Router: Send + Sync + 'static {
    /// Plans each event of the request, in order: one [`Plan`] an event.
    ///
    /// # Errors
    /// [`PlanError`] when no plan can be made now for any of them; nothing was decided then.
    fn plan(&self, request: PlanRequest) -> BoxFuture<'_, Result<Vec<Plan>, PlanError>>;

    /// Asks the admission plugin of the topic about events that are published to it: one
    /// [`Admitted`] an event, in order. The topic of the request has such a plugin, or one on
    /// trial. The versions of a trial are compared only if `rules` are given.
    ///
    /// # Errors
    /// As [`Router::plan`].
    fn admit(
        &self,
        request: PlanRequest,
        rules: Option<Arc<dyn TopicRules>>,
    ) -> BoxFuture<'_, Result<Vec<Admitted>, PlanError>>;

    /// As [`Router::backtest`], for two versions of a topic's admission. The plan of an accepted
    /// event has the topic as its only destination.
    ///
    /// # Errors
    /// As [`Router::plan`]; and always where no plugins run.
    fn backtest_admission(
        &self,
        request: AdmissionBacktest,
    ) -> BoxFuture<'_, Result<Vec<Compared>, PlanError>> {
        let topic = request.route.topic.name.to_string();
        Box::pin(async { Err(PlanError::Unavailable(topic)) })
    }

    /// Runs a subscription with its own plugin and with another one on the same events, and carries
    /// nothing out: one [`Compared`] an event, in order. With [`BacktestRequest::scratch`] it may
    /// stop after any event. The states then have the writes of exactly the compared events.
    ///
    /// # Errors
    /// As [`Router::plan`].
    fn backtest(&self, request: BacktestRequest)
    -> BoxFuture<'_, Result<Vec<Compared>, PlanError>>;

    /// Compiles a component and asks it what it is, in a sandbox. Bounded in time and memory.
    ///
    /// # Errors
    /// [`InvalidComponent`] says what is wrong with it.
    fn inspect(&self, component: Bytes) -> BoxFuture<'_, Result<Inspection, InvalidComponent>>;

    /// Hands `binding`'s configuration to the plugin version that it names, as it would be when
    /// routing for a subscription that declares `destinations`
    /// ([`crate::config::subscription::Destinations::names`]). Gives what the plugin reads of each event.
    ///
    /// # Errors
    /// [`ConfigureError`]: what the plugin has against it, with JSON Pointers into the
    /// configuration.
    fn configure(
        &self,
        version: Arc<PluginVersion>,
        binding: PluginBinding,
        destinations: Vec<String>,
    ) -> BoxFuture<'_, Result<Wishes, ConfigureError>>;

    /// Runs a plugin version on events, all at once and again one by one from the last to the
    /// first, and says what it answered: one [`TrialOutcome`] an event. The plugin has taken the
    /// configuration before.
    ///
    /// # Errors
    /// As [`Router::plan`].
    fn trial(&self, request: TrialRequest) -> BoxFuture<'_, Result<Vec<TrialOutcome>, PlanError>>;

    /// Runs one step of a migration: hands a part of a subscription's state to the plugin that is
    /// to take over. The inner error is why that plugin failed.
    ///
    /// # Errors
    /// As [`Router::plan`]; and always where plugins remember nothing.
    fn migrate(
        &self,
        request: MigrateRequest,
    ) -> BoxFuture<'_, Result<Result<Migrated, Obstacle>, PlanError>> {
        let place = request.subscription.name.to_string();
        Box::pin(async { Err(PlanError::Unavailable(place)) })
    }

    /// Counts events for which publishers to a topic got an error, for the figures of the topic.
    /// Does nothing where nobody asks for these.
    fn note_refused(&self, _topic: TopicId, _events: u64) {}

    /// Why events of some subscription of the catalog would have to wait: a sentence for each
    /// plugin that is still being loaded after the start of the node. Once the list has been empty,
    /// it stays empty.
    fn loading(&self, catalog: &Catalog) -> Vec<String>;
}

/// What an admission plugin leaves of an event: another form of it, `None` for the event as it is,
/// or why the topic does not take it in.
pub type Admitted = Result<Option<Event>, Rejection>;

/// The checks that a topic makes after its admission plugin: key, size and schema.
pub trait TopicRules: Debug + Send + Sync {
    /// Why the topic would refuse an event, if it would. Counts in no metric.
    fn refusal(&self, event: Event) -> BoxFuture<'_, Option<Problem>>;
}

/// Events on which two versions of a topic's admission are compared.
#[derive(Clone, Debug)]
pub struct AdmissionBacktest {
    /// The catalog that has the plugins.
    pub catalog: Arc<Catalog>,
    /// The topic.
    pub route: Arc<TopicRoute>,
    /// The current version and the new one.
    pub versions: [Pipeline; 2],
    /// The events, as the topic has stored them.
    pub events: Arc<[Event]>,
    /// When the broker accepted them.
    pub accepted_at: Timestamp,
    /// The checks for the results of both versions.
    pub rules: Arc<dyn TopicRules>,
}

/// Events of one topic to be planned.
#[derive(Clone, Debug)]
pub struct PlanRequest {
    /// The catalog to plan against.
    pub catalog: Arc<Catalog>,
    /// The topic with its subscriptions.
    pub route: Arc<TopicRoute>,
    /// For which of its subscriptions.
    pub scope: Scope,
    /// The events.
    pub events: Arc<[Event]>,
    /// When the broker accepted them.
    pub accepted_at: Timestamp,
    /// Whether the plans say what each subscription did ([`Plan::explained`]).
    pub explain: bool,
    /// Whether the same versions have planned these events before, and counted them then.
    pub is_repeat: bool,
    /// The state of the subscription's plugin; `None` unless the plugin remembers and the events
    /// are planned for its subscription alone.
    pub memory: Option<Arc<dyn Memory>>,
}

/// A part of what the plugin of a subscription remembers, for the one that is to take over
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
    /// From when on values count that are kept for a time.
    pub at: Timestamp,
    /// The state that the next plugin makes.
    pub memory: Arc<dyn Memory>,
}

/// The values that a plugin made of a part of the state of another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Migrated {
    /// How many keys of the old state were migrated.
    pub keys: usize,
    /// What changes in its state.
    pub writes: Vec<Write>,
}

/// For which subscriptions of a topic events are planned.
#[derive(Clone, Debug)]
pub enum Scope {
    /// All of them: a publish.
    Topic,
    /// This one: a redrive of parked events.
    Redrive(Arc<Subscription>),
    /// This one, which runs over the events that the topic keeps.
    Follow(Arc<Subscription>),
    /// As `Follow`, for events whose earlier plans were not applied. They were counted then, and
    /// count in no score or tally again.
    Repeat(Arc<Subscription>),
}

/// Events on which a subscription is compared with itself under another plugin.
#[derive(Clone, Debug)]
pub struct BacktestRequest {
    /// The catalog to plan against.
    pub catalog: Arc<Catalog>,
    /// The topic with its subscriptions.
    pub route: Arc<TopicRoute>,
    /// The subscription with its own plugin, and with the other one. Their destinations can differ too.
    pub versions: [Arc<Subscription>; 2],
    /// The events.
    pub events: Arc<[Event]>,
    /// When the broker accepted each of them. A redo uses the same times.
    pub accepted_at: Vec<Timestamp>,
    /// A temporary state for each of `versions`, if either is stateful.
    pub scratch: Option<[Arc<dyn Memory>; 2]>,
}

/// What a subscription makes of one event with its own plugin, and with another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    /// Whether the filter takes the event. If not, no plugin ran.
    pub is_taken: bool,
    /// Instructions that each plugin used for it.
    pub fuel: Both,
    /// How long each plugin took for it, in nanoseconds: its part of a call for several, waiting
    /// included.
    pub time_ns: Both,
    /// The plans with both plugins, in this order; `None` when both decided the same. What goes on
    /// to a topic is planned no further.
    pub plans: Option<Box<[Plan; 2]>>,
    /// The outputs of the other plugin; `None` when it failed.
    pub outputs: Option<Vec<Output>>,
}

/// What filters and plugins decided for one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Where it goes. `payload` 0 is the event as published, `n` is `bodies[n - 1]`.
    pub deliveries: Vec<Delivery>,
    /// Changed forms of the event, as stored ([`Event::stored`]).
    pub bodies: Vec<Bytes>,
    /// Where it is parked.
    pub parked: Vec<Park>,
    /// Set when nothing of the event is accepted: a plugin refused the publish itself, or the plan
    /// passes a limit.
    pub rejection: Option<Rejection>,
    /// The decisions of the subscriptions that took the event, in order; none when the topic keeps
    /// no events.
    pub decisions: Vec<Decision>,
    /// [`Output::byte_hash`] of the first deliveries, if they were edited. Only in a
    /// [`Scope::Redrive`].
    pub byte_hashes: Vec<u64>,
    /// The last revision that changed the subscriptions of a topic that the event came to.
    pub since: Revision,
    /// What each subscription did, in order; empty unless asked for.
    pub explained: Vec<Explained>,
    /// Whether the plugin of a subscription failed on it.
    pub has_failed: bool,
    /// What the plugin of the subscription remembers of it.
    pub writes: Vec<Write>,
    /// Deliveries, by index, whose `deliverat` a plugin has changed or removed, with the new value.
    /// The service converts it to a delay, since that depends on the current time.
    pub rescheduled: Vec<(usize, Option<Timestamp>)>,
}

/// Why nothing of one event is accepted. The other events of the request go on.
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
        /// The plugin's sentence.
        detail: String,
        /// Whether the plugin says that the event may succeed later (`failure.retry`).
        may_succeed: bool,
    },
    /// The admission plugin of the topic refuses the event, with a code of its own and the place:
    /// 422 `refused_by_admission`.
    #[error("the topic rejected the event: {}: {}", .0.code, .0.detail)]
    ByAdmission(Problem),
    /// The admission plugin of the topic failed on the event, so that nobody has judged it: 503
    /// `admission_failed`.
    #[error("the admission plugin of the topic failed on the event: {code}: {detail}")]
    AdmissionFailed {
        /// The code of the failure.
        code: String,
        /// A sentence.
        detail: String,
    },
    /// The event has more deliveries, or comes past more subscriptions, than one event may: 422
    /// `too_many_deliveries`.
    #[error(
        "the event would have more than {} deliveries along its chain of topics, or pass through \
         more than {} subscriptions: remove subscriptions that lead to the same topic",
        limit::EVENT_DELIVERIES_MAX,
        limit::EVENT_DECISIONS_MAX
    )]
    TooManyDeliveries,
    /// Filters need more steps for the event than one event may take: 422 `filters_too_expensive`.
    #[error(
        "the filters of the subscriptions need more than {} steps for this event: publish fewer \
         values in the filtered properties, or use fewer conditions",
        limit::EVENT_FILTER_STEPS_MAX
    )]
    FiltersTooExpensive,
    /// The plans of the request's events hold more than they may, or their filters have used the
    /// request's budget: 413 `plans_too_large`.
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

/// What one subscription did with one event (`?explain=true`).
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
    /// For each of `to`, in which form the event went there, and with which delay: as
    /// [`Delivery::payload`] and [`Delivery::delay_ms`].
    pub forms: Vec<(u32, Option<u64>)>,
    /// WebAssembly instructions that the plugin used for the event.
    pub fuel: u64,
    /// The plugin version that ran, as `name@version`.
    pub plugin: Option<String>,
    /// The digest of its configuration.
    pub config_digest: Option<String>,
    /// Why, for people.
    pub reason: Option<String>,
}

/// Why no plan could be made, whatever the events are.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PlanError {
    /// Too many events wait for this topic's plugins, or the plans in the making take all memory
    /// that they may: 429.
    #[error(
        "the plugins of the topic are busy, or too many large requests are being routed: retry \
         later"
    )]
    Overloaded,
    /// A subscription has used more instructions than it may
    /// ([`crate::SubscriptionConfig::fuel_per_second`]): 429.
    #[error("{0} exceeds its `fuel_per_second` limit: publish more slowly")]
    FuelSpent(String),
    /// Running instances hold all of the plugin memory that the account can have: 429.
    #[error(
        "{0} is waiting for memory, which other running plugins hold: retry later, or raise \
         `plugin_memory_bytes_max` of the broker"
    )]
    MemorySpent(String),
    /// The component of a bound plugin cannot be had right now: 503.
    #[error("a plugin cannot be loaded: {0}")]
    Unavailable(String),
}

/// What an inspection found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// `sha256:` and the hex digest of the bytes.
    pub digest: String,
    /// The name that the component gives itself.
    pub name: String,
    /// The version that the component gives itself.
    pub version: String,
    /// What it says of itself.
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
    /// It is not a component, imports what it may not, or fails to describe itself.
    #[error("{0}")]
    Invalid(String),
    /// Too many components wait for the compiler: 429.
    #[error("the compiler is busy: retry later")]
    Overloaded,
    /// This node cannot compile it now: 503 `plugin_unavailable`.
    #[error("the component cannot be compiled now: {0}")]
    Unavailable(String),
}

/// Why a configuration could not be handed over.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigureError {
    /// The plugin refuses it; pointers are into the plugin's configuration.
    #[error("the plugin rejected its configuration")]
    Refused(Vec<Problem>),
    /// The plugin failed while it read it.
    #[error("the plugin failed while it read its configuration: {0}")]
    Failed(String),
    /// Busy, or the component cannot be had right now.
    #[error("the plugin cannot be loaded: {0}")]
    Unavailable(String),
}

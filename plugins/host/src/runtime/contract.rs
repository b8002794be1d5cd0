//! The types of `sdk-wit/wit/plugin.wit`, as the host lowers and lifts them.
//!
//! Written by hand, because `bindgen!` cannot lower events from borrowed strings for worlds that
//! export functions, and would allocate for each event. wasmtime checks each type against the
//! component when it is loaded, so the two cannot drift apart unnoticed.

use millrace_model::config::lookup;
use millrace_model::config::plugin::World;
use millrace_model::messaging::timer;
use wasmtime::component::{ComponentType, Lift, Lower};

/// Interfaces that a plugin may import; everything else is refused at upload.
pub(crate) const IMPORTS: [&str; 5] = [
    "millrace:plugin/types@0.1.",
    "millrace:plugin/log@0.1.",
    STATE_PREFIX,
    timer::IMPORT,
    lookup::IMPORT,
];

/// The interface of stateful plugins.
const STATE_PREFIX: &str = "millrace:plugin/state@0.1.";

/// The interfaces that are linked. `types` holds nothing but types.
pub(crate) const LOG: &str = "millrace:plugin/log@0.1.0";
pub(crate) const LOOKUPS: &str = "millrace:plugin/lookups@0.1.0";
pub(crate) const STATE: &str = "millrace:plugin/state@0.1.0";
pub(crate) const TIMERS: &str = "millrace:plugin/timers@0.1.0";

/// Whether a plugin of a world may import this.
pub(crate) fn is_for(world: World, import: &str) -> bool {
    let needs_state = import.starts_with(STATE_PREFIX) || import.starts_with(timer::IMPORT);
    world == World::Stateful || !needs_state
}

/// The world that a component targets, determined from its exported functions.
///
/// # Errors
/// A message that says which exports are missing or in conflict.
pub(crate) fn world(exports: impl Fn(&str) -> bool) -> Result<World, String> {
    for needed in ["describe", "configure"] {
        if !exports(needed) {
            return Err(format!(
                "exports no function {needed}: it targets none of the worlds of millrace:plugin"
            ));
        }
    }
    let all = [
        World::Filter,
        World::Router,
        World::Transform,
        World::Admission,
        World::Stateful,
    ];
    let worlds = all.into_iter().filter(|world| exports(entry(*world)));
    match worlds.collect::<Vec<_>>()[..] {
        [world] => Ok(world),
        [] => Err(format!(
            "exports none of {}: it targets none of the worlds of millrace:plugin",
            all.map(entry).join(", ")
        )),
        _ => Err(format!(
            "exports more than one of {}: a plugin must target exactly one world",
            all.map(entry).join(", ")
        )),
    }
}

/// The function that the world `migrating` adds to the world `stateful`.
pub(crate) const MIGRATE: &str = "migrate";

/// The name of the function that runs a batch in `world`.
pub(crate) fn entry(world: World) -> &'static str {
    match world {
        World::Filter => "matches",
        World::Router => "route",
        World::Transform => "transform",
        World::Admission => "admit",
        World::Stateful => "handle",
    }
}

/// One event, as it is passed to a plugin.
#[derive(Clone, Copy, Debug, ComponentType, Lower)]
#[component(record)]
pub(crate) struct Event<'a> {
    pub(crate) attributes: &'a [Option<&'a str>],
    #[component(name = "accepted-at-ms")]
    pub(crate) accepted_at_ms: u64,
    pub(crate) body: Option<&'a [u8]>,
}

/// The settings of a subscription, as they are passed to a plugin.
#[derive(Clone, Copy, Debug, ComponentType, Lower)]
#[component(record)]
pub(crate) struct Setup<'a> {
    pub(crate) config: &'a str,
    pub(crate) destinations: &'a [String],
}

/// The parts of each event that an instance asks for.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Wishes {
    pub(crate) attributes: Vec<String>,
    pub(crate) body: bool,
}

/// Why an event failed.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Reason {
    pub(crate) code: String,
    pub(crate) detail: String,
}

/// The failure of an event: final, or worth a retry.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(variant)]
pub(crate) enum Failure {
    #[component(name = "reject")]
    Reject(Reason),
    #[component(name = "retry")]
    Retry(Reason),
}

/// A change of an attribute.
#[derive(Clone, Debug, PartialEq, ComponentType, Lift)]
#[component(record)]
pub(crate) struct AttributeEdit {
    pub(crate) name: String,
    pub(crate) value: Option<String>,
}

/// The data of an output.
#[derive(Clone, Debug, PartialEq, ComponentType, Lift)]
#[component(variant)]
pub(crate) enum Payload {
    #[component(name = "same")]
    Same,
    #[component(name = "replaced")]
    Replaced(Vec<u8>),
}

/// One event that a plugin returns.
#[derive(Clone, Debug, PartialEq, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Output {
    pub(crate) to: Vec<String>,
    pub(crate) payload: Payload,
    pub(crate) attributes: Vec<AttributeEdit>,
    #[component(name = "delay-ms")]
    pub(crate) delay_ms: Option<u64>,
}

impl Output {
    /// The unchanged event, for the destinations `to`.
    pub(crate) fn same(to: Vec<String>) -> Self {
        Self {
            to,
            payload: Payload::Same,
            attributes: Vec::new(),
            delay_ms: None,
        }
    }
}

/// An admission plugin's change to an event.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Change {
    pub(crate) payload: Payload,
    pub(crate) attributes: Vec<AttributeEdit>,
}

/// An admission plugin's reason for refusing an event.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Refusal {
    pub(crate) code: String,
    pub(crate) detail: String,
    pub(crate) pointer: String,
}

/// A destination that a plugin knows by name.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Destination {
    pub(crate) name: String,
    pub(crate) summary: String,
}

/// A plugin's description of itself.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Description {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) summary: String,
    #[component(name = "config-schema")]
    pub(crate) config_schema: String,
    pub(crate) destinations: Vec<Destination>,
}

/// A problem with a configuration.
#[derive(Clone, Debug, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Problem {
    pub(crate) pointer: String,
    pub(crate) message: String,
}

/// Severity of a line of log. The order is part of the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[expect(dead_code, reason = "made by Lift alone")]
pub(crate) enum Level {
    #[component(name = "trace")]
    Trace,
    #[component(name = "debug")]
    Debug,
    #[component(name = "info")]
    Info,
    #[component(name = "warn")]
    Warn,
    #[component(name = "error")]
    Error,
}

impl From<Level> for millrace_model::observe::plugin_log::Level {
    fn from(level: Level) -> Self {
        match level {
            Level::Trace => Self::Trace,
            Level::Debug => Self::Debug,
            Level::Info => Self::Info,
            Level::Warn => Self::Warn,
            Level::Error => Self::Error,
        }
    }
}

/// Why a state write is refused. The order is part of the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ComponentType, Lower)]
#[component(enum)]
#[repr(u8)]
pub(crate) enum StateRefusal {
    #[component(name = "bad-key")]
    BadKey,
    #[component(name = "too-large")]
    TooLarge,
    #[component(name = "full")]
    Full,
    #[component(name = "no-number")]
    NoNumber,
}

/// Why a change of a timer is refused. The order is part of the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ComponentType, Lower)]
#[component(enum)]
#[repr(u8)]
pub(crate) enum TimerRefusal {
    #[component(name = "bad-key")]
    BadKey,
    #[component(name = "too-large")]
    TooLarge,
    #[component(name = "full")]
    Full,
    #[component(name = "bad-time")]
    BadTime,
}

/// An entry of another version's state, as it is passed to a plugin.
#[derive(Clone, Copy, Debug, ComponentType, Lower)]
#[component(record)]
pub(crate) struct OldEntry<'a> {
    pub(crate) key: &'a str,
    pub(crate) value: &'a [u8],
    #[component(name = "ttl-ms")]
    pub(crate) ttl_ms: Option<u64>,
}

/// A key of the state with its value.
#[derive(Clone, Debug, ComponentType, Lower)]
#[component(record)]
pub(crate) struct StateEntry {
    pub(crate) key: String,
    pub(crate) value: Vec<u8>,
}

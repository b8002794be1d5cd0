//! The sandbox: runs filters and plugins on events and says where each event goes.
//!
//! [`Host`] implements [`millrace_model::Router`]. A plugin is a WebAssembly component for one of
//! the worlds of `sdk-wit/wit/plugin.wit`. It can do nothing but compute and write text to its log.
//! The WASI interfaces that languages import exist, but reach nothing outside (`wasi`).
//!
//! The way of a batch: `Planner` goes from topic to topic; each subscription's filter takes events;
//! its `Binding` has a turn free and an idle, configured instance, or makes one; the
//! `Instance` is called with at most 64 events; decisions become deliveries.
//!
//! The plugin that admits events to a topic is run by itself, before anything is planned
//! (`admission`).
//!
//! What bounds a plugin: memory, tables and instances (`guest`), instructions (fuel), running time
//! in slices of a millisecond, after which it yields the thread and goes on in a slow lane half as
//! wide as the machine (`clock`, `slow_lane`), bytes that it returns, lines that it logs, calls
//! that run or wait for each binding (`binding`), instances and compiled components over all
//! (`idle`, `compiler`), the memory of all instances (`budget`). After a failed call its instance
//! is dropped, and the events run again in smaller calls until they pass or the bad event is alone
//! (`batching`).
//!
//! The fuel of each subscription is counted (`account`), and a heavy user runs in the slow lane at
//! once. While a version is tried, the other one runs on the same events in the background
//! (`comparison`); a stateful one runs before the request is answered, on a state of its own
//! (`side_by_side`). Two versions can be compared on stored events as well (`backtest`).
//!
//! What bounds a plan: deliveries, parks and hops of an event, decisions about it, bytes of its
//! changed forms (`draft`), and bytes that the plans of a request and of the node hold (`room`).
//! What passes a limit is refused for that event alone. Planning yields after some hundred
//! decisions (`pace`), so that others are served meanwhile.
//!
//! The way of a component: its `Shape` is read and bounded; the `Compiler` has it compiled by a
//! process that has limits of its own and can be killed (`process`, `child`), in a task that no
//! request owns; the result is sealed on disk (`cache`, `artifact`), so that each component is
//! compiled once a node; from there it is loaded. What is stored is prepared before it is asked for
//! ([`Host::prepare`]).
//!
//! What it is not: nothing in here is durable, nothing knows Raft, and no type of wasmtime is
//! public.

mod admission;
mod call;
mod compile;
mod host;
mod limits;
mod observe;
mod output;
mod piece_id;
mod pipeline;
mod plan;
mod rollout;
mod runtime;

pub use compile::child::compile_plugin;
pub use compile::components::Components;
pub use compile::process::Compilation;
pub use host::Host;
pub use limits::Limits;
pub use observe::log_ring::LogRing;
pub use observe::score::ScoreBoard;

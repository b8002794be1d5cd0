//! The deterministic simulation: the real cluster, machine and store of three to nine nodes in one
//! thread, over a simulated network, simulated disks and a simulated clock. One seed gives one run.
//! `tests/sim/run` builds and calls it.
//!
//! Built without `--cfg simulation` it is empty.
#![cfg_attr(
    simulation,
    allow(
        clippy::panic,
        clippy::unwrap_used,
        reason = "a harness fails its test by panicking"
    )
)]

#[cfg(simulation)]
mod asynchronous;
#[cfg(simulation)]
mod backoffs;
#[cfg(simulation)]
mod batches;
#[cfg(simulation)]
mod catalog;
#[cfg(simulation)]
mod changes;
#[cfg(simulation)]
mod checker;
#[cfg(simulation)]
mod client;
#[cfg(simulation)]
mod consumer;
#[cfg(simulation)]
mod counter;
#[cfg(simulation)]
mod endpoint;
#[cfg(simulation)]
mod erasures;
#[cfg(simulation)]
mod finite;
#[cfg(simulation)]
mod flow;
#[cfg(simulation)]
mod growth;
#[cfg(simulation)]
mod handled;
#[cfg(simulation)]
mod links;
#[cfg(simulation)]
mod mover;
#[cfg(simulation)]
mod moves;
#[cfg(simulation)]
mod nemesis;
#[cfg(simulation)]
mod node;
#[cfg(simulation)]
mod planted_faults;
#[cfg(simulation)]
mod publisher;
#[cfg(simulation)]
mod reader;
#[cfg(simulation)]
mod reasons;
#[cfg(simulation)]
mod received;
#[cfg(simulation)]
mod redos;
#[cfg(simulation)]
mod resources;
#[cfg(simulation)]
mod rights;
#[cfg(simulation)]
mod run;
#[cfg(simulation)]
mod scene;
#[cfg(simulation)]
mod schedules;
#[cfg(simulation)]
mod scrubs;
#[cfg(simulation)]
mod service;
#[cfg(simulation)]
mod spread;
#[cfg(simulation)]
mod transactor;
#[cfg(simulation)]
mod watch;
#[cfg(simulation)]
mod workers;

#[cfg(simulation)]
fn main() -> std::process::ExitCode {
    run::main()
}

#[cfg(not(simulation))]
fn main() {}

//! Tests of the room: openraft's own storage suite on the real stores, and whole nodes.
#![allow(clippy::unwrap_used)]

mod absent;
mod alone;
mod client;
mod cold;
mod first_start;
mod foreign_nodes;
mod gate;
mod groups;
mod leaders;
mod life;
mod load;
mod moves;
mod nodes;
mod piggyback;
mod placement;
mod polls;
mod relay;
mod rig;
mod sizes;
mod snapshots;
mod suite;
mod versions;

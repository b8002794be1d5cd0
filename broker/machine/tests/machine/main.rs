//! The machine at its boundary: batches in, outcomes and rows out.

#![allow(clippy::unwrap_used, clippy::panic, clippy::disallowed_methods)]

mod access;
mod alarms;
mod archive;
mod backlog;
mod carriers;
mod catalog;
mod corrections;
mod cursors;
mod damage;
mod key_limits;
mod move_groups;
mod move_steps;
mod moves;
mod moves_across;
mod moves_leased;
mod naive;
mod named;
mod outbox;
mod plans;
mod properties;
mod redos;
mod salvage;
mod script;
mod scripts;
mod show;
mod steps;
mod tombstones;
mod topic_moves;
mod words;
mod world;

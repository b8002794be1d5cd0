//! Project files, and the commands that review, apply and test them.
//!
//! The broker stores a record with each resource of a project: its name, and a digest of each
//! field as the file last had it. There is no state file. `merge` compares the file and the broker
//! with that record, `plan` turns the result into requests, and `apply` sends them.

mod apply;
mod changes;
mod command;
pub(super) mod export;
mod file;
mod follow;
mod impact;
mod in_force;
mod item;
mod loss;
mod merge;
mod outcomes;
mod overwrite;
mod pins;
mod plan;
mod push;
mod record;
mod report;
mod rollout_options;
pub(super) mod schema;
mod strategy;
mod table_change;
mod test;
mod trial_wait;
mod unit;
mod upload;
mod verdict;
mod yaml;

pub(crate) use changes::{ChangesArgs, EndChangeArgs, RedoArgs, RollbackArgs};
pub(crate) use command::{ApplyArgs, PlanArgs, TestArgs};
pub(super) use file::{FILE_BYTES_MAX, Project, check_name};
pub(super) use overwrite::overwrite;
pub(crate) use push::{Push, PushOptions};

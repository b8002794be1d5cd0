//! Rights follow effects: a denied action cannot be reached through other calls, through settings
//! that act later, or through what a response reveals.

mod additions;
mod caller;
mod conditions;
mod converted;
mod diagnosis;
mod matrix;
mod partial_lists;
mod policies;
mod responses;
mod revocation;
mod sns;
mod storage;

use std::time::Duration;

/// How long a test waits for something that the broker does by itself.
const SOON: Duration = Duration::from_secs(30);

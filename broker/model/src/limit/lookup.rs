//! Limits of lookups.

use super::{COMPONENT_BYTES_MAX, STATE_KEY_BYTES_MAX, STATE_VALUE_BYTES_MAX};

/// Largest version of a table as JSON lines, in bytes. It is stored like a component.
pub const LOOKUP_BYTES_MAX: usize = COMPONENT_BYTES_MAX;

/// Largest version of a secret lookup as JSON lines, in bytes.
pub const SECRET_LOOKUP_BYTES_MAX: usize = 64 * 1024;

/// Longest key of a row, in bytes.
pub const LOOKUP_KEY_BYTES_MAX: usize = STATE_KEY_BYTES_MAX;

/// Largest value of a row, in bytes.
pub const LOOKUP_VALUE_BYTES_MAX: usize = STATE_VALUE_BYTES_MAX;

/// Deepest nesting of a value. Plugins parse it recursively.
pub const LOOKUP_VALUE_DEPTH_MAX: usize = 64;

/// Most lookups that one stage pins.
pub const STAGE_LOOKUPS_MAX: usize = 8;

/// Most versions of lookups that an account stores.
pub const ACCOUNT_LOOKUP_VERSIONS_MAX: usize = 10_000;

/// Most bytes of lookups that an account stores.
pub const ACCOUNT_LOOKUP_BYTES_MAX: u64 = 1 << 30;

/// Most bytes of lookups that an account pins. Every node holds them in memory.
pub const ACCOUNT_PINNED_BYTES_MAX: u64 = 128 << 20;

/// Most bytes of lookups that all accounts pin together.
pub const PINNED_BYTES_MAX: u64 = 512 << 20;

/// Most bytes of unpinned lookups that a node holds for one account: both sides of a backtest.
pub const ACCOUNT_UNPINNED_BYTES_MAX: u64 = 2 * ACCOUNT_PINNED_BYTES_MAX;

/// Most bytes of unpinned lookups that a node holds for all accounts.
pub const UNPINNED_BYTES_MAX: u64 = 2 * ACCOUNT_UNPINNED_BYTES_MAX;

/// Most users that are listed with one lookup: as many as one change can move.
pub const LOOKUP_USERS_MAX: usize = super::CHANGE_MEMBERS_MAX;

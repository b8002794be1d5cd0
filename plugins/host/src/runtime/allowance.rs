//! [`Allowance`]: the time and fuel that one call of a plugin may use.

use std::fmt;
use std::time::Duration;

use millrace_model::limit::{PLUGIN_CALL_FUEL_MAX, PLUGIN_SETUP_FUEL_MAX};

use crate::limits::Limits;

/// An amount of running time and of instructions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Allowance {
    pub(crate) time: Duration,
    pub(crate) fuel: u64,
}

/// The kind of call, as named in limit errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Startup,
    Describe,
    Configure,
    /// The first events of an instance, with an allowance for the setup of its libraries.
    FirstCall,
    Call,
    Migrate,
}

impl Allowance {
    /// Returns the limits of a call with events, multiplied by `units`.
    pub(crate) fn of_call(limits: &Limits, units: u32) -> Self {
        Self {
            time: limits.run_time_max * units,
            fuel: limits.fuel_max.saturating_mul(units.into()),
        }
    }

    /// Returns the limits of each setup phase.
    pub(crate) fn of_setup(limits: &Limits) -> Self {
        let calls = PLUGIN_SETUP_FUEL_MAX / PLUGIN_CALL_FUEL_MAX;
        Self {
            time: limits.start_time_max,
            fuel: limits.fuel_max.saturating_mul(calls),
        }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            time: self.time.saturating_add(other.time),
            fuel: self.fuel.saturating_add(other.fuel),
        }
    }

    /// Lowers each amount to that of `other`.
    pub(crate) fn at_most(self, other: Self) -> Self {
        Self {
            time: self.time.min(other.time),
            fuel: self.fuel.min(other.fuel),
        }
    }

    /// Raises each amount to that of `other`.
    pub(crate) fn at_least(self, other: Self) -> Self {
        Self {
            time: self.time.max(other.time),
            fuel: self.fuel.max(other.fuel),
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Startup => "startup",
            Self::Describe => "`describe`",
            Self::Configure => "`configure`",
            Self::FirstCall => {
                "a call with one event (repeated as the first call of a new instance, with extra \
                 time in case it needed setup)"
            }
            Self::Call => "a call with events",
            Self::Migrate => "`migrate`",
        })
    }
}

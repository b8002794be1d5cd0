//! [`Meter`]: what the calls of a test run cost.

use millrace_model::rollout::trial::{CallCost, SetupCost};
use parking_lot::Mutex;

/// Keeps the cost of a binding's last call, and of the setup of its first instance.
#[derive(Default)]
pub(crate) struct Meter(Mutex<Readings>);

#[derive(Default)]
struct Readings {
    setup: Option<SetupCost>,
    last: Option<Reading>,
}

/// A call with events.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) cost: CallCost,
    /// Whether it was the first call of its instance, and may include the setup of libraries.
    pub(crate) is_first: bool,
}

impl Meter {
    /// Records the start of an instance.
    pub(crate) fn started(&self, startup: CallCost, configure: CallCost) {
        self.0.lock().setup.get_or_insert(SetupCost {
            startup,
            configure,
            first_call: None,
        });
    }

    /// Records a call.
    pub(crate) fn called(&self, reading: Reading) {
        self.0.lock().last = Some(reading);
    }

    /// The last call since the previous reading, if there was one.
    pub(crate) fn take(&self) -> Option<Reading> {
        self.0.lock().last.take()
    }

    /// The cost of starting and configuring an instance, if one has started.
    pub(crate) fn setup(&self) -> Option<SetupCost> {
        self.0.lock().setup
    }
}

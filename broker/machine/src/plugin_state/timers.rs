//! Sets, fires and reads the timers of stateful plugins. A subscription's timers are the values of
//! a separate space (a numbered key range). A timer's due time is stored as the value's expiry, so
//! the expiry index gives the order of firing.

use millrace_model::log::command::{Advance, Replanned};
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::messaging::state::{Size, Write};
use millrace_model::messaging::timer::{
    OVERDUE_COUNT_MAX, OVERDUE_MS, TimerId, TimerPage, TimerSelection,
};
use millrace_model::{Fault, PayloadRef, Refusal, SubscriptionId, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use super::values;
use crate::Machine;
use crate::messaging::plan::{Plan, SplitPlan};
use crate::storage::keys;
use crate::storage::records::{Record, Records};

pub(crate) type Timers = Records<TimerSet>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimerSet {
    pub(crate) size: Size,
    /// The latest due time of a timer that has fired. No event may be accepted before it.
    pub(crate) fired_at: Timestamp,
}

impl Record for TimerSet {
    type Id = SubscriptionId;
    const TAG: u8 = keys::TIMERS;
    const NAME: &str = "the timers of a subscription";

    fn violation(&self) -> Option<&'static str> {
        (self.size.state_id == 0).then_some("they have no space")
    }
}

/// The most by which a topic's timers advance the time of its new group. A larger difference comes
/// from a wrong clock, and would expire the messages of that group.
const CLOCK_SKEW_MS_MAX: u64 = 60_000;

impl Machine<dyn Tables> {
    pub(crate) fn timers_size(&self, id: SubscriptionId) -> Size {
        self.timers
            .get(id)
            .map(|timers| timers.size)
            .unwrap_or_default()
    }

    /// Sets and cancels timers.
    pub(crate) fn write_timers(
        &mut self,
        id: SubscriptionId,
        writes: &[Write],
    ) -> Result<(), Fault> {
        if writes.is_empty() {
            return Ok(());
        }
        let size = &mut self.timers.edit(id).size;
        if size.state_id == 0 {
            self.state.last_space += 1;
            size.state_id = self.state.last_space;
        }
        values::write(&mut self.tables, &mut self.state_gaps, size, writes)
    }

    /// Cancels all timers of a subscription. Later ticks delete their rows in the background.
    pub(crate) fn drop_timers(&mut self, id: SubscriptionId) {
        if self.timers.get(id).is_some() {
            self.drop_space(self.timers_size(id));
            self.timers.remove(&mut self.tables, id);
        }
    }

    /// Executes the plan of a timer and removes the timer, if the plan fits.
    pub(crate) fn fire(
        &mut self,
        advance: &Advance,
        intake: EnqueueReason,
        event: &Replanned,
        timer: &TimerId,
        state: &mut Size,
        payloads: &[PayloadRef],
    ) -> Result<Result<(), Refusal>, Fault> {
        let plan = Plan::new(event, advance.revision, &advance.elsewhere);
        let split = SplitPlan::new(plan, intake, None, None);
        if let Err(refusal) = self.execute_if_fits(plan, &split, payloads)? {
            return Ok(Err(refusal));
        }
        let id = advance.subscription;
        let key = timer.key.clone();
        self.write_timers(id, &[Write { key, value: None }])?;
        self.write_timers(id, event.timer_writes())?;
        let set = self.timers.edit(id);
        set.fired_at = set.fired_at.max(timer.due);
        self.write_state(state, &event.writes, timer.due)?;
        Ok(Ok(()))
    }

    /// Gives the timers of an arriving topic a space, which fills as they arrive. The clock of this
    /// group may be behind, so its time advances past the timers that have fired.
    pub(crate) fn apply_moved_timers(&mut self, id: SubscriptionId, set: TimerSet) {
        self.state.last_space += 1;
        let size = Size {
            state_id: self.state.last_space,
            ..Size::default()
        };
        *self.timers.edit(id) = TimerSet { size, ..set };
        let latest_allowed = self.state.time.plus_ms(CLOCK_SKEW_MS_MAX);
        self.state.time = self.state.time.max(set.fired_at.min(latest_allowed));
    }

    pub(crate) fn timer_page(
        &self,
        id: SubscriptionId,
        selection: &TimerSelection,
    ) -> Result<TimerPage, Fault> {
        let size = self.timers_size(id);
        let tables = &self.tables;
        let gaps = &self.state_gaps;
        let space = size.state_id;

        let mut page = TimerPage {
            size,
            ..TimerPage::default()
        };
        match *selection {
            _ if size.keys == 0 => {}
            TimerSelection::ByKey(ref keys) => {
                page.entries = values::find(tables, gaps, space, keys)?;
            }
            TimerSelection::Due { until, limit } => {
                (page.entries, page.is_cut) = values::earliest(tables, gaps, space, until, limit)?;
            }
            TimerSelection::Summary(now) => {
                (page.entries, _) = values::earliest(tables, gaps, space, Timestamp::MAX, 1)?;
                let overdue_at = Timestamp(now.0.saturating_sub(OVERDUE_MS));
                let overdue_keys =
                    values::expiring(tables, gaps, space, overdue_at, OVERDUE_COUNT_MAX)?;
                page.overdue = overdue_keys.len() as u64;
            }
        }
        Ok(page)
    }
}

//! Changes the state of stateful plugins, for events and for API requests.
//!
//! A state lives in a *space*, a numbered range of keys. Space 0 means that it has none yet.

use millrace_model::log::command::SetState;
use millrace_model::messaging::state::{Size, Write};
use millrace_model::{Fault, Outcome, Refusal, SubscriptionId, Tables, Timestamp, limit};

use super::values;
use crate::Machine;

impl Machine<dyn Tables> {
    /// Applies a plugin's writes for an event that was accepted at `at`.
    pub(crate) fn write_state(
        &mut self,
        size: &mut Size,
        writes: &[Write],
        at: Timestamp,
    ) -> Result<(), Fault> {
        if writes.is_empty() {
            return Ok(());
        }
        if size.state_id == 0 {
            self.state.last_space += 1;
            size.state_id = self.state.last_space;
        }
        let gaps = &mut self.state_gaps;
        values::write(&mut self.tables, gaps, size, writes)?;
        values::expire(&mut self.tables, gaps, size, at, writes.len())
    }

    /// Abandons a space. Later ticks sweep its rows.
    pub(crate) fn drop_space(&mut self, size: Size) {
        if size.state_id > 0 {
            self.sweeps.add_space(&mut self.tables, size.state_id);
        }
    }

    /// Clears a subscription's state and timers.
    pub(crate) fn reset_state(&mut self, id: SubscriptionId) -> Result<(), Fault> {
        let Some(mut cursor) = self.cursors.get(id).cloned() else {
            return Ok(());
        };
        self.drop_space(std::mem::take(&mut cursor.state));
        self.drop_timers(id);
        self.set_cursor(id, cursor)
    }

    /// Changes a subscription's state on request, which invalidates earlier plans.
    pub(crate) fn set_state(&mut self, set: &SetState) -> Result<Outcome, Fault> {
        let cursor = self.cursors.get(set.subscription);
        let Some(mut cursor) = cursor.filter(|cursor| cursor.migration.is_none()).cloned() else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };

        // Check the limits against the sizes that the writes would be added to.
        let old_state = cursor.state;
        let mut timers = self.timers_size(set.subscription);
        if set.clears {
            cursor.state = Size::default();
            timers = Size::default();
        }
        let refusal = refusal_if_too_large(cursor.state, &set.writes);
        if let Some(refusal) = refusal.or_else(|| refusal_if_too_large(timers, &set.timers)) {
            return Ok(Outcome::Refused(refusal));
        }

        if set.clears {
            self.drop_space(old_state);
            self.drop_timers(set.subscription);
        }
        self.write_timers(set.subscription, &set.timers)?;
        self.write_state(&mut cursor.state, &set.writes, values::EXPIRE_NOTHING)?;
        self.set_cursor(set.subscription, cursor)?;
        Ok(self.cursor_outcome(set.subscription))
    }
}

/// Refuses writes that would exceed a state's limits if all of their keys were new. Deletions are
/// always allowed.
pub(crate) fn refusal_if_too_large(state: Size, writes: &[Write]) -> Option<Refusal> {
    let values = writes
        .iter()
        .filter_map(|write| Some((&write.key, write.value.as_ref()?)));
    let sizes: Vec<_> = values
        .map(|(key, value)| (key.len() + value.bytes.len()) as u64)
        .collect();

    let exceeds = |added: u64, used: u64, max: u64| added > 0 && used + added > max;
    let (unit, max) = if exceeds(sizes.len() as u64, state.keys, limit::STATE_KEYS_MAX) {
        ("keys", limit::STATE_KEYS_MAX)
    } else if exceeds(sizes.iter().sum(), state.bytes, limit::STATE_BYTES_MAX) {
        ("bytes", limit::STATE_BYTES_MAX)
    } else {
        return None;
    };
    let what = format!("{unit} in the state of a subscription");
    Some(Refusal::LimitReached(what, max))
}

#[cfg(test)]
mod tests {
    use millrace_model::messaging::state::Value;

    use super::*;

    #[test]
    fn a_full_state_refuses_values_but_allows_deletions() {
        let write = |value: Option<&'static str>| Write {
            key: "ab".to_owned(),
            value: value.map(|text| Value {
                bytes: text.into(),
                expires_at: None,
            }),
        };
        let refusal = |keys, bytes, writes: &[Write]| {
            let size = Size {
                state_id: 1,
                keys,
                bytes,
            };
            match refusal_if_too_large(size, writes) {
                Some(Refusal::LimitReached(what, _)) => what,
                other => format!("{other:?}"),
            }
        };
        let (keys, bytes) = (limit::STATE_KEYS_MAX, limit::STATE_BYTES_MAX);
        let two = [write(Some("xyz")), write(Some(""))];
        let full = |what| format!("{what} in the state of a subscription");
        assert_eq!(refusal(keys - 2, bytes - 7, &two), "None");
        assert_eq!(refusal(keys - 1, 0, &two), full("keys"));
        assert_eq!(refusal(0, bytes - 6, &two), full("bytes"));
        assert_eq!(refusal(keys + 1, bytes + 1, &[write(None)]), "None");
    }
}

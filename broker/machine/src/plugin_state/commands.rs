//! Changes to the state of stateful plugins: by events, and by requests.

use millrace_model::log::command::SetState;
use millrace_model::messaging::state::{Size, Write};
use millrace_model::{Fault, Outcome, Refusal, SubscriptionId, Tables, Timestamp, limit};

use super::values;
use crate::Machine;

impl Machine<dyn Tables> {
    /// Stores what a plugin remembers of an event that was accepted at this time.
    pub(crate) fn remember(
        &mut self,
        size: &mut Size,
        writes: &[Write],
        at: Timestamp,
    ) -> Result<(), Fault> {
        if writes.is_empty() {
            return Ok(());
        }
        if size.space == 0 {
            self.state.space += 1;
            size.space = self.state.space;
        }
        let gaps = &mut self.state_gaps;
        values::write(&mut self.tables, gaps, size, writes)?;
        values::expire(&mut self.tables, gaps, size, (at, writes.len()))
    }

    /// Forgets everything that a plugin remembers. Ticks remove the rows.
    pub(crate) fn forget_all(&mut self, size: Size) {
        if size.space > 0 {
            self.sweeps.space(&mut self.tables, size.space);
        }
    }

    /// The next plugin of a subscription begins with nothing.
    pub(crate) fn reset_state(&mut self, id: SubscriptionId) -> Result<(), Fault> {
        let Some(mut cursor) = self.cursors.get(id).cloned() else {
            return Ok(());
        };
        self.forget_all(std::mem::take(&mut cursor.state));
        self.drop_timers(id);
        self.set_cursor(id, cursor)
    }

    /// Changes the state of a subscription's plugin. Plans that were made before become stale.
    pub(crate) fn set_state(&mut self, set: &SetState) -> Result<Outcome, Fault> {
        let cursor = self.cursors.get(set.subscription);
        let Some(mut cursor) = cursor.filter(|it| it.migration.is_none()).cloned() else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };
        let before = cursor.state;
        let mut timers = self.timers_size(set.subscription);
        if set.clears {
            (cursor.state, timers) = Default::default();
        }
        let refusal = too_much(cursor.state, &set.writes);
        if let Some(refusal) = refusal.or_else(|| too_much(timers, &set.timers)) {
            return Ok(Outcome::Refused(refusal));
        }
        if set.clears {
            self.forget_all(before);
            self.drop_timers(set.subscription);
        }
        self.write_timers(set.subscription, &set.timers)?;
        self.remember(&mut cursor.state, &set.writes, Timestamp(0))?;
        self.set_cursor(set.subscription, cursor)?;
        let cursor = self.cursors.get(set.subscription);
        Ok(Outcome::Cursor(cursor.expect("it was just set").clone()))
    }
}

/// Refuses values for which a state has no room, as if all their keys were new. Keys can always be
/// removed.
pub(crate) fn too_much(state: Size, writes: &[Write]) -> Option<Refusal> {
    let values = writes
        .iter()
        .filter_map(|it| Some((&it.key, it.value.as_ref()?)));
    let sizes: Vec<_> = values
        .map(|(key, value)| (key.len() + value.bytes.len()) as u64)
        .collect();
    let keys = (sizes.len() as u64, state.keys, limit::STATE_KEYS_MAX);
    let bytes = (sizes.iter().sum(), state.bytes, limit::STATE_BYTES_MAX);
    [("keys", keys), ("bytes", bytes)]
        .into_iter()
        .find(|(_, (more, present, most))| *more > 0 && present + more > *most)
        .map(|(what, (_, _, most))| {
            Refusal::LimitReached(format!("{what} in the state of a subscription"), most)
        })
}

#[cfg(test)]
mod tests {
    use millrace_model::messaging::state::Value;

    use super::*;

    #[test]
    fn a_full_state_takes_no_values_and_always_forgets() {
        let write = |value: Option<&'static str>| Write {
            key: "ab".to_owned(),
            value: value.map(|text| Value {
                bytes: text.into(),
                expires_at: None,
            }),
        };
        let refusal = |keys, bytes, writes: &[Write]| {
            let size = Size {
                space: 1,
                keys,
                bytes,
            };
            match too_much(size, writes) {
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

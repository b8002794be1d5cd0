//! The state changes of an alarm since its last evaluation.

use millrace_model::observe::alarm::{
    AlarmChanges, AlarmConfig, Fired, Firing, NewsKind, ObjectValue,
};
use millrace_model::{Timestamp, limit};
use serde_json::Number;

use super::rule::AlarmResult;

/// An alarm's state at the end of a period, and its changes since the previous one.
pub(super) struct Changes<'c> {
    config: &'c AlarmConfig,
    at: Timestamp,
    /// For how many more objects the alarm may fire.
    capacity: usize,
    /// The objects for which the alarm fires now.
    pub(super) firing: Firing,
    notified: Vec<ObjectValue>,
    silenced: Vec<ObjectValue>,
    cleared: Vec<ObjectValue>,
    cleared_silently: Vec<ObjectValue>,
}

impl<'c> Changes<'c> {
    /// Starts with no changes. `before` lists the objects for which the alarm was firing.
    pub(super) fn new(config: &'c AlarmConfig, at: Timestamp, before: &Firing) -> Self {
        Self {
            config,
            at,
            capacity: limit::ALARM_OBJECTS_MAX.saturating_sub(before.len()),
            firing: Firing::new(),
            notified: Vec::new(),
            silenced: Vec::new(),
            cleared: Vec::new(),
            cleared_silently: Vec::new(),
        }
    }

    /// Records the verdict on an object. `fired` is set if the alarm already fired for it.
    pub(super) fn note(
        &mut self,
        name: &str,
        fired: Option<&Fired>,
        verdict: AlarmResult,
        is_silenced: impl FnOnce() -> bool,
    ) {
        match (verdict, fired) {
            (AlarmResult::Fires(value), Some(fired)) => {
                // A notification is due if none was sent yet, or if it is time to repeat it.
                let repeat_ms = self.config.repeat_seconds.map(|seconds| seconds * 1_000);
                let is_due = match fired.notified_at {
                    Some(notified_at) => {
                        repeat_ms.is_some_and(|ms| notified_at.plus_ms(ms) <= self.at)
                    }
                    None => true,
                };

                if is_due && !is_silenced() {
                    self.fire(name, fired.since, value, true);
                } else {
                    self.firing.insert(name.to_owned(), fired.clone());
                }
            }
            (AlarmResult::Fires(value), None) if self.capacity > 0 => {
                self.capacity -= 1;
                self.fire(name, self.at, value, !is_silenced());
            }
            (AlarmResult::Rests(value) | AlarmResult::Pending(value), Some(fired)) => {
                self.clear(name, fired, number(value));
            }
            // Without a value, the state stays as it is.
            (AlarmResult::Unknown, Some(fired)) => {
                self.firing.insert(name.to_owned(), fired.clone());
            }
            _ => {}
        }
    }

    fn fire(&mut self, name: &str, since: Timestamp, value: f64, is_notified: bool) {
        let fired = Fired {
            since,
            value: number(value),
            notified_at: is_notified.then_some(self.at),
        };
        let list = if is_notified {
            &mut self.notified
        } else {
            &mut self.silenced
        };
        list.push(ObjectValue::new(name, &fired));
        self.firing.insert(name.to_owned(), fired);
    }

    /// Clears the alarm for an object. A notification is sent only if one was sent for the firing.
    pub(super) fn clear(&mut self, name: &str, fired: &Fired, value: Number) {
        let mut seen = ObjectValue::new(name, fired);
        seen.value = value;
        match fired.notified_at {
            Some(_) => self.cleared.push(seen),
            None => self.cleared_silently.push(seen),
        }
    }

    /// Returns the objects that are now firing, and the changes to record.
    pub(super) fn news(self) -> (Firing, Vec<AlarmChanges>) {
        let lists = [
            (NewsKind::Firing, false, self.notified),
            (NewsKind::Firing, true, self.silenced),
            (NewsKind::Cleared, false, self.cleared),
            (NewsKind::Cleared, true, self.cleared_silently),
        ];
        let lists = lists.into_iter().filter(|(_, _, seen)| !seen.is_empty());
        let news = lists.map(|(kind, silenced, seen)| AlarmChanges::new(kind, silenced, seen));
        (self.firing, news.collect())
    }
}

/// A value as a JSON number: an integer if it has no fraction.
pub(super) fn number(value: f64) -> Number {
    /// 2^53: an `f64` represents every integer below it exactly.
    const EXACT: f64 = 9_007_199_254_740_992.0;
    if value.fract() == 0.0 && (0.0..EXACT).contains(&value) {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "checked"
        )]
        return Number::from(value as u64);
    }
    Number::from_f64(value).unwrap_or_else(|| 0.into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    /// Evaluates one object once a minute, with `(value, is_silenced)` for each step, and returns
    /// the changes.
    fn notified(steps: &[(f64, bool)]) -> Vec<String> {
        let config = json!({"metric": "queue.ready", "threshold": 0, "repeat_seconds": 120});
        let config: AlarmConfig = serde_json::from_value(config).unwrap();
        let (mut firing, mut said) = (Firing::new(), Vec::new());
        for (minute, (value, is_silenced)) in (1_u64..).zip(steps) {
            let mut changes = Changes::new(&config, Timestamp(minute * 60_000), &firing);
            let verdict = if *value > 0.0 {
                AlarmResult::Fires(*value)
            } else {
                AlarmResult::Rests(0.0)
            };
            changes.note("q", firing.get("q"), verdict, || *is_silenced);
            let news;
            (firing, news) = changes.news();
            said.extend(news.iter().map(|it| {
                let heard = if it.silenced { " unheard" } else { "" };
                format!("{minute} {}{heard}", it.kind.word())
            }));
        }
        said
    }

    #[test]
    fn an_alarm_notifies_when_it_fires_repeats_and_resolves() {
        let steps = [1.0, 1.0, 1.0, 1.0, 1.0, 0.0, 0.0].map(|value| (value, false));
        assert_eq!(
            notified(&steps),
            ["1 firing", "3 firing", "5 firing", "6 cleared"]
        );
    }

    #[test]
    fn a_silence_delays_what_still_holds_and_never_hides_an_end() {
        let delayed = [(1.0, true), (1.0, true), (1.0, false), (0.0, false)];
        assert_eq!(
            notified(&delayed),
            ["1 firing unheard", "3 firing", "4 cleared"]
        );
        let hidden = [(1.0, true), (0.0, true)];
        assert_eq!(notified(&hidden), ["1 firing unheard", "2 cleared unheard"]);
        let ended = [(1.0, false), (1.0, true), (1.0, true), (0.0, true)];
        assert_eq!(notified(&ended), ["1 firing", "4 cleared"]);
    }
}

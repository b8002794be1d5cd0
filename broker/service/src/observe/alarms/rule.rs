//! Decides whether an alarm fires: a pure function of its rule and a time series.

use millrace_model::observe::alarm::{AlarmConfig, Statistic};
use serde_json::Number;

/// The values of a series at times that are equally far apart, in seconds since 1970.
#[derive(Clone, Debug)]
pub(super) struct Line {
    /// The time of the first value.
    pub(super) from: u64,
    /// Seconds between two values.
    pub(super) step: u64,
    /// The values; `None` where nothing is known.
    pub(super) values: Vec<Option<f64>>,
}

/// A time in which an alarm fires for an object, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Episode {
    /// The end of the period with which it begins.
    pub from: u64,
    /// The end of the period with which it is over; `None` while it goes on.
    pub until: Option<u64>,
    /// The value that is furthest past the threshold.
    pub peak: f64,
}

/// What an alarm says of an object at the end of a period.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum AlarmResult {
    /// The comparison holds for long enough, with this value.
    Fires(f64),
    /// It holds, and not for long enough yet.
    Pending(f64),
    /// It does not hold.
    Rests(f64),
    /// Nothing is known of the period: all stays as it is.
    Unknown,
}

/// The periods of a rule, as fine as the past is: the older, the coarser.
#[derive(Clone, Copy, Debug)]
struct Periods {
    seconds: u64,
    consecutive: u64,
}

impl Periods {
    fn of(rule: &AlarmConfig, line: &Line) -> Self {
        let seconds = rule.period_seconds.next_multiple_of(line.step.max(1));
        let whole = rule.period_seconds * rule.consecutive;
        Self {
            seconds,
            consecutive: whole.div_ceil(seconds),
        }
    }
}

/// The verdict on an object for the period that ends at `end`. It depends on whether the alarm
/// fires for the object already.
pub(super) fn verdict(rule: &AlarmConfig, line: &Line, end: u64, is_firing: bool) -> AlarmResult {
    let periods = Periods::of(rule, line);
    let holds = |value, threshold: &Number| {
        let threshold = threshold.as_f64().unwrap_or(f64::NAN);
        rule.comparison.holds(value, threshold)
    };
    let Some(value) = value(rule, line, end, periods.seconds) else {
        return AlarmResult::Unknown;
    };

    if is_firing {
        let clear = rule.clear_threshold.as_ref().unwrap_or(&rule.threshold);
        return if holds(value, clear) {
            AlarmResult::Fires(value)
        } else {
            AlarmResult::Rests(value)
        };
    }
    if !holds(value, &rule.threshold) {
        return AlarmResult::Rests(value);
    }

    // The alarm fires once the comparison has held for enough consecutive periods.
    let held_before = (1..periods.consecutive).all(|ago| {
        let end = end.saturating_sub(ago * periods.seconds);
        let earlier = self::value(rule, line, end, periods.seconds);
        earlier.is_some_and(|earlier| holds(earlier, &rule.threshold))
    });
    if held_before {
        AlarmResult::Fires(value)
    } else {
        AlarmResult::Pending(value)
    }
}

/// When the alarm would have fired for an object with this past, up to `now`.
pub(super) fn episodes(rule: &AlarmConfig, line: &Line, now: u64) -> Vec<Episode> {
    let Periods {
        seconds,
        consecutive,
    } = Periods::of(rule, line);

    let mut episodes: Vec<Episode> = Vec::new();
    let begin = line.from.next_multiple_of(seconds) + seconds * consecutive;
    for end in (begin..=now).step_by(usize::try_from(seconds).unwrap_or(usize::MAX)) {
        let ongoing = episodes
            .last_mut()
            .filter(|episode| episode.until.is_none());
        match (verdict(rule, line, end, ongoing.is_some()), ongoing) {
            (AlarmResult::Fires(value), Some(episode))
                if rule.comparison.holds(value, episode.peak) =>
            {
                episode.peak = value;
            }
            (AlarmResult::Fires(peak), None) => episodes.push(Episode {
                from: end,
                until: None,
                peak,
            }),
            (AlarmResult::Rests(_), Some(episode)) => episode.until = Some(end),
            _ => {}
        }
    }
    episodes
}

/// The value of the period that ends at `end`, and is so many seconds long.
fn value(rule: &AlarmConfig, line: &Line, end: u64, length: u64) -> Option<f64> {
    let begin = end.saturating_sub(length);
    let last = line.at(end)?;
    let grown = || Some((last - line.at(begin)?).max(0.0));
    let within = || {
        let times = (begin + line.step..=end).step_by(usize::try_from(line.step).unwrap_or(1));
        times.filter_map(|time| line.at(time))
    };
    Some(match rule.statistic() {
        Statistic::Last => last,
        Statistic::Min => within().fold(last, f64::min),
        Statistic::Max => within().fold(last, f64::max),
        Statistic::Avg => within().sum::<f64>() / number(within().count() as u64),
        // Coarse history has longer periods: scale the sum down to the rule's period.
        Statistic::Sum => grown()? * number(rule.period_seconds) / number(length),
        Statistic::Rate => grown()? / number(length),
    })
}

impl Line {
    /// The value at a time, or the last one before it.
    pub(super) fn at(&self, time: u64) -> Option<f64> {
        let place = time.checked_sub(self.from)? / self.step;
        *self.values.get(usize::try_from(place).ok()?)?
    }
}

#[expect(clippy::cast_precision_loss, reason = "two weeks of seconds at most")]
fn number(number: u64) -> f64 {
    number as f64
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn rule(more: &Value) -> AlarmConfig {
        let mut config = json!({"metric": "queue.ready", "threshold": 10});
        let more = more.as_object().unwrap().clone();
        config.as_object_mut().unwrap().extend(more);
        serde_json::from_value(config).unwrap()
    }

    /// From 1,200 on; nothing is known where a value is negative.
    fn line(step: u64, values: &[i32]) -> Line {
        let values = values.iter().map(|it| (*it >= 0).then(|| f64::from(*it)));
        Line {
            from: 1_200,
            step,
            values: values.collect(),
        }
    }

    fn times(rule: &AlarmConfig, line: &Line) -> Vec<(u64, Option<u64>, f64)> {
        let last = line.from + line.step * (line.values.len() as u64 - 1);
        let found = episodes(rule, line, last).into_iter();
        found.map(|it| (it.from, it.until, it.peak)).collect()
    }

    #[test]
    fn an_alarm_fires_after_enough_periods_and_ends_at_its_own_threshold() {
        let line = line(10, &[5, 11, 5, 12, 13, 30, 9, 8, 4, 3, 20, 21]);
        assert_eq!(
            times(&rule(&json!({"period_seconds": 10})), &line),
            [
                (1_210, Some(1_220), 11.0),
                (1_230, Some(1_260), 30.0),
                (1_300, None, 21.0)
            ]
        );
        let slow = json!({"period_seconds": 10, "consecutive": 2, "clear_threshold": 4});
        assert_eq!(
            times(&rule(&slow), &line),
            [(1_240, Some(1_280), 30.0), (1_310, None, 21.0)]
        );
    }

    #[test]
    fn where_nothing_is_known_all_stays_as_it_is() {
        let line = line(10, &[20, 20, 20, -1, -1, -1, -1, 20, 5]);
        let each = rule(&json!({"period_seconds": 10}));
        assert_eq!(times(&each, &line), [(1_210, Some(1_280), 20.0)]);
    }

    #[test]
    fn statistics_are_those_of_the_period() {
        let line = line(10, &[0, 10, 20, 60, 20, 30, 40]);
        for (metric, statistic, expected) in [
            ("queue.ready", "last", 40.0),
            ("queue.ready", "min", 10.0),
            ("queue.ready", "max", 60.0),
            ("queue.ready", "avg", 30.0),
            ("queue.in", "sum", 40.0),
            ("queue.in", "rate", 40.0 / 60.0),
        ] {
            let rule = rule(&json!({"metric": metric, "statistic": statistic}));
            assert_eq!(
                value(&rule, &line, 1_260, 60),
                Some(expected),
                "{statistic}"
            );
        }
    }

    #[test]
    fn older_history_is_coarser_and_gives_the_same_overall_result() {
        // 20 a minute, then 4, as samples two minutes apart have it.
        let line = line(120, &[0, 40, 80, 120, 128, 136]);
        let each = rule(&json!({"metric": "queue.in"}));
        assert_eq!(times(&each, &line), [(1_320, Some(1_680), 20.0)]);
        let long = rule(&json!({"metric": "queue.in", "consecutive": 3}));
        assert_eq!(times(&long, &line), [(1_440, Some(1_680), 20.0)]);
    }
}

//! Computes when a schedule is due.

use std::sync::LazyLock;

use croner::Cron;
use croner::parser::CronParser;
use jiff::tz::TimeZone;
use jiff::{Timestamp as Time, ZonedDateTime};
use millrace_lane::Lane;
use millrace_model::config::schedule::{Missed, ScheduleConfig};
use millrace_model::{Account, Problem, Timestamp, limit};

/// An event that is late by less than this does not count as missed. The time covers detecting the
/// loss of a leader and electing a new one.
const LATE_MS: u64 = 60_000;

/// How far back missed events are made up for, in milliseconds: a day.
pub(crate) const MISSED_MS: u64 = 86_400_000;

/// How long the last event of a finite schedule is made up for, in milliseconds: a year. No later
/// event replaces it, so its key must be stored as long.
pub(crate) const LAST_MISSED_MS: u64 = 366 * MISSED_MS;

/// The longest `cron` without a year that is parsed on a serving thread.
const INLINE_BYTES_MAX: usize = 64;

static LANE: LazyLock<Lane> = LazyLock::new(Lane::default);

/// Returns the year field of a cron expression, if it has one.
fn year(cron: &str) -> Option<&str> {
    cron.split_whitespace().nth(6)
}

/// Returns the problem if the `cron` of a new schedule is too long.
pub(crate) fn length_problem(cron: &str) -> Option<Problem> {
    let max = limit::CRON_BYTES_MAX;
    let year_max = limit::CRON_YEAR_BYTES_MAX;
    let detail = if cron.len() > max {
        format!("must have at most {max} bytes, got {}", cron.len())
    } else {
        let bytes = year(cron).map(str::len).filter(|bytes| *bytes > year_max)?;
        format!("the year must have at most {year_max} bytes, got {bytes}")
    };
    Some(Problem::new("/cron", "invalid_schedule", detail))
}

/// Returns whether `cron` has a step without a range, as in `0/5`. Release 0.1.0 cannot parse that.
pub(crate) fn has_open_step(cron: &str) -> bool {
    let items = cron.split_whitespace().flat_map(|field| field.split(','));
    let mut steps = items.filter_map(|item| item.split_once('/'));
    steps.any(|(start, _)| !start.contains(['*', '?', '-']))
}

pub(crate) enum Times {
    Cron(Box<Cron>, TimeZone),
    /// Each multiple of this many milliseconds since the Unix epoch.
    Every(u64),
}

impl Times {
    /// As [`Times::of`]. An expression that may take long is parsed in the lane of `account`.
    pub(crate) async fn read(account: Account, config: &ScheduleConfig) -> Result<Self, Problem> {
        let cron = config.cron.as_deref().unwrap_or_default();
        if cron.len() <= INLINE_BYTES_MAX && year(cron).is_none() {
            return Self::of(config);
        }
        let config = config.clone();
        let times = LANE.run(account, move || Self::of(&config)).await;
        times.unwrap_or_else(|_| {
            Err(Problem::new(
                "/cron",
                "invalid_schedule",
                "cannot be parsed",
            ))
        })
    }

    /// Parses the times of a configuration.
    ///
    /// # Errors
    /// The `cron` expression or the time zone is invalid.
    fn of(config: &ScheduleConfig) -> Result<Self, Problem> {
        if let Some(seconds) = config.every_seconds {
            return Ok(Self::Every(seconds.max(1) * 1_000));
        }
        let zone = TimeZone::get(&config.time_zone).map_err(|_| {
            let detail = "unknown time zone: use an IANA name, such as Europe/Berlin";
            Problem::new("/time_zone", "invalid_schedule", detail)
        })?;
        let text = config.cron.as_deref().unwrap_or_default();
        let parser = CronParser::builder().sloppy_ranges(true).build();
        let cron = parser.parse(text).map_err(|error| {
            let detail = format!(
                "must be minute, hour, day of the month, month and day of the week, as in \
                 \"0 9 * * MON-FRI\": {error}"
            );
            Problem::new("/cron", "invalid_schedule", detail)
        })?;
        Ok(Self::Cron(Box::new(cron), zone))
    }

    /// Returns the first time after `at`, if there is one.
    pub(crate) fn after(&self, at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Every(ms) => Some(Timestamp((at.0 / ms + 1) * ms)),
            Self::Cron(cron, zone) => {
                let next = cron.find_next_occurrence(&zoned(at, zone)?, false);
                next.ok().map(stamp)
            }
        }
    }

    /// Returns the last time up to `at`, if there is one.
    fn upto(&self, at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Every(ms) => Some(Timestamp(at.0 / ms * ms)),
            Self::Cron(cron, zone) => {
                let last = cron.find_previous_occurrence(&zoned(at, zone)?, true);
                last.ok().map(stamp)
            }
        }
    }

    /// Returns the next time after `done`, and up to `now`, whose event must be published.
    pub(crate) fn next_due(
        &self,
        missed: Missed,
        done: Timestamp,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let back = match missed {
            Missed::All => MISSED_MS,
            Missed::Skip | Missed::One => LATE_MS,
        };
        let from = done.max(Timestamp(now.0.saturating_sub(back)));
        let next = self.after(from).filter(|at| *at <= now);
        if next.is_some() || missed == Missed::Skip {
            return next;
        }
        let last = self.upto(now).filter(|at| *at > done)?;
        (now.since(last) <= LAST_MISSED_MS || self.after(last).is_some()).then_some(last)
    }
}

/// Converts `at` to a time zone, rounded down to the second.
fn zoned(at: Timestamp, zone: &TimeZone) -> Option<ZonedDateTime> {
    let seconds = i64::try_from(at.0 / 1_000).ok()?;
    let time = Time::from_second(seconds).ok()?;
    Some(time.to_zoned_datetime(zone.clone()))
}

#[expect(clippy::needless_pass_by_value, reason = "the search hands it over")]
fn stamp(time: ZonedDateTime) -> Timestamp {
    Timestamp(u64::try_from(time.timestamp().as_millisecond()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn times(mut config: Value) -> Result<Times, String> {
        let object = config.as_object_mut().unwrap();
        object.insert("to".to_owned(), json!({"queue": "q"}));
        object.insert("event".to_owned(), json!({"type": "tick"}));
        let config = serde_json::from_value(config).unwrap();
        Times::of(&config).map_err(|problem| problem.pointer)
    }

    fn at(text: &str) -> Timestamp {
        Timestamp::read(text).unwrap()
    }

    fn next(config: Value, after: &str, count: usize) -> Vec<String> {
        let times = times(config).unwrap();
        let first = times.after(at(after));
        let next = std::iter::successors(first, |last| times.after(*last));
        next.take(count).map(|time| time.to_string()).collect()
    }

    #[test]
    fn working_days_at_nine_are_those_of_the_time_zone() {
        let config = json!({"cron": "0 9 * * MON-FRI", "time_zone": "Europe/Berlin"});
        let expected = ["2026-03-27T08:00:00.000Z", "2026-03-30T07:00:00.000Z"];
        assert_eq!(next(config, "2026-03-26T08:00:00.500Z", 2), expected);
    }

    #[test]
    fn a_time_that_the_clock_leaves_out_comes_late_and_one_that_it_repeats_comes_once() {
        let config = || json!({"cron": "30 2 * * *", "time_zone": "Europe/Berlin"});
        let spring = next(config(), "2026-03-28T12:00:00Z", 2);
        assert!(spring[0].starts_with("2026-03-29T01:"), "{spring:?}");
        assert_eq!(spring[1], "2026-03-30T00:30:00.000Z");
        let autumn = next(config(), "2026-10-24T12:00:00Z", 2);
        let expected = ["2026-10-25T00:30:00.000Z", "2026-10-26T01:30:00.000Z"];
        assert_eq!(autumn, expected);
    }

    #[test]
    fn intervals_are_aligned_to_the_epoch() {
        let expected = ["2026-01-01T10:00:00.000Z", "2026-01-01T10:15:00.000Z"];
        let config = json!({"every_seconds": 900});
        assert_eq!(next(config, "2026-01-01T09:45:00Z", 2), expected);
    }

    #[test]
    fn steps_and_day_fields_are_read_as_documented() {
        // After a Thursday.
        let first = |cron: &str| next(json!({ "cron": cron }), "2026-01-01T10:01:00Z", 1).remove(0);
        for (cron, expected, is_open) in [
            ("0/5 * * * *", "2026-01-01T10:05", true),
            ("1,7/20 * * * *", "2026-01-01T10:07", true),
            ("0-30/10 * * * *", "2026-01-01T10:10", false),
            ("0 0 */2 * MON", "2026-01-03T00:00", false),
            ("0 0 */2 * +MON", "2026-01-05T00:00", false),
            ("0 0 9 ? * 1", "2026-01-05T09:00", false),
            ("0 0 * * 0", "2026-01-04T00:00", false),
            ("0 0 * * 7", "2026-01-04T00:00", false),
        ] {
            assert_eq!(first(cron), format!("{expected}:00.000Z"), "{cron}");
            assert_eq!(has_open_step(cron), is_open, "{cron}");
        }
    }

    #[test]
    fn the_last_event_is_due_only_while_its_key_is_stored() {
        let times = times(json!({"cron": "0 0 0 1 1 * 2026"})).unwrap();
        let (done, last) = (at("2025-06-01T00:00:00Z"), at("2026-01-01T00:00:00Z"));
        for missed in [Missed::One, Missed::All] {
            let next_due = |late| times.next_due(missed, done, last.plus_ms(late));
            assert_eq!(next_due(LAST_MISSED_MS), Some(last));
            assert_eq!(next_due(LAST_MISSED_MS + 1), None);
        }
    }

    #[test]
    fn errors_point_to_the_invalid_field() {
        assert_eq!(times(json!({"cron": "at nine"})).err().unwrap(), "/cron");
        let config = json!({"cron": "* * * * *", "time_zone": "Mars/Base"});
        assert_eq!(times(config).err().unwrap(), "/time_zone");
        let never = times(json!({"cron": "0 0 31 2 *"})).unwrap();
        assert_eq!(never.after(Timestamp(0)), None);
    }

    #[test]
    fn missed_events_follow_the_schedules_setting() {
        let times = times(json!({"every_seconds": 3_600})).unwrap();
        let (done, now) = (at("2026-01-01T00:00:00Z"), at("2026-01-03T12:30:00Z"));
        let next_due = |missed| {
            let first = times.next_due(missed, done, now);
            let owed = std::iter::successors(first, |last| times.next_due(missed, *last, now));
            owed.map(|time| time.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(next_due(Missed::Skip), [""; 0]);
        assert_eq!(next_due(Missed::One), ["2026-01-03T12:00:00.000Z"]);
        let all = next_due(Missed::All);
        assert_eq!(
            (all.len(), all[0].as_str()),
            (24, "2026-01-02T13:00:00.000Z")
        );
        let in_time = times.next_due(Missed::Skip, done, at("2026-01-03T12:00:59Z"));
        assert_eq!(in_time, Some(at("2026-01-03T12:00:00Z")));
    }
}

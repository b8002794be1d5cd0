//! Computes when a schedule is due.

use std::sync::LazyLock;

use croner::Cron;
use croner::parser::CronParser;
use jiff::tz::TimeZone;
use jiff::{Timestamp as Time, ZonedDateTime};
use millrace_lane::Lane;
use millrace_model::config::schedule::{Missed, ScheduleConfig};
use millrace_model::{Account, Problem, Timestamp, limit};

/// Events that are late by less are published whatever the schedule says of missed ones: it takes
/// so long to notice that a leader is gone, and to elect another one.
const LATE_MS: u64 = 60_000;

/// How far back missed events are looked for, in milliseconds: a day.
pub(crate) const MISSED_MS: u64 = 86_400_000;

/// How long the last event of a schedule that ends is made up for, in milliseconds: a year. No
/// later event replaces it, so its key must be remembered as long.
pub(crate) const LAST_MISSED_MS: u64 = 366 * MISSED_MS;

/// A `cron` without a year and of at most so many bytes is parsed on a serving thread.
const INLINE_BYTES_MAX: usize = 64;

static LANE: LazyLock<Lane> = LazyLock::new(Lane::default);

/// The year field of a cron expression, if it has one.
fn year(cron: &str) -> Option<&str> {
    cron.split_whitespace().nth(6)
}

/// The limit that the `cron` of a new schedule exceeds, if any.
pub(crate) fn length_problem(cron: &str) -> Option<Problem> {
    let (most, year_most) = (limit::CRON_BYTES_MAX, limit::CRON_YEAR_BYTES_MAX);
    let detail = if cron.len() > most {
        format!("must have at most {most} bytes, got {}", cron.len())
    } else {
        let bytes = year(cron)
            .map(str::len)
            .filter(|bytes| *bytes > year_most)?;
        format!("the year must have at most {year_most} bytes, got {bytes}")
    };
    Some(Problem::new("/cron", "invalid_schedule", detail))
}

/// Whether `cron` has a step without a range, as in `0/5`. Release 0.1.0 cannot parse that.
pub(crate) fn has_open_step(cron: &str) -> bool {
    let items = cron.split_whitespace().flat_map(|field| field.split(','));
    let mut steps = items.filter_map(|item| item.split_once('/'));
    steps.any(|(start, _)| !start.contains(['*', '?', '-']))
}

/// The times of a schedule.
pub(crate) enum Times {
    Cron(Box<Cron>, TimeZone),
    /// Each multiple of so many milliseconds since the start of 1970.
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

    /// The times that a configuration names.
    ///
    /// # Errors
    /// What is wrong with the text of `cron`, or with the time zone.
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

    /// The first time after `at`, if there is one.
    pub(crate) fn after(&self, at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Every(ms) => Some(Timestamp((at.0 / ms + 1) * ms)),
            Self::Cron(cron, zone) => {
                let next = cron.find_next_occurrence(&zoned(at, zone)?, false);
                next.ok().map(stamp)
            }
        }
    }

    /// The last time up to `at`, if there is one.
    fn upto(&self, at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Every(ms) => Some(Timestamp(at.0 / ms * ms)),
            Self::Cron(cron, zone) => {
                let last = cron.find_previous_occurrence(&zoned(at, zone)?, true);
                last.ok().map(stamp)
            }
        }
    }

    /// The next time after `done` whose event is to be published, of those that have come by
    /// `now`.
    pub(crate) fn owed(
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

/// The second in which `at` is, in a time zone.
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
    fn so_many_seconds_are_counted_from_the_full_hour() {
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
    fn the_last_event_is_owed_no_longer_than_its_key_is_remembered() {
        let times = times(json!({"cron": "0 0 0 1 1 * 2026"})).unwrap();
        let (done, last) = (at("2025-06-01T00:00:00Z"), at("2026-01-01T00:00:00Z"));
        for missed in [Missed::One, Missed::All] {
            let owed = |late| times.owed(missed, done, last.plus_ms(late));
            assert_eq!(owed(LAST_MISSED_MS), Some(last));
            assert_eq!(owed(LAST_MISSED_MS + 1), None);
        }
    }

    #[test]
    fn what_cannot_be_read_is_named() {
        assert_eq!(times(json!({"cron": "at nine"})).err().unwrap(), "/cron");
        let config = json!({"cron": "* * * * *", "time_zone": "Mars/Base"});
        assert_eq!(times(config).err().unwrap(), "/time_zone");
        let never = times(json!({"cron": "0 0 31 2 *"})).unwrap();
        assert_eq!(never.after(Timestamp(0)), None);
    }

    #[test]
    fn missed_events_are_those_that_the_schedule_wants() {
        let times = times(json!({"every_seconds": 3_600})).unwrap();
        let (done, now) = (at("2026-01-01T00:00:00Z"), at("2026-01-03T12:30:00Z"));
        let owed = |missed| {
            let first = times.owed(missed, done, now);
            let owed = std::iter::successors(first, |last| times.owed(missed, *last, now));
            owed.map(|time| time.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(owed(Missed::Skip), [""; 0]);
        assert_eq!(owed(Missed::One), ["2026-01-03T12:00:00.000Z"]);
        let all = owed(Missed::All);
        assert_eq!(
            (all.len(), all[0].as_str()),
            (24, "2026-01-02T13:00:00.000Z")
        );
        let in_time = times.owed(Missed::Skip, done, at("2026-01-03T12:00:59Z"));
        assert_eq!(in_time, Some(at("2026-01-03T12:00:00Z")));
    }
}

//! The recent throughput of a queue or topic.

use millrace_model::Watch;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{QueueStats, Stats, TopicStats};
use millrace_model::watch::Range;

/// How far back the totals are read, in seconds.
const SPAN: u64 = 3_600;

/// What counts as lately, in seconds.
const RECENT_SECONDS: u64 = 300;

/// What counts as just now, in seconds.
const NOW: u64 = 60;

/// A feed that brings so many times more than before has jumped.
const JUMP: f64 = 3.0;

/// Below this rate, in messages a second, a feed never counts as having jumped.
const JUMP_MIN: f64 = 1.0;

/// Totals at a time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Point {
    pub(super) at: u64,
    pub(super) came: u64,
    pub(super) left: u64,
    pub(super) received: u64,
    pub(super) redelivered: u64,
    pub(super) dead_lettered: u64,
    pub(super) acked: u64,
    pub(super) expired: u64,
    /// Receive requests, also empty ones.
    pub(super) polls: u64,
    /// Whether no message was ready at that time.
    pub(super) is_drained: bool,
}

/// The totals of the last hour, in order.
#[derive(Debug, Default)]
pub(super) struct Throughput(Vec<Point>);

impl Throughput {
    pub(super) fn read(watch: &dyn Watch, key: StatsKey, now: u64) -> Self {
        let range = Range {
            from: now.saturating_sub(SPAN),
            until: now,
            step: 10,
        };
        let past = watch.past(key, range);
        let times = (past.from..).step_by(usize::try_from(past.step).unwrap_or(1));
        let points = past.points.into_iter().zip(times);
        let points = points.chain([(watch.now(key), now)]);
        Self(
            points
                .filter_map(|(values, at)| point(key, &values?, at))
                .collect(),
        )
    }

    /// What happened in the last `seconds`, and in how many seconds; nothing if that is not known.
    pub(super) fn since(&self, seconds: u64) -> Option<(Point, u64)> {
        let last = self.0.last()?;
        let first = self.0.iter().find(|point| point.at + seconds >= last.at)?;
        between(first, last)
    }

    /// What happened lately.
    pub(super) fn recent(&self) -> Option<(Point, u64)> {
        self.since(RECENT_SECONDS)
    }

    /// The dead letters since a time in seconds since 1970, as far as the totals reach back.
    pub(super) fn dead_lettered_since(&self, at: u64) -> u64 {
        let first = self
            .0
            .iter()
            .rfind(|sample| sample.at < at)
            .or(self.0.first());
        let both = first.zip(self.0.last());
        both.map_or(0, |(first, last)| {
            last.dead_lettered.saturating_sub(first.dead_lettered)
        })
    }

    /// How fast the queue grows, in messages a second; below 0 when it shrinks.
    pub(super) fn growth(&self) -> f64 {
        self.since(NOW).map_or(0.0, |(point, seconds)| {
            (number(point.came) - number(point.left)) / number(seconds)
        })
    }

    /// For how many seconds no message has been received, as far as is known.
    pub(super) fn idle_seconds(&self) -> u64 {
        let Some(last) = self.0.last() else { return 0 };
        let same = self.0.iter().rev();
        let same = same.take_while(|point| point.received == last.received);
        same.last().map_or(0, |first| last.at - first.at)
    }

    /// Seconds since the last earlier sample without ready messages; `None` if there is none.
    pub(super) fn ready_seconds(&self) -> Option<u64> {
        let (last, earlier) = self.0.split_last()?;
        let drained = earlier.iter().rfind(|sample| sample.is_drained)?;
        Some(last.at.saturating_sub(drained.at))
    }

    /// The totals since the queue was created.
    pub(super) fn totals(&self) -> Point {
        self.0.last().copied().unwrap_or_default()
    }

    /// Whether much more comes now than in the time before.
    pub(super) fn has_jumped(&self) -> bool {
        let Some((now, seconds)) = self.since(NOW) else {
            return false;
        };
        let (Some(first), Some(last)) = (self.0.first(), self.0.last()) else {
            return false;
        };
        let turn = self.0.iter().find(|point| point.at + NOW >= last.at);
        let Some((before, length)) = turn.and_then(|turn| between(first, turn)) else {
            return false;
        };
        let rate = number(now.came) / number(seconds);
        rate >= JUMP_MIN
            && length >= RECENT_SECONDS
            && rate >= JUMP * number(before.came) / number(length)
    }
}

fn between(first: &Point, last: &Point) -> Option<(Point, u64)> {
    let seconds = last
        .at
        .checked_sub(first.at)
        .filter(|seconds| *seconds > 0)?;
    let point = Point {
        at: last.at,
        came: last.came.saturating_sub(first.came),
        left: last.left.saturating_sub(first.left),
        received: last.received.saturating_sub(first.received),
        redelivered: last.redelivered.saturating_sub(first.redelivered),
        dead_lettered: last.dead_lettered.saturating_sub(first.dead_lettered),
        acked: last.acked.saturating_sub(first.acked),
        expired: last.expired.saturating_sub(first.expired),
        polls: last.polls.saturating_sub(first.polls),
        is_drained: last.is_drained,
    };
    Some((point, seconds))
}

fn point(key: StatsKey, values: &[u64], at: u64) -> Option<Point> {
    if let StatsKey::Topic(_) | StatsKey::Topics = key {
        let came = TopicStats::read(values)?.state.published;
        return Some(Point {
            at,
            came,
            ..Point::default()
        });
    }
    let QueueStats {
        state,
        totals,
        receivers,
        ..
    } = QueueStats::read(values)?;
    Some(Point {
        at,
        came: totals.entered(),
        left: totals.left(),
        received: totals.received,
        redelivered: totals.redelivered,
        dead_lettered: totals.dead_lettered,
        acked: totals.acked,
        expired: totals.expired,
        polls: receivers.receives,
        is_drained: state.ready == 0,
    })
}

/// A count as a number to divide.
#[expect(clippy::cast_precision_loss, reason = "speeds need no 16 digits")]
pub(super) fn number(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
impl Throughput {
    /// A queue whose totals grew by these each ten seconds.
    pub(super) fn steps(steps: impl IntoIterator<Item = Point>) -> Self {
        let mut sum = Point {
            at: 1_000,
            ..Point::default()
        };
        let mut points = vec![sum];
        for step in steps {
            sum = Point {
                at: sum.at + 10,
                came: sum.came + step.came,
                left: sum.left + step.left,
                received: sum.received + step.received,
                redelivered: sum.redelivered + step.redelivered,
                dead_lettered: sum.dead_lettered + step.dead_lettered,
                acked: sum.acked + step.acked,
                expired: sum.expired + step.expired,
                polls: sum.polls + step.polls,
                is_drained: step.is_drained,
            };
            points.push(sum);
        }
        Self(points)
    }
}

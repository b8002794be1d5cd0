//! The subject of a stats query: one object, or the sum of an account's queues or topics.

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Object, Stats};
use millrace_model::watch::{Range, TimeSeries};
use millrace_model::{Watch, with_stats};

/// The object whose stats are read.
pub(super) struct Subject {
    pub(super) key: StatsKey,
    /// The queues or topics to be summed, if the caller may not see all that `key` covers.
    pub(super) parts: Option<Vec<StatsKey>>,
}

impl Subject {
    pub(super) fn object(&self) -> Object {
        self.key.object()
    }

    pub(super) fn now(&self, watch: &dyn Watch) -> Option<Vec<u64>> {
        match &self.parts {
            None => watch.now(self.key),
            Some(parts) => Some(self.sum(parts.iter().filter_map(|part| watch.now(*part)))),
        }
    }

    /// Reads the history. With many parts this takes a moment.
    pub(super) fn past(&self, watch: &dyn Watch, range: Range) -> TimeSeries {
        let Some(parts) = &self.parts else {
            return watch.past(self.key, range);
        };

        // The broker's own sum gives the times at which this node has samples.
        let mut past = watch.glance(self.key, range);
        let pasts = parts.iter().map(|part| watch.glance(*part, range));
        let pasts: Vec<_> = pasts.collect();
        let times = (past.from..).step_by(usize::try_from(past.step).unwrap_or(1).max(1));
        for (point, at) in past.points.iter_mut().zip(times) {
            if point.is_some() {
                *point = Some(self.sum(pasts.iter().filter_map(|past| past.at(at))));
            }
        }
        past
    }

    fn sum(&self, parts: impl Iterator<Item: AsRef<[u64]>>) -> Vec<u64> {
        with_stats!(self.object(), S => {
            let parts = parts.filter_map(|part| S::read(part.as_ref()));
            let mut values = vec![0; S::COUNT];
            parts.fold(S::default(), S::combine).write(&mut values);
            values
        })
    }
}

//! The subject of a stats query: one object, or the sum of an account's queues or topics.

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Figures, Object};
use millrace_model::watch::{Range, TimeSeries};
use millrace_model::{Watch, with_figures};

/// What is asked about.
pub(super) struct Subject {
    pub(super) thing: StatsKey,
    /// The queues or topics of one account, to be summed: `thing` alone would cover all accounts.
    pub(super) parts: Option<Vec<StatsKey>>,
}

impl Subject {
    pub(super) fn object(&self) -> Object {
        self.thing.object()
    }

    pub(super) fn now(&self, watch: &dyn Watch) -> Option<Vec<u64>> {
        match &self.parts {
            None => watch.now(self.thing),
            Some(parts) => Some(self.sum(parts.iter().filter_map(|part| watch.now(*part)))),
        }
    }

    /// The past. Many parts take a moment.
    pub(super) fn past(&self, watch: &dyn Watch, range: Range) -> TimeSeries {
        let Some(parts) = &self.parts else {
            return watch.past(self.thing, range);
        };
        // The node knows something of an account whenever it knows anything.
        let mut past = watch.glance(self.thing, range);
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

    fn sum(&self, all: impl Iterator<Item: AsRef<[u64]>>) -> Vec<u64> {
        with_figures!(self.object(), F => {
            let all = all.filter_map(|one| F::read(one.as_ref()));
            let mut values = vec![0; F::COUNT];
            all.fold(F::default(), F::with).write(&mut values);
            values
        })
    }
}

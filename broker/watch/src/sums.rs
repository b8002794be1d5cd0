//! The figures of many things together.

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::board::is_blank;
use millrace_model::observe::metric::{Figures, QueueFigures, TopicFigures};

/// All queues together, and all topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    pub(crate) queues: QueueFigures,
    pub(crate) topics: TopicFigures,
}

impl Sums {
    /// Adds the figures of a thing.
    pub(crate) fn add(&mut self, thing: StatsKey, figures: &[u64]) {
        if is_blank(figures) {
            return;
        }
        match thing {
            StatsKey::Queue(_) => add(&mut self.queues, figures, |figures| figures),
            StatsKey::Topic(_) => add(&mut self.topics, figures, |figures| figures),
            _ => {}
        }
    }

    /// Adds the last figures of a thing that is gone: what has happened to it.
    pub(crate) fn add_ended(&mut self, thing: StatsKey, figures: &[u64]) {
        match thing {
            StatsKey::Queue(_) => add(&mut self.queues, figures, Figures::ended),
            StatsKey::Topic(_) => add(&mut self.topics, figures, Figures::ended),
            _ => {}
        }
    }

    /// Both together.
    pub(crate) fn with(self, other: Self) -> Self {
        Self {
            queues: self.queues.with(other.queues),
            topics: self.topics.with(other.topics),
        }
    }
}

fn add<F: Figures>(sum: &mut F, figures: &[u64], of: fn(F) -> F) {
    if let Some(figures) = F::read(figures) {
        *sum = sum.with(of(figures));
    }
}

/// Figures as a list.
pub(crate) fn list<F: Figures>(figures: &F) -> Vec<u64> {
    let mut values = vec![0; F::COUNT];
    figures.write(&mut values);
    values
}

//! Finds the topics whose size limit ends their retention early, and counts forwarded events.

use millrace_model::catalog::Topic;
use millrace_model::log::query::EventsWanted;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Stats as _, TopicStats};

use crate::{Observe, ServiceError};

/// A topic drops the events of a batch together, up to this many.
const DROPPED_EVENTS_MAX: u64 = 128;

impl Observe<'_> {
    /// The events that other topics have passed to this one. They are counted every few seconds.
    #[must_use]
    pub fn forwarded_to(self, topic: &Topic) -> u64 {
        self.topic_stats(topic).arrivals.forwarded
    }

    /// Returns the age of the oldest event in seconds, if `retention_bytes` has dropped events that
    /// `retention_seconds` would have kept.
    ///
    /// # Errors
    /// An availability error.
    pub async fn cut_retention(self, topic: &Topic) -> Result<Option<u64>, ServiceError> {
        let Some(requested) = topic.settings.config.retention_seconds else {
            return Ok(None);
        };
        if !self.is_at_size_limit(topic) {
            return Ok(None);
        }

        let messaging = self.messaging();
        let page = messaging.retained_page(topic, EventsWanted::From(0), 1);
        let page = page.await?;
        let now = self.context.clock().now();
        let oldest = page.events.first();
        let seconds = oldest.map(|event| now.since(event.accepted_at) / 1_000);
        Ok(seconds.filter(|seconds| *seconds < requested - requested / 10))
    }

    /// Whether a topic has dropped events, and has little room for more.
    pub(super) fn is_at_size_limit(self, topic: &Topic) -> bool {
        let state = self.topic_stats(topic).state;
        if state.retained == 0 || state.retained == state.published {
            return false;
        }

        let bytes_max = topic.settings.config.retention_bytes;
        let dropped_at_once = DROPPED_EVENTS_MAX * (state.retained_bytes / state.retained);
        let margin = bytes_max / 10 + dropped_at_once.min(bytes_max / 2);
        state.retained_bytes + margin >= bytes_max
    }

    fn topic_stats(self, topic: &Topic) -> TopicStats {
        let values = self.state.watch.now(StatsKey::Topic(topic.id));
        let stats = values.and_then(|values| TopicStats::read(&values));
        stats.unwrap_or_default()
    }
}

/// Says how much of its retention a topic has, as in "retains 31 h of the requested 30 d".
#[must_use]
pub fn describe_cut_retention(seconds: u64, requested: u64) -> String {
    let [retained, requested] = [seconds, requested].map(|seconds| match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} d", seconds / 86_400),
    });
    format!("retains {retained} of the requested {requested}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_retention_is_described_in_the_usual_units() {
        let described = describe_cut_retention(31 * 3_600 + 5, 30 * 86_400);
        assert_eq!(described, "retains 31 h of the requested 30 d");
        let described = describe_cut_retention(45, 3_600);
        assert_eq!(described, "retains 45 s of the requested 60 min");
    }
}

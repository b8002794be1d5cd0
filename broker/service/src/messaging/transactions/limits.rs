//! A commit is bound by the same limits as a send or a publish.

use std::collections::BTreeMap;

use millrace_model::Catalog;
use millrace_model::config::subscription::Destination;

use crate::base::lookup;
use crate::limits::rates::Limited;
use crate::{Messaging, ServiceError};

impl Messaging<'_> {
    /// Counts the events of a transaction, given by their destinations, against the limits.
    ///
    /// # Errors
    /// `account_full`, `rate_limited`: the transaction stays open.
    pub(super) fn admit_commit<'a>(
        self,
        catalog: &Catalog,
        destinations: impl Iterator<Item = &'a Destination>,
    ) -> Result<(), ServiceError> {
        self.check_storage()?;
        let mut counts = BTreeMap::<_, usize>::new();
        for destination in destinations {
            let limit = match destination {
                Destination::Queue(name) => {
                    let queue = lookup::queue(catalog, name.as_str())?;
                    let rate = queue.settings.config.max_sent_per_second;
                    (Limited::Sent(queue.id), rate)
                }
                Destination::Topic(name) => {
                    let topic = &lookup::topic(catalog, name.as_str())?.topic;
                    let rate = topic.settings.config.max_published_per_second;
                    (Limited::Published(topic.id), rate)
                }
            };
            *counts.entry(limit).or_default() += 1;
        }
        // All events of a destination at once: one request may go past a limit.
        let mut counts = counts.into_iter();
        counts
            .try_for_each(|((limited, rate), events)| self.state.rates.take(limited, rate, events))
    }
}

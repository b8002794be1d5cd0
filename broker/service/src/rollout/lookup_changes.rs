//! Finds the updates of lookups that a redo would apply to earlier events.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use millrace_model::Timestamp;
use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::lookup_change::LookupChange;

use crate::{Rollout, ServiceError};

impl Rollout<'_> {
    /// Compares the pins of `redone` with those that `subscription` had for these events of
    /// `topic`, which is the topic that accepted them.
    pub(super) async fn lookup_changes(
        self,
        topic: &Topic,
        sequences: RangeInclusive<u64>,
        subscription: &Subscription,
        redone: &[PluginBinding],
    ) -> Result<BTreeSet<LookupChange>, ServiceError> {
        if sequences.is_empty() || redone.iter().all(|stage| stage.lookups.is_empty()) {
            return Ok(BTreeSet::new());
        }
        let Some(start) = self.accepted_at(topic, *sequences.start()).await? else {
            return Ok(BTreeSet::new());
        };

        // A cursor may have handled the events at any time since they were accepted.
        let mut end = None;
        if !subscription.is_asynchronous() {
            end = self.accepted_at(topic, *sequences.end()).await?;
        }
        let period = start..=end.unwrap_or_else(|| self.context.clock().now());
        Ok(LookupChange::during(
            &subscription.deployments,
            &period,
            redone,
        ))
    }

    /// When the first retained event from `sequence` on was accepted.
    pub(super) async fn accepted_at(
        self,
        topic: &Topic,
        sequence: u64,
    ) -> Result<Option<Timestamp>, ServiceError> {
        let wanted = EventsWanted::From(sequence);
        let page = self.messaging().retained_page(topic, wanted, 1).await?;
        Ok(page.events.first().map(|event| event.accepted_at))
    }
}

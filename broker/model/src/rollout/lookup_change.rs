//! [`LookupChange`]: a table or key that a redo would use in place of the one that events had.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde::Serialize;
use utoipa::ToSchema;

use super::deployment::Deployment;
use crate::config::canary::Canary;
use crate::config::pipeline::PluginBinding;
use crate::time::Timestamp;

/// A lookup of which a redo uses another version than some of its events had.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub struct LookupChange {
    /// The lookup.
    pub lookup: String,
    /// The version that the events had.
    pub from: String,
    /// The version that the redo uses.
    pub to: String,
}

impl LookupChange {
    /// Finds the pins of the `earlier` stages that the `redone` stages replace.
    #[must_use]
    pub fn between<'s>(
        earlier: impl IntoIterator<Item = &'s PluginBinding>,
        redone: &[PluginBinding],
    ) -> BTreeSet<Self> {
        let redone_pins = Vec::from_iter(redone.iter().flat_map(|stage| &stage.lookups));
        let replaced_pins = earlier
            .into_iter()
            .flat_map(|stage| &stage.lookups)
            .filter(|pin| !redone_pins.contains(pin));

        let mut changes = BTreeSet::new();
        for (lookup, from) in replaced_pins {
            if let Some((_, to)) = redone_pins.iter().find(|(name, _)| *name == lookup) {
                changes.insert(Self {
                    lookup: lookup.to_string(),
                    from: from.clone(),
                    to: (*to).clone(),
                });
            }
        }
        changes
    }

    /// As [`Self::between`], for all stages of `history` that handled events during `period`.
    #[must_use]
    pub fn during(
        history: &[Deployment],
        period: &RangeInclusive<Timestamp>,
        redone: &[PluginBinding],
    ) -> BTreeSet<Self> {
        let mut earlier = Vec::new();
        for (index, deployment) in history.iter().enumerate() {
            let next = history.get(index + 1);
            let had_ended = next.is_some_and(|next| next.at < *period.start());
            if had_ended || deployment.at > *period.end() {
                continue;
            }

            let canary = deployment
                .canary
                .iter()
                .filter(|canary| !canary.is_shadow());
            earlier.extend(deployment.pipeline.iter());
            earlier.extend(canary.flat_map(Canary::stages));
        }
        Self::between(earlier, redone)
    }
}

//! Estimates whether one routing change takes events over from another.

use std::collections::BTreeSet;

use crate::config::project::impact::{Counts, Impact};
use crate::config::project::item::Item;
use crate::config::project::plan::routing::{RoutingChange, Side};
use crate::input::stages;

/// The evidence that events move, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    None,
    /// Nothing rules it out.
    Possible,
    /// Either the gain or the loss is confirmed, but not both.
    Partial,
    /// The filters or backtests show the gain, the loss, or for two changes both.
    Shown,
    /// One filter adds what the other one removes.
    Named,
}

/// The events that a change starts to deliver, or those that it stops delivering.
struct Shift {
    evidence: Evidence,
    /// The alternatives of the filter that select them.
    alternatives: BTreeSet<String>,
}

impl Shift {
    /// Describes what `side` delivers and `other` does not. `is_backtested` tells whether a
    /// backtest has seen such events.
    fn new(side: Option<&Side>, other: Option<&Side>, is_backtested: bool) -> Self {
        let mut alternatives = BTreeSet::new();
        let evidence = match (side, other) {
            (None, _) => Evidence::None,
            (_, None) => Evidence::Shown,
            (Some(side), Some(other)) => {
                alternatives = side.selection.alternatives_beyond(&other.selection);
                // A new prefix or range can also be narrower than the one that it replaces.
                let adds_value = alternatives.iter().any(|json| !json.ends_with('}'));
                let is_covered = other.selection.covers(&side.selection);
                let is_wider = !is_covered && side.selection.covers(&other.selection);
                let has_other_stages =
                    stages::listed_in(&side.version) != stages::listed_in(&other.version);

                if is_backtested || adds_value || is_wider {
                    Evidence::Shown
                } else if has_other_stages || !is_covered {
                    Evidence::Possible
                } else {
                    Evidence::None
                }
            }
        };
        Self {
            evidence,
            alternatives,
        }
    }
}

/// The events that a change gains and loses.
pub(super) struct Balance<'c> {
    change: &'c RoutingChange,
    gained: Shift,
    lost: Shift,
}

impl<'c> Balance<'c> {
    pub(super) fn new(change: &'c RoutingChange, item: &Item) -> Self {
        let counts = item.impact.as_ref().and_then(Impact::counts);
        let before = change.before.as_ref();
        let after = change.after.as_ref();
        let mut gained = Shift::new(after, before, counts.is_some_and(Counts::gains_events));
        let mut lost = Shift::new(before, after, counts.is_some_and(Counts::loses_events));

        // An `unmatched` subscription has no filter, but does not take all events.
        if item.merge.writes("unmatched") {
            gained.evidence = Evidence::Possible;
            lost.evidence = Evidence::Possible;
        }
        Self {
            change,
            gained,
            lost,
        }
    }

    /// Returns the evidence that this change gains events which `giver` loses.
    pub(super) fn takes_from(&self, giver: &Self) -> Evidence {
        let (Some(taking), Some(giving)) = (&self.change.after, &giver.change.before) else {
            return Evidence::None;
        };
        let are_siblings = self.change.topic == giver.change.topic;
        if are_siblings && taking.selection.excludes(&giving.selection) {
            return Evidence::None;
        }
        if !self
            .gained
            .alternatives
            .is_disjoint(&giver.lost.alternatives)
        {
            return Evidence::Named;
        }

        match (self.gained.evidence, giver.lost.evidence) {
            (Evidence::None, _) | (_, Evidence::None) => Evidence::None,
            (Evidence::Shown, Evidence::Shown) => Evidence::Shown,
            (Evidence::Shown, _) | (_, Evidence::Shown) => Evidence::Partial,
            _ => Evidence::Possible,
        }
    }
}

//! Orders the routing changes of a plan, so that no event falls between two writes.
//!
//! - A subscription that already feeds a topic goes before that topic's readers, which may rely on
//!   its new version. One that begins to feed it goes after them.
//! - Otherwise, a change that gains events goes before one that loses them.
//! - Trials postpone deletions, and so also the new plugins upstream of a deleted reader.

use std::collections::{BTreeMap, BTreeSet};

use super::handover::{Balance, Evidence};
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::impact::{Counts, Impact};
use crate::config::project::item::{Action, Exit, Item, Prerequisite};
use crate::config::project::plan::routing::{Routing, RoutingChange};
use crate::config::project::strategy::Strategy;

/// An acyclic dependency graph. Entry `i` lists the items that must be written before item `i`.
struct Precedence(Vec<BTreeSet<usize>>);

impl Precedence {
    /// Puts `earlier` before `later`. Returns false if that would close a cycle.
    fn require(&mut self, earlier: usize, later: usize) -> bool {
        let mut ancestors = BTreeSet::new();
        self.visit(earlier, &mut ancestors, &mut Vec::new());
        if ancestors.contains(&later) {
            return false;
        }
        self.0[later].insert(earlier);
        true
    }

    /// Appends an item to `order`, after its predecessors, unless it was visited before.
    fn visit(&self, index: usize, visited: &mut BTreeSet<usize>, order: &mut Vec<usize>) {
        if visited.insert(index) {
            for &earlier in &self.0[index] {
                self.visit(earlier, visited, order);
            }
            order.push(index);
        }
    }
}

/// Events that may move from one item to another.
struct Handover {
    taker: usize,
    giver: usize,
    evidence: Evidence,
    /// Whether the evidence for the opposite direction is equally strong.
    is_mutual: bool,
    /// Whether the filters name the events, the backtest of changed plugins shows some, or both
    /// expressions select other events.
    is_evident: bool,
}

/// Gives the items their prerequisites, and sorts them. That invalidates the indexes in `routing`.
pub(in crate::config::project::plan) fn arrange(items: &mut [Item], routing: &Routing) {
    // Deletions need no order, since they come after everything else.
    let mut readers = BTreeMap::new();
    for change in routing
        .changes
        .iter()
        .filter(|change| change.after.is_some())
    {
        readers.insert(items[change.item].key.clone(), change);
    }

    let mut precedence = Precedence(vec![BTreeSet::new(); items.len()]);
    for (earlier, later) in along_paths(routing, &readers) {
        if precedence.require(earlier, later) {
            let key = items[earlier].key.clone();
            items[later].prerequisites.push(Prerequisite::Written(key));
        }
    }

    for handover in handovers(items, routing, &readers) {
        let taker = items[handover.taker].key.clone();
        let giver = &mut items[handover.giver];
        let is_checked = giver.impact.as_ref().and_then(Impact::counts).is_some();
        if !handover.is_mutual && precedence.require(handover.taker, handover.giver) {
            giver.prerequisites.push(Prerequisite::InForce(taker));
        } else if handover.evidence >= Evidence::Shown || !is_checked {
            report_exchange(items, &handover);
        }
    }

    items.iter_mut().for_each(note_handover);
    protect_deleted_readers(items, routing, &readers, &mut precedence);
    sort(items, &precedence);
}

/// A reader relies on the old plugins before it, such as a redaction, until it is deleted. So those
/// change only when no other trial postpones the deletion.
fn protect_deleted_readers(
    items: &mut [Item],
    routing: &Routing,
    readers: &BTreeMap<Key, &RoutingChange>,
    precedence: &mut Precedence,
) {
    let mut feeders = BTreeSet::new();
    for deletion in routing
        .changes
        .iter()
        .filter(|change| change.after.is_none())
    {
        let upstream = routing.paths[&deletion.topic].today.iter();
        let changed = upstream.filter_map(|key| readers.get(key));
        for feeder in changed.filter(|feeder| feeder.replaces_stages()) {
            let note = format!(
                "until it is deleted, it can get the output of the new version of {}: if it relies \
                 on the old one, delete it in an earlier apply",
                items[feeder.item].key
            );
            items[deletion.item].notes.push(note);
            feeders.insert(feeder.item);
        }
    }

    let trials = Vec::from_iter((0..items.len()).filter(|&index| items[index].delays_deletions()));
    for &feeder in &feeders {
        for &trial in &trials {
            if precedence.require(trial, feeder) {
                let key = items[trial].key.clone();
                items[feeder].prerequisites.push(Prerequisite::InForce(key));
            } else if may_end_redaction(&items[feeder], readers[&items[feeder].key]) {
                let detail = format!(
                    "it may end a redaction, while the trial of {} postpones a deletion \
                     downstream: make that deletion in an earlier apply",
                    items[trial].key
                );
                items[feeder].block(Exit::Unsafe, "conflicting_settings", detail);
                break;
            }
        }
    }
}

/// Returns whether readers would get events that pass fewer plugins, or that have more fields.
fn may_end_redaction(item: &Item, change: &RoutingChange) -> bool {
    let counts = item.impact.as_ref().and_then(Impact::counts);
    let is_shadow = item.strategy.as_ref().is_some_and(Strategy::is_shadow);
    !is_shadow && (change.removes_stages() || counts.is_some_and(Counts::adds_fields))
}

/// Returns the pairs of items of which one feeds the other, each in the order of its writes.
fn along_paths(routing: &Routing, readers: &BTreeMap<Key, &RoutingChange>) -> Vec<(usize, usize)> {
    let mut pairs = Vec::new();
    for reader in readers.values() {
        let paths = &routing.paths[&reader.topic];
        for key in &paths.ever {
            match readers.get(key) {
                Some(feeder) if paths.today.contains(key) => pairs.push((feeder.item, reader.item)),
                Some(feeder) if key.kind != TOPICS => pairs.push((reader.item, feeder.item)),
                _ => {}
            }
        }
    }
    pairs
}

/// Returns the handovers between parallel changes, those with the best evidence first.
fn handovers(
    items: &[Item],
    routing: &Routing,
    readers: &BTreeMap<Key, &RoutingChange>,
) -> Vec<Handover> {
    let mut balances = BTreeMap::new();
    for (key, reader) in readers {
        if key.kind != TOPICS {
            balances.insert(reader.item, Balance::new(reader, &items[reader.item]));
        }
    }
    let feeds = |feeder: &RoutingChange, reader: &RoutingChange| {
        let paths = &routing.paths[&reader.topic];
        paths.ever.contains(&items[feeder.item].key)
    };

    let mut handovers = Vec::new();
    for giver in readers
        .values()
        .filter(|reader| balances.contains_key(&reader.item))
    {
        let strategy = items[giver.item].strategy.as_ref();
        if giver.before.is_none() || !giver.is_written || strategy.is_some_and(Strategy::is_shadow)
        {
            continue;
        }
        for taker in routing.met_with(giver) {
            if !balances.contains_key(&taker.item) || feeds(taker, giver) || feeds(giver, taker) {
                continue;
            }
            let evidence = balances[&taker.item].takes_from(&balances[&giver.item]);
            let opposite = balances[&giver.item].takes_from(&balances[&taker.item]);
            if evidence > Evidence::None && evidence >= opposite {
                handovers.push(Handover {
                    taker: taker.item,
                    giver: giver.item,
                    evidence,
                    is_mutual: evidence == opposite,
                    is_evident: evidence == Evidence::Named
                        || (evidence == Evidence::Shown && giver.replaces_stages())
                        || (giver.changes_selects() && taker.changes_selects()),
                });
            }
        }
    }
    handovers.sort_by_key(|handover| std::cmp::Reverse(handover.evidence));
    handovers
}

/// Reports a handover that no order can protect. With a trial the gap would last for minutes, so an
/// evident one is refused.
fn report_exchange(items: &mut [Item], handover: &Handover) {
    const REMEDY: &str = "to lose none, first apply what each gains, and then what each loses";

    let taker = items[handover.taker].key.clone();
    let has_trial = items[handover.taker].has_trial() || items[handover.giver].has_trial();
    let giver = &mut items[handover.giver];
    if has_trial && handover.is_evident {
        let detail = format!("if it exchanges events with {taker}, a trial loses some: {REMEDY}");
        giver.block(Exit::Unsafe, "conflicting_settings", detail);
    } else if !giver.notes.iter().any(|note| note.ends_with(REMEDY)) {
        giver.notes.push(format!(
            "if events move between it and {taker}, some can reach neither until both have \
             changed: {REMEDY}"
        ));
    }
}

/// Notes what the order cannot protect: a cursor gives its new version to older events too.
fn note_handover(item: &mut Item) {
    let mut takers = item.prerequisites.iter().filter_map(Prerequisite::awaited);
    if item.result.get("run") == "from_events"
        && let Some(taker) = takers.next()
    {
        item.notes.push(format!(
            "{taker} does not take over the events that it has not processed yet: first apply what \
             that gains, and let this subscription catch up"
        ));
    }
}

/// Moves the subscriptions and links behind the resources that they may need, and sorts them.
fn sort(items: &mut [Item], precedence: &Precedence) {
    if precedence.0.iter().all(BTreeSet::is_empty) {
        return;
    }

    // An inbound link must not pull events into a topic before that has its subscriptions.
    let stage = |item: &Item| match item.key.kind.as_str() {
        _ if item.action == Action::Delete => 3,
        "links" => 2,
        SUBSCRIPTIONS => 1,
        TOPICS if !item.prerequisites.is_empty() => 1,
        _ => 0,
    };
    let mut by_stage = Vec::from_iter(0..items.len());
    by_stage.sort_by_key(|&index| stage(&items[index]));

    let mut visited = BTreeSet::new();
    let mut order = Vec::new();
    for index in by_stage {
        precedence.visit(index, &mut visited, &mut order);
    }

    let keys = order.into_iter().map(|index| items[index].key.clone());
    let positions = BTreeMap::from_iter(keys.zip(0_usize..));
    items.sort_by_cached_key(|item| positions[&item.key]);
}

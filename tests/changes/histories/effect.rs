//! What a mistake did to an event.
//!
//! The broker sees only routings. This knows which *field* a change has edited, and so what a
//! broker without the mistake would have delivered.

use std::collections::BTreeSet;

use super::ledger::Record;
use super::rules::{
    Field, Members, Routing, Subscription, destinations, differing, members_in, renamed, replaced,
    route,
};
use super::timeline::{Change, Role, Target, Timeline};

/// The routings that show a mistake's effect on the decisions of one revision.
pub(super) struct Alternatives {
    pub(super) actual: Routing,
    /// With the good value in each field that still had the mistaken one.
    pub(super) ideal: Routing,
    /// With the good value in each field that lacked it. The first also omits the other edits of
    /// that subscription that were rolled back later.
    possible_ideals: [Routing; 2],
    /// With the members of the bad side.
    pub(super) bad: Routing,
    /// With the members of the good side.
    pub(super) good: Routing,
    /// With today's members.
    pub(super) current: Routing,
    /// With the members of each version from this revision to the change.
    pub(super) versions: Vec<Routing>,
}

/// One mistake that a redo repairs.
pub(super) struct Mistake {
    is_rolled_back: bool,
    /// Indexed by revision. `None` on the good side of the change.
    pub(super) alternatives: Vec<Option<Alternatives>>,
}

impl Mistake {
    pub(super) fn new(timeline: &Timeline, target: Target) -> Self {
        let change = &timeline.changes[target.change];
        let alternatives = (0..=timeline.revision())
            .map(|revision| Period::find(timeline, change, target.role, revision))
            .map(|period| Some(period?.alternatives(timeline)));

        Self {
            is_rolled_back: change.is_rolled_back(),
            alternatives: alternatives.collect(),
        }
    }

    fn effect_on(&self, record: &Record) -> Effect {
        let event = &record.event;
        let mut effect = Effect::default();
        let mut deserving = BTreeSet::new();

        for revision in record.revisions() {
            let Some(alternatives) = &self.alternatives[revision] else {
                continue;
            };
            let actual = route(&alternatives.actual, event);
            let bad = route(&alternatives.bad, event);
            let good = route(&alternatives.good, event);
            let renamed = renamed(&bad, &good);
            for ideal in &alternatives.possible_ideals {
                let ideal = route(ideal, event);
                for name in &differing(&actual, &ideal) - &renamed {
                    if ideal.contains_key(&name) {
                        deserving.insert(name.clone());
                    }
                    effect.affected.insert(name);
                }
            }

            // Another version may have given the event the bad destinations for a reason of its
            // own. Nobody can tell that from results.
            if destinations(&actual) == destinations(&bad) {
                let moved = differing(&destinations(&bad), &destinations(&good));
                for name in &(&moved - &renamed) - &effect.affected {
                    if good.contains_key(&name) {
                        deserving.insert(name.clone());
                    }
                    effect.look_alikes.insert(name.clone());
                    effect.affected.insert(name);
                }
            }
        }

        effect.undeserving = &effect.affected - &deserving;
        if self.is_rolled_back {
            effect.disowned.clone_from(&effect.undeserving);
            effect.restored = deserving;
        }
        effect
    }
}

/// The subscriptions whose messages of one event a redo may alter.
#[derive(Default)]
pub(super) struct Effect {
    pub(super) affected: BTreeSet<String>,
    /// Those that only seem affected.
    pub(super) look_alikes: BTreeSet<String>,
    /// Those that would have had no message without the mistake.
    pub(super) undeserving: BTreeSet<String>,
    /// Those that a rollback says should have had no message.
    pub(super) disowned: BTreeSet<String>,
    /// Those that a rollback says should have had one.
    pub(super) restored: BTreeSet<String>,
}

impl Effect {
    pub(super) fn of(mistakes: &[Mistake], record: &Record) -> Self {
        let mut sum = Self::default();
        for mistake in mistakes {
            let effect = mistake.effect_on(record);
            sum.affected.extend(effect.affected);
            sum.look_alikes.extend(effect.look_alikes);
            sum.undeserving.extend(effect.undeserving);
            sum.disowned.extend(effect.disowned);
            sum.restored.extend(effect.restored);
        }
        sum
    }
}

/// The time between a revision and a change, on the change's bad side.
struct Period<'a> {
    bad: &'a Members,
    good: &'a Members,
    revision: usize,
    /// The routing of the revision, and then the lasting ones in between.
    routings: Vec<Routing>,
}

/// When a field counts as mistaken.
#[derive(Clone, Copy)]
enum Mistaken {
    WhileBad,
    UntilGood,
}

impl<'a> Period<'a> {
    fn find(timeline: &Timeline, change: &'a Change, role: Role, revision: usize) -> Option<Self> {
        let is_on_bad_side = match role {
            Role::Mistake => {
                (change.revision..change.undone_at.unwrap_or(usize::MAX)).contains(&revision)
            }
            Role::Fix => revision < change.revision,
        };
        if !is_on_bad_side {
            return None;
        }

        let (bad, good, between) = match role {
            Role::Mistake => (&change.new, &change.old, change.revision + 1..revision),
            Role::Fix => (&change.old, &change.new, revision + 1..change.revision - 1),
        };
        let mut routings = vec![timeline.routings[revision].clone()];
        if !change.is_rolled_back() {
            routings.extend(between.map(|revision| timeline.lasting(revision)));
        }

        Some(Self {
            bad,
            good,
            revision,
            routings,
        })
    }

    fn alternatives(&self, timeline: &Timeline) -> Alternatives {
        let actual = &self.routings[0];
        let with_members_of = |routing| replaced(actual, &members_in(routing, self.bad));

        Alternatives {
            actual: actual.clone(),
            ideal: self.without_mistake(Mistaken::WhileBad, actual),
            possible_ideals: [&timeline.lasting(self.revision), actual]
                .map(|base| self.without_mistake(Mistaken::UntilGood, base)),
            bad: replaced(actual, self.bad),
            good: replaced(actual, self.good),
            current: with_members_of(timeline.today()),
            versions: self.routings.iter().map(with_members_of).collect(),
        }
    }

    /// The revision's routing with good values in the mistaken fields. The other fields of those
    /// subscriptions come from `base`.
    fn without_mistake(&self, mistaken: Mistaken, base: &Routing) -> Routing {
        let mut corrections = Members::new();
        for (name, bad) in self.bad {
            let (Some(bad), Some(good)) = (bad, &self.good[name]) else {
                // The change has added or removed the subscription.
                let mut routings = self.routings.iter();
                if routings.all(|routing| routing.contains_key(name) == bad.is_some()) {
                    corrections.insert(name.clone(), self.good[name].clone());
                }
                continue;
            };

            let fields = self.mistaken_fields(name, bad, good, mistaken);
            if !fields.is_empty() {
                let mut corrected = base.get(name).unwrap_or(&self.routings[0][name]).clone();
                for field in fields {
                    corrected = corrected.with_field_of(good, field);
                }
                corrections.insert(name.clone(), Some(corrected));
            }
        }
        replaced(&self.routings[0], &corrections)
    }

    /// The edited fields of a member that were mistaken during the whole period.
    fn mistaken_fields(
        &self,
        name: &str,
        bad: &Subscription,
        good: &Subscription,
        mistaken: Mistaken,
    ) -> Vec<Field> {
        let mut fields = Vec::from(Field::ALL);
        fields.retain(|&field| !bad.agrees_with(good, field));

        for routing in &self.routings {
            let Some(version) = routing.get(name) else {
                return Vec::new();
            };
            fields.retain(|&field| match mistaken {
                Mistaken::WhileBad => version.agrees_with(bad, field),
                Mistaken::UntilGood => !version.agrees_with(good, field),
            });
        }
        fields
    }
}

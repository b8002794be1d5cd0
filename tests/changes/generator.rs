//! Generates a routing, and edits it into a second one.

use std::collections::BTreeSet;

use fastrand::Rng;

use crate::routing::{ENTRY, Routing, SHARED_QUEUES, SLOW, Selector, Subscription, Target};
use crate::traffic::{NEW_FLAW, OLD_FLAW, TYPES};

/// The two sides of a change. Their files differ, and have the same queues.
pub(crate) struct Pair {
    pub(crate) old: Routing,
    pub(crate) new: Routing,
    pub(crate) edits: Vec<&'static str>,
}

impl Pair {
    pub(crate) fn generate(project: String, random: &mut Rng) -> Self {
        let mut editor = Editor::new(project, random.fork());
        editor.populate();
        let old = editor.routing.clone();

        let wanted = random.usize(1..=4);
        let mut edits = Vec::new();
        while edits.len() < wanted || editor.routing.file() == old.file() {
            let (name, edit) = EDITS[random.usize(..EDITS.len())];
            edits.extend(edit(&mut editor).map(|()| name));
        }
        if random.bool() {
            edits.extend(editor.add_failure(NEW_FLAW).map(|()| "new failure"));
        }

        let mut pair = Self {
            old,
            new: editor.routing,
            edits,
        };
        if editor.random.bool() {
            pair.add_table(&mut editor.random);
        }
        pair
    }

    /// Lets the readers of both sides pin a table, and usually replaces it, sometimes alone.
    fn add_table(&mut self, random: &mut Rng) {
        let in_admission = random.u8(..3) == 0;
        for side in [&mut self.old, &mut self.new] {
            side.tiers = vec!["a"; TYPES];
            side.admission_has_tiers = in_admission;
        }

        match random.u8(..4) {
            0 => return self.edits.push("same table"),
            1 => {
                self.new = self.old.clone();
                self.edits.clear();
            }
            _ => {}
        }
        self.new.tiers[random.usize(..TYPES / 2)..].fill("b");
        self.edits.push("new table");
    }

    /// Whether an admission or a remaining subscription gets a new version. Such a change must
    /// have the trial that its file asks for.
    pub(crate) fn changes_a_version(&self) -> bool {
        let old_resources = self.old.resources();
        let new_resources = self.new.resources();
        let has_new_version = |subscription| {
            let id = format!("subscription/{}", self.old.full_name(subscription));
            let old = &old_resources[&id];
            new_resources.get(&id).is_some_and(|new| {
                ["filter", "jq", "lookups", "to"]
                    .iter()
                    .any(|part| old[part] != new[part])
            })
        };

        self.changes_the_admission() || self.old.subscriptions.iter().any(has_new_version)
    }

    pub(crate) fn changes_the_admission(&self) -> bool {
        let id = format!("topic/{}", self.old.scoped(ENTRY));
        self.old.resources()[&id]["admission"] != self.new.resources()[&id]["admission"]
    }

    /// The topics and subscriptions that differ, as `KIND/NAME`.
    pub(crate) fn members(&self) -> BTreeSet<String> {
        let old = self.old.resources();
        let new = self.new.resources();
        old.keys()
            .chain(new.keys())
            .filter(|id| old.get(*id) != new.get(*id))
            .cloned()
            .collect()
    }

    pub(crate) fn only_adds(&self) -> bool {
        let old = self.old.resources();
        self.members().iter().all(|id| !old.contains_key(id))
    }

    /// Whether all edits are removals. `apply` then asks to destroy the backlog of a removed cursor
    /// that a full queue blocks, and the operator of this test consents.
    pub(crate) fn only_removes(&self) -> bool {
        let new = self.new.resources();
        self.members().iter().all(|id| !new.contains_key(id))
    }

    /// Whether only one remaining cursor differs. That is a plain deployment, in which a backlog
    /// gets the version in force when it is processed.
    pub(crate) fn changes_only_a_cursor(&self) -> bool {
        let members = Vec::from_iter(self.members());
        let new = self.new.resources();
        self.old.cursors().any(|cursor| {
            let id = format!("subscription/{}", self.old.full_name(cursor));
            new.contains_key(&id) && members == [id]
        })
    }
}

/// Returns `None`, and changes nothing, if the routing has no place for the edit.
type Edit = fn(&mut Editor) -> Option<()>;

const EDITS: [(&str, Edit); 13] = [
    ("move", Editor::move_type),
    ("swap", Editor::swap),
    ("split", Editor::split),
    ("merge", Editor::merge),
    ("rename", Editor::rename),
    ("inserted topic", Editor::insert_topic),
    ("renamed topic", Editor::rename_topic),
    ("unmatched", Editor::toggle_unmatched),
    ("new cursor", Editor::add_cursor),
    ("on_failure", Editor::toggle_on_failure),
    ("moved redaction", |editor| {
        toggle(&mut editor.routing.admission_redacts)
    }),
    ("renamed field", |editor| {
        toggle(&mut editor.routing.admission_renames)
    }),
    ("schema", |editor| toggle(&mut editor.routing.has_schema)),
];

fn toggle(setting: &mut bool) -> Option<()> {
    *setting = !*setting;
    Some(())
}

struct Editor {
    routing: Routing,
    random: Rng,
    names_used: usize,
}

impl Editor {
    fn new(project: String, mut random: Rng) -> Self {
        let routing = Routing {
            project,
            has_keys: random.bool(),
            admission_redacts: random.bool(),
            admission_renames: random.u8(..4) == 0,
            has_schema: random.u8(..4) == 0,
            tiers: Vec::new(),
            admission_has_tiers: false,
            subscriptions: Vec::new(),
        };
        Self {
            routing,
            random,
            names_used: 0,
        }
    }

    fn populate(&mut self) {
        // The last type is left for `unmatched`.
        self.add(ENTRY, (0..TYPES - 1).collect()).is_reader = true;
        self.split();

        let extras: [Edit; 6] = [
            Self::add_cursor,
            Self::insert_topic,
            Self::split,
            Self::toggle_unmatched,
            |editor| editor.add_failure(OLD_FLAW),
            Self::toggle_on_failure,
        ];
        for extra in extras {
            if self.random.bool() {
                extra(self);
            }
        }
    }

    fn fresh_name(&mut self, stem: &str) -> String {
        self.names_used += 1;
        format!("{stem}{}", self.names_used)
    }

    fn add(&mut self, topic: &str, types: BTreeSet<usize>) -> &mut Subscription {
        let selects_in_jq = self.random.u8(..4) == 0;
        let subscription = Subscription {
            topic: topic.to_owned(),
            name: self.fresh_name("sub"),
            selector: if selects_in_jq {
                Selector::Jq
            } else {
                Selector::Filter
            },
            types,
            target: Target::Queue(SHARED_QUEUES[self.random.usize(..SHARED_QUEUES.len())]),
            is_cursor: false,
            is_reader: self.random.bool(),
            fails_on: BTreeSet::new(),
            skips_failures: false,
        };
        self.routing.subscriptions.push_mut(subscription)
    }

    fn at(&mut self, index: usize) -> &mut Subscription {
        &mut self.routing.subscriptions[index]
    }

    /// The index of a random subscription that fits, and is not `unmatched`.
    fn pick(&mut self, fits: impl Fn(&Subscription) -> bool) -> Option<usize> {
        let all = &self.routing.subscriptions;
        let fitting = (0..all.len())
            .filter(|&index| all[index].selector != Selector::Unmatched && fits(&all[index]));
        self.random.choice(Vec::from_iter(fitting))
    }

    fn pick_sibling(&mut self, index: usize) -> Option<usize> {
        let first = self.at(index).clone();
        self.pick(|other| other.topic == first.topic && other.name != first.name)
    }

    fn move_type(&mut self) -> Option<()> {
        let giver = self.pick(|giver| giver.types.len() > 1)?;
        let taker = self.pick_sibling(giver)?;

        let moved = self.at(giver).types.pop_last()?;
        self.at(taker).types.insert(moved);
        Some(())
    }

    fn swap(&mut self) -> Option<()> {
        let first = self.pick(|_| true)?;
        let second = self.pick_sibling(first)?;

        let types = self.at(first).types.clone();
        self.at(first).types = std::mem::replace(&mut self.at(second).types, types);
        Some(())
    }

    fn split(&mut self) -> Option<()> {
        let index = self.pick(|whole| whole.types.len() > 1)?;
        let whole = self.at(index).clone();
        let boundary = self.random.choice(whole.types.iter().skip(1))?;

        let types = self.at(index).types.split_off(boundary);
        let part = self.add(&whole.topic, types);
        part.is_cursor = whole.is_cursor;
        part.is_reader |= whole.is_cursor;
        Some(())
    }

    fn merge(&mut self) -> Option<()> {
        let removed = self.pick(|leaf| matches!(leaf.target, Target::Queue(_)))?;
        let kept = self.pick_sibling(removed)?;

        let types = self.at(removed).types.clone();
        self.at(kept).types.extend(types);
        self.routing.subscriptions.remove(removed);
        Some(())
    }

    fn rename(&mut self) -> Option<()> {
        let index = self.pick(|_| true)?;
        self.at(index).name = self.fresh_name("sub");
        Some(())
    }

    fn insert_topic(&mut self) -> Option<()> {
        let index =
            self.pick(|leaf| leaf.topic == ENTRY && matches!(leaf.target, Target::Queue(_)))?;
        let feeder = self.at(index).clone();
        let topic = self.fresh_name("topic");

        self.add(&topic, feeder.types).target = feeder.target;
        self.at(index).target = Target::Topic(topic);
        Some(())
    }

    fn rename_topic(&mut self) -> Option<()> {
        let index = self.pick(|inner| inner.topic != ENTRY)?;
        let old_name = self.at(index).topic.clone();
        let new_name = self.fresh_name("topic");

        for subscription in &mut self.routing.subscriptions {
            if subscription.topic == old_name {
                subscription.topic.clone_from(&new_name);
            }
            if subscription.target == Target::Topic(old_name.clone()) {
                subscription.target = Target::Topic(new_name.clone());
            }
        }
        Some(())
    }

    /// Gives a topic an `unmatched` subscription. If it has one, that is removed or gets a filter.
    fn toggle_unmatched(&mut self) -> Option<()> {
        let sibling = self.pick(|_| true)?;
        let topic = self.at(sibling).topic.clone();
        let existing = self
            .routing
            .subscriptions
            .iter()
            .position(|other| other.topic == topic && other.selector == Selector::Unmatched);

        match existing {
            None => self.add(&topic, (0..TYPES).collect()).selector = Selector::Unmatched,
            Some(index) if self.random.bool() => self.at(index).selector = Selector::Filter,
            Some(index) => drop(self.routing.subscriptions.remove(index)),
        }
        Some(())
    }

    fn add_cursor(&mut self) -> Option<()> {
        let first_type = self.random.usize(..TYPES - 2);
        let cursor = self.add(ENTRY, (first_type..first_type + 3).collect());
        cursor.is_cursor = true;
        // Order holds per path, and `via` tells a cursor's path from the others.
        cursor.is_reader = true;
        cursor.target = Target::Queue(SLOW);
        Some(())
    }

    /// Prefers a subscription downstream, where a fallback has the most to undo.
    fn add_failure(&mut self, variant: usize) -> Option<()> {
        let index = self
            .pick(|inner| inner.topic != ENTRY)
            .or_else(|| self.pick(|_| true))?;
        self.at(index).fails_on.insert(variant);
        Some(())
    }

    fn toggle_on_failure(&mut self) -> Option<()> {
        let index = self.pick(|failing| !failing.fails_on.is_empty())?;
        toggle(&mut self.at(index).skips_failures)
    }
}

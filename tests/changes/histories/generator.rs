//! Generates a history: two teams edit their routing under traffic, and repair their mistakes.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::rules::{
    ENTRY, Event, FEEDER, Field, INNER_TOPICS, KEYS, KINDS, Members, Routing, Subscription, Team,
};
use super::timeline::{Change, Role, Target, Timeline};

const EDITS_MIN: usize = 4;
const EDITS_MAX: usize = 7;

const TOTALS: [u32; 3] = [50, 150, 250];
const FIRST_LIMIT: u32 = 100;
/// With the first limit, these give each division of the totals.
const MISTAKEN_LIMITS: [u32; 3] = [10, 200, 1000];

// The delays differ, so that a due time shows its cause. None ends during a history.
const MAIL_DELAY_SECONDS: u64 = 7200;
const HEADER_DELAY_SECONDS: u64 = 10_800;
const MISTAKEN_DELAY_SECONDS: u64 = 14_400;

pub(super) struct History {
    pub(super) first: Routing,
    pub(super) steps: Vec<Step>,
}

pub(super) enum Step {
    /// One request, so its events have the same delay.
    Publish(Vec<Event>),
    /// A consumer takes half of a queue's ready messages.
    Consume(String),
    Edit(Edit, Way),
    Rollback(usize),
    Redo(Redo),
}

#[derive(Clone)]
pub(super) struct Edit {
    pub(super) members: Members,
    pub(super) description: String,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Way {
    Apply(Team),
    TablePush,
    ByHand,
}

impl Way {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Apply(_) => "apply",
            Self::TablePush => "table push",
            Self::ByHand => "by hand",
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Redo {
    pub(super) target: Target,
    /// The rolled-back change that the target has tried again, and that its redo must include.
    pub(super) attempt: Option<usize>,
    pub(super) includes_consumed: bool,
    /// The team whose key runs it. Without one, the caller has all rights.
    pub(super) caller: Option<Team>,
    /// Whether a consumer takes messages while it runs.
    pub(super) has_consumer: bool,
}

impl History {
    pub(super) fn generate(random: &mut Rng) -> Self {
        let first = first_routing(random);
        let mut generator = Generator {
            has_busy_consumer: random.u8(..3) == 0,
            random: random.fork(),
            timeline: Timeline::new(first.clone()),
            steps: Vec::new(),
            queues: BTreeSet::new(),
            mistakes: Vec::new(),
            repairs: Vec::new(),
            names_used: 0,
        };

        generator.make_edits();
        generator.finish_repairs();
        let steps = generator.steps;
        Self { first, steps }
    }
}

fn first_routing(random: &mut Rng) -> Routing {
    let [public, vip] = INNER_TOPICS;
    let share = Subscription {
        high: pick(random, [public, vip, vip]).to_owned(),
        limit: Some(FIRST_LIMIT),
        ..Subscription::new(Team::Platform, FEEDER, ENTRY, public)
    };
    let bill = Subscription {
        high: "bill-large".to_owned(),
        limit: Some(FIRST_LIMIT),
        ..Subscription::new(Team::Platform, "bill", ENTRY, "bill-small")
    };
    let mail = Subscription {
        kinds: KINDS[..2].iter().copied().collect(),
        delay_seconds: Some(MAIL_DELAY_SECONDS),
        ..Subscription::new(Team::Platform, "mail", ENTRY, "mail")
    };
    let size = Subscription {
        high: "large".to_owned(),
        ..Subscription::new(Team::Support, "size", public, "small")
    };
    let export = Subscription {
        is_slim: true,
        ..Subscription::new(Team::Support, "export", public, "export")
    };
    let gold = Subscription::new(Team::Support, "gold", vip, "gold");

    let mut routing = Routing::new();
    for mut subscription in [share, bill, mail, size, export, gold] {
        let has_choice = subscription.low != subscription.high;
        if has_choice && random.u8(..3) > 0 {
            subscription.limit = Some(FIRST_LIMIT);
            subscription.edition = Some("edition0".to_owned());
        }
        routing.insert(subscription.label.clone(), subscription);
    }
    routing
}

fn pick<T>(
    random: &mut Rng,
    choices: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
) -> T {
    random.choice(choices).expect("there is a choice")
}

impl Edit {
    pub(super) fn of(name: &str, member: Option<Subscription>, description: String) -> Self {
        Self {
            members: Members::from([(name.to_owned(), member)]),
            description,
        }
    }
}

/// A wrong value in one field, which nobody has undone yet.
struct Mistake {
    change: usize,
    name: String,
    field: Field,
    /// The subscription before it.
    good: Subscription,
}

struct Generator {
    random: Rng,
    has_busy_consumer: bool,
    timeline: Timeline,
    steps: Vec<Step>,
    /// The queues that have had a subscription.
    queues: BTreeSet<String>,
    mistakes: Vec<Mistake>,
    /// What can be redone, each with the attempt before it.
    repairs: Vec<(Target, Option<usize>)>,
    names_used: usize,
}

/// The course of a history.
impl Generator {
    /// It begins with a mistake, and usually ends by undoing one.
    fn make_edits(&mut self) {
        let edits = self.random.usize(EDITS_MIN..=EDITS_MAX);
        self.traffic();
        self.mistake();

        while self.timeline.revision() < edits - 1 {
            self.traffic();
            match self.random.u8(..5) {
                0 => self.mistake(),
                1 => self.rollback(edits - 1),
                2 => self.fix(),
                _ => self.intended_edit(),
            }

            if !self.repairs.is_empty() && self.chance(40) {
                self.traffic();
                let repair = pick(&mut self.random, self.repairs.clone());
                self.redo(repair);
            }
        }

        self.traffic();
        if self.random.bool() {
            self.rollback(EDITS_MAX);
        } else {
            self.fix();
        }
    }

    /// Redoes everything. For invariant 7, it then alters all outputs, and repeats the redos.
    fn finish_repairs(&mut self) {
        self.redo_all();

        for team in Team::ALL {
            let mut members = Members::new();
            for name in self.names(Some(team)) {
                members.insert(name.clone(), Some(self.tagged(&name)));
            }

            if !members.is_empty() {
                let description = format!("tag all of {}", team.name());
                let edit = Edit {
                    members,
                    description,
                };
                self.change(edit, Way::Apply(team));
            }
        }
        self.redo_all();
    }

    fn traffic(&mut self) {
        self.publish(4, None);
        if self.random.bool() {
            self.publish(2, Some(HEADER_DELAY_SECONDS));
        }

        for (name, subscription) in self.timeline.today() {
            if name != FEEDER {
                self.queues.insert(subscription.low.clone());
                self.queues.insert(subscription.high.clone());
            }
        }
        for queue in self.queues.clone() {
            if self.chance(12) {
                self.steps.push(Step::Consume(queue));
            }
        }
    }

    fn publish(&mut self, count: usize, delay_seconds: Option<u64>) {
        let events = (0..count).map(|_| Event {
            key: pick(&mut self.random, KEYS),
            kind: pick(&mut self.random, KINDS),
            total: pick(&mut self.random, TOTALS),
            delay_seconds,
        });
        self.steps.push(Step::Publish(events.collect()));
    }

    fn redo_all(&mut self) {
        let mut repairs = self.repairs.clone();
        self.random.shuffle(&mut repairs);
        for repair in repairs {
            self.redo(repair);
        }
    }

    fn redo(&mut self, (target, attempt): (Target, Option<usize>)) {
        // A later mistake can restore an earlier one, and the broker refuses to redo that.
        let change = &self.timeline.changes[target.change];
        let is_in_force = !change.is_rolled_back() && self.timeline.is_in_force(change);
        if target.role == Role::Mistake && is_in_force {
            return;
        }

        let callers = self.teams_able_to_name(change);
        let caller = if self.chance(20) {
            self.random.choice(callers)
        } else {
            None
        };
        let redo = Redo {
            target,
            attempt,
            includes_consumed: self.chance(30),
            caller,
            has_consumer: self.has_busy_consumer,
        };
        self.steps.push(Step::Redo(redo));
    }

    /// The owners of the subscriptions in force that are members of a change, or behind one.
    fn teams_able_to_name(&self, change: &Change) -> BTreeSet<Team> {
        let has_feeder = change.new.contains_key(FEEDER);
        let mut teams = BTreeSet::new();
        for (name, subscription) in self.timeline.today() {
            if change.new.contains_key(name) || (has_feeder && subscription.topic != ENTRY) {
                teams.insert(subscription.team);
            }
        }
        teams
    }
}

/// Mistakes, and the ways back.
impl Generator {
    fn mistake(&mut self) {
        let name = self.pick_name(None, "").expect("the feeder stays");
        let good = self.timeline.today()[&name].clone();
        let (field, bad) = self.spoil(&name, &good);

        let (mut edit, way) = self.set_field(&name, field, &bad, "MISTAKE");
        if way != Way::TablePush && self.chance(15) {
            self.add_intended_edit(&mut edit, &name);
        }

        let change = self.change(edit, way);
        self.mistakes.push(Mistake {
            change,
            name,
            field,
            good,
        });
    }

    /// Chooses a field, and returns a subscription that has a wrong value in it.
    fn spoil(&mut self, name: &str, good: &Subscription) -> (Field, Subscription) {
        let toggled_kind = BTreeSet::from([pick(&mut self.random, KINDS)]);
        let mut bad = Subscription {
            kinds: &good.kinds ^ &toggled_kind,
            garbles: true,
            limit: Some(pick(&mut self.random, MISTAKEN_LIMITS)),
            ..good.clone()
        };
        if name != FEEDER {
            bad.delay_seconds = Some(MISTAKEN_DELAY_SECONDS);
        }

        let mut fields = Vec::from(Field::ALL);
        fields.retain(|&field| !good.agrees_with(&bad, field));
        (pick(&mut self.random, fields), bad)
    }

    /// A second attempt can follow, if the history stays within `edits_max`.
    fn rollback(&mut self, edits_max: usize) {
        let Some(mistake) = self.take_mistake(Self::can_roll_back) else {
            return self.fix();
        };
        self.timeline.roll_back(mistake.change);
        self.steps.push(Step::Rollback(mistake.change));
        self.repairs.push((Target::mistake(mistake.change), None));

        let has_room = self.timeline.revision() < edits_max;
        if has_room && !is_in_table(&mistake.good, mistake.field) && self.chance(40) {
            self.traffic();
            self.second_attempt(&mistake);
        }
    }

    fn can_roll_back(&self, mistake: &Mistake) -> bool {
        let change = &self.timeline.changes[mistake.change];
        self.timeline.is_in_force(change)
    }

    /// Applies the rolled-back file without its mistake, and with one more tag.
    fn second_attempt(&mut self, mistake: &Mistake) {
        let mut members = self.timeline.changes[mistake.change].new.clone();
        members.insert(mistake.name.clone(), Some(self.tagged(&mistake.name)));
        let edit = Edit {
            members,
            description: format!("second attempt at {}, with a tag", mistake.name),
        };

        let change = self.change(edit, Way::Apply(mistake.good.team));
        self.repairs
            .push((Target::fix(change), Some(mistake.change)));
    }

    fn fix(&mut self) {
        let Some(mistake) = self.take_mistake(Self::can_fix) else {
            return self.intended_edit();
        };
        let (mut edit, way) = self.set_field(&mistake.name, mistake.field, &mistake.good, "FIX");
        self.repairs.push((Target::mistake(mistake.change), None));

        if way != Way::TablePush && self.chance(20) {
            return self.edit_by_hand(edit);
        }
        if way != Way::TablePush && self.chance(30) {
            self.add_intended_edit(&mut edit, &mistake.name);
        }

        let change = self.change(edit, way);
        self.repairs.push((Target::fix(change), None));
    }

    fn can_fix(&self, mistake: &Mistake) -> bool {
        let current = self.timeline.today().get(&mistake.name);
        current.is_some_and(|current| !current.agrees_with(&mistake.good, mistake.field))
    }

    fn take_mistake(&mut self, fits: fn(&Self, &Mistake) -> bool) -> Option<Mistake> {
        let fitting = (0..self.mistakes.len()).filter(|&index| fits(self, &self.mistakes[index]));
        let index = self.random.choice(Vec::from_iter(fitting))?;
        Some(self.mistakes.remove(index))
    }

    /// Gives a subscription's field the value that it has in `source`.
    fn set_field(
        &self,
        name: &str,
        field: Field,
        source: &Subscription,
        purpose: &str,
    ) -> (Edit, Way) {
        let edited = self.timeline.today()[name].with_field_of(source, field);
        let description = format!("{purpose} {name}.{field:?}");
        if !is_in_table(&edited, field) {
            let way = Way::Apply(edited.team);
            return (Edit::of(name, Some(edited), description), way);
        }

        // A push moves the pins of all readers.
        let mut members = Members::new();
        for (name, reader) in self.timeline.today() {
            let repinned = reader
                .with_field_of(&edited, Field::Limit)
                .with_field_of(&edited, Field::Edition);
            if reader.reads_table() && repinned != *reader {
                members.insert(name.clone(), Some(repinned));
            }
        }
        let edit = Edit {
            members,
            description,
        };
        (edit, Way::TablePush)
    }
}

fn is_in_table(subscription: &Subscription, field: Field) -> bool {
    subscription.reads_table() && matches!(field, Field::Limit | Field::Edition)
}

/// Edits that are meant for future events only.
impl Generator {
    fn intended_edit(&mut self) {
        let name = self.pick_name(None, "").expect("the feeder stays");
        let mut subscription = self.timeline.today()[&name].clone();
        if subscription.reads_table() && self.random.bool() {
            subscription.edition = Some(self.fresh_name("edition"));
            let (edit, way) = self.set_field(&name, Field::Edition, &subscription, "nightly");
            self.change(edit, way);
            return;
        }

        let edit = self.edit_near(&name);
        if self.chance(25) {
            self.edit_by_hand(edit);
        } else {
            self.change(edit, Way::Apply(subscription.team));
        }
    }

    /// Lets the file that edits `name` edit something else too.
    fn add_intended_edit(&mut self, edit: &mut Edit, name: &str) {
        let team = self.timeline.owner(name);
        if let Some(other_name) = self.pick_name(Some(team), name) {
            let other = self.edit_near(&other_name);
            edit.members.extend(other.members);
            edit.description = format!("{}; {}", edit.description, other.description);
        }
    }

    /// Edits a subscription, or adds one for its team.
    fn edit_near(&mut self, name: &str) -> Edit {
        let mut subscription = self.timeline.today()[name].clone();
        let choices = if name == FEEDER { 3 } else { 7 };
        match self.random.u8(..choices) {
            0 => self.addition(subscription.team),
            3 => Edit::of(name, None, format!("retire {name}")),
            // A new subscription would pin the newest table, which need not be this one's.
            4 if !subscription.reads_table() => {
                let new_name = self.fresh_name(&subscription.label);
                let mut edit = Edit::of(name, None, format!("rename {name} to {new_name}"));
                edit.members.insert(new_name, Some(subscription));
                edit
            }
            5 => {
                subscription.high = self.fresh_name("queue");
                Edit::of(name, Some(subscription), format!("repoint {name}"))
            }
            6 if !subscription.kinds.is_empty() => {
                subscription.kinds.pop_first();
                Edit::of(name, Some(subscription), format!("narrow {name}"))
            }
            _ => Edit::of(name, Some(self.tagged(name)), format!("tag {name}")),
        }
    }

    fn addition(&mut self, team: Team) -> Edit {
        let name = self.fresh_name("welcome");
        let topic = pick(&mut self.random, [ENTRY, INNER_TOPICS[0], INNER_TOPICS[1]]);
        let queue = if self.random.bool() {
            self.fresh_name("queue")
        } else {
            "export".to_owned()
        };

        let subscription = Subscription::new(team, &name, topic, &queue);
        Edit::of(&name, Some(subscription), format!("add {name}"))
    }

    fn tagged(&mut self, name: &str) -> Subscription {
        let mut subscription = self.timeline.today()[name].clone();
        subscription.tags.push(self.fresh_name("tag"));
        subscription
    }
}

impl Generator {
    /// Returns the index of the new change.
    fn change(&mut self, edit: Edit, way: Way) -> usize {
        let change = self.timeline.change(&edit.members);
        self.steps.push(Step::Edit(edit, way));
        change
    }

    fn edit_by_hand(&mut self, edit: Edit) {
        self.timeline.edit_by_hand(&edit.members);
        self.steps.push(Step::Edit(edit, Way::ByHand));
    }

    fn names(&self, team: Option<Team>) -> Vec<String> {
        let mut names = Vec::from_iter(self.timeline.today().keys().cloned());
        names.retain(|name| team.is_none_or(|team| self.timeline.owner(name) == team));
        names
    }

    /// Prefers the feeder, whose edits reach both teams.
    fn pick_name(&mut self, team: Option<Team>, except: &str) -> Option<String> {
        let mut names = self.names(team);
        names.retain(|name| name != except);
        if names.iter().any(|name| name == FEEDER) {
            names.extend([FEEDER.to_owned(), FEEDER.to_owned()]);
        }
        self.random.choice(names)
    }

    fn fresh_name(&mut self, stem: &str) -> String {
        self.names_used += 1;
        format!("{stem}{}", self.names_used)
    }

    fn chance(&mut self, percent: u8) -> bool {
        self.random.u8(..100) < percent
    }
}

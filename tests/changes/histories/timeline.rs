//! The revisions of a history's routing, and the changes that made them.

use super::rules::{Members, Routing, Subscription, Team, members_in, replaced};

pub(super) struct Change {
    pub(super) old: Members,
    pub(super) new: Members,
    /// The first revision with its new side.
    pub(super) revision: usize,
    /// The revision that its rollback made.
    pub(super) undone_at: Option<usize>,
}

impl Change {
    pub(super) fn is_rolled_back(&self) -> bool {
        self.undone_at.is_some()
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Role {
    /// The change's new side is the bad one.
    Mistake,
    /// Its old side is.
    Fix,
}

/// What a redo repairs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Target {
    /// An index into [`Timeline::changes`].
    pub(super) change: usize,
    pub(super) role: Role,
}

impl Target {
    pub(super) fn mistake(change: usize) -> Self {
        let role = Role::Mistake;
        Self { change, role }
    }

    pub(super) fn fix(change: usize) -> Self {
        let role = Role::Fix;
        Self { change, role }
    }
}

pub(super) struct Timeline {
    /// Indexed by revision.
    pub(super) routings: Vec<Routing>,
    /// Edits by hand are not among them.
    pub(super) changes: Vec<Change>,
}

impl Timeline {
    pub(super) fn new(first: Routing) -> Self {
        Self {
            routings: vec![first],
            changes: Vec::new(),
        }
    }

    pub(super) fn revision(&self) -> usize {
        self.routings.len() - 1
    }

    pub(super) fn today(&self) -> &Routing {
        &self.routings[self.revision()]
    }

    pub(super) fn edit_by_hand(&mut self, members: &Members) {
        self.routings.push(replaced(self.today(), members));
    }

    /// Returns the index of the new change.
    pub(super) fn change(&mut self, members: &Members) -> usize {
        let old = members_in(self.today(), members);
        self.routings.push(replaced(self.today(), members));

        self.changes.push(Change {
            old,
            new: members.clone(),
            revision: self.revision(),
            undone_at: None,
        });
        self.changes.len() - 1
    }

    pub(super) fn roll_back(&mut self, change: usize) {
        let restored = replaced(self.today(), &self.changes[change].old);
        self.routings.push(restored);
        self.changes[change].undone_at = Some(self.revision());
    }

    /// The routing of a revision, without the changes that were rolled back afterwards.
    pub(super) fn lasting(&self, revision: usize) -> Routing {
        let mut routing = self.routings[revision].clone();
        for change in self.changes.iter().rev() {
            let in_force = change.revision..change.undone_at.unwrap_or(0);
            if in_force.contains(&revision) {
                routing = replaced(&routing, &change.old);
            }
        }
        routing
    }

    /// Whether all members are as the change left them.
    pub(super) fn is_in_force(&self, change: &Change) -> bool {
        members_in(self.today(), &change.new) == change.new
    }

    /// Whether a member has had another form at any time since the change.
    pub(super) fn was_edited(&self, change: &Change) -> bool {
        self.routings[change.revision..]
            .iter()
            .any(|routing| members_in(routing, &change.new) != change.new)
    }

    /// The latest name of the subscription with this label.
    pub(super) fn name_of(&self, label: &str) -> &str {
        let mut latest_first = self.routings.iter().rev().flatten();
        let (name, _) = latest_first
            .find(|(_, subscription)| subscription.label == label)
            .expect("only subscriptions label messages");
        name
    }

    /// The latest form of a subscription, which may be retired.
    pub(super) fn subscription(&self, name: &str) -> &Subscription {
        let mut latest_first = self.routings.iter().rev();
        latest_first
            .find_map(|routing| routing.get(name))
            .expect("the subscription has existed")
    }

    pub(super) fn owner(&self, name: &str) -> Team {
        self.subscription(name).team
    }
}

//! The commands of a change of routing. They need [`crate::Feature::Changes`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::expect::Expect;
use crate::base::account::Account;
use crate::base::id::{GroupId, Revision};
use crate::base::name::Name;
use crate::catalog::ProjectRecord;
use crate::rollout::change::{MemberConfig, MemberName, TrialTerms};
use crate::rollout::score::Figures;

/// Stores a change in one revision, or nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenChange {
    /// The account of all members.
    pub account: Account,
    /// The project that makes it.
    pub project: Option<Name>,
    /// Refuses the change if the project has a later one than this on the same topics.
    pub after: Option<u64>,
    /// The reason.
    pub reason: Option<String>,
    /// The new side, with each resource at most once.
    pub writes: Vec<MemberWrite>,
    /// How the new side is tried; `None` for a switch.
    pub trial: Option<TrialTerms>,
    /// The cursors whose backlog takes the side in force.
    pub hand_over: Vec<MemberName>,
    /// The data groups that a new topic may be placed in; empty when there is only one.
    pub among: Vec<GroupId>,
    /// Set for an urgent revert. Needs [`crate::Feature::Guards`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clears_way: Option<Clearance>,
}

/// One resource on the new side. Its settings apart from the rules apply to both sides at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberWrite {
    /// The resource.
    pub name: MemberName,
    /// `None` removes it from the routing.
    pub config: Option<MemberConfig>,
    /// The record of the project.
    pub record: Option<Arc<ProjectRecord>>,
    /// The precondition. A dormant resource also counts as absent.
    pub expect: Expect,
}

/// Takes a change to its next state in one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateChange {
    /// The account of the change.
    pub account: Account,
    /// Its number.
    pub number: u64,
    /// The revision of its latest transition, on which the decision is based.
    pub latest: Revision,
    /// What to do.
    pub action: ChangeAction,
    /// The reason.
    pub reason: Option<String>,
    /// The score of the step that ends.
    pub score: Option<Figures>,
}

/// What happens to a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeAction {
    /// The trial continues under these terms.
    Step(Box<TrialTerms>),
    /// The trial ends, and the new side is in force.
    Promote,
    /// The trial ends or the promotion is undone, and the old side is in force.
    RollBack,
    /// The other side is released. Cursors give their remaining events to the side in force.
    Close,
    /// As `RollBack` of a promoted change, but it needs only its own members unchanged, and ends
    /// the trials in its way. Needs [`crate::Feature::Guards`].
    Undo(Clearance),
}

/// Allows a rollback or revert to end the trials that block it.
///
/// An ended trial stays open until its backlog is processed. A topic can have only one open change,
/// so a rollback that has cursors of its own must wait: the command then only ends the trials, and
/// is repeated once they have closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clearance {
    /// The revision at which the service checked for objections.
    pub judged: Revision,
    /// If set, the trials are closed at once, and their unprocessed events use the current routing.
    pub cuts_backlogs: bool,
}

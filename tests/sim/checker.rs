//! The invariants that are checked at the end of a run.

use std::collections::BTreeMap;

use millrace_model::GroupId;

use millrace_tests::Violation;

use crate::scene::{Audited, SimulationState};

/// Whether all messages are consumed, and all replicas of each group have converged.
pub(crate) fn is_settled(scene: &SimulationState) -> bool {
    if !scene.is_drained()
        || scene.change.borrow().is_some()
        || scene.changed.borrow().is_open
        || scene.people.borrow().is_open
        || scene.linked.borrow().is_open
    {
        return false;
    }

    let audits = scene.audits.borrow();
    let (members, growth) = (scene.members.borrow(), scene.growth.borrow());
    let mut holders = Vec::from_iter((0..=scene.groups).map(|it| (members.clone(), GroupId(it))));
    if growth.risk.is_some() {
        let Some(plan) = growth.plan.as_ref().filter(|it| scene.is_placed(it)) else {
            return false;
        };
        holders.truncate(1);
        holders.extend(
            plan.groups[1..]
                .iter()
                .map(|it| (it.nodes.iter().copied().collect(), GroupId(it.group))),
        );
    }

    holders.iter().all(|(holders, group)| {
        let found: BTreeMap<u64, &Audited> = members
            .iter()
            .filter_map(|node| Some((*node, audits.get(&(*node, *group))?)))
            .collect();
        let applied = found.values().next().map(|it| it.applied);
        found.keys().eq(holders)
            && found
                .values()
                .all(|it| Some(it.applied) == applied && it.under_way == 0)
    })
}

/// Describes every violated invariant.
pub(crate) fn judge(scene: &SimulationState) -> Vec<String> {
    let mut wrong = scene.wrong.borrow().clone();
    scene.close_history();

    // If the run was aborted, unconsumed messages do not count as lost.
    let violations = scene.history.violations().into_iter();
    let whole = wrong.is_empty();
    let violations = violations.filter(|found| whole || !matches!(found, Violation::Lost { .. }));
    wrong.extend(violations.map(|violation| format!("{violation:?}")));

    wrong.extend(scene.other_numbers());
    wrong.extend(scene.out_of_accepted_order());
    wrong.extend(scene.half_transactions());
    wrong.extend(scene.flow.borrow().above_limits());
    wrong.extend(scene.reasons.borrow().mismatch());
    wrong.extend(scene.backoffs.borrow().too_early());

    if whole {
        // These checks need the complete history, including all dead letters and plugin outputs.
        wrong.extend(scene.posted_out_of_turn());
        wrong.extend(scene.misfollowed());
        wrong.extend(scene.misplaced());
        wrong.extend(scene.dropped_by_redrives());
        wrong.extend(scene.waited_in_vain());
    }
    wrong
}

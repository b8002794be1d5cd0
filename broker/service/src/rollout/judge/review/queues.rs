//! Finds the queues whose delay or push URL changes together with a rule that feeds them. Such a
//! setting has no sides, so the old rule must get no events beside the new one.

use std::collections::BTreeMap;

use millrace_model::QueueId;
use millrace_model::catalog::Arrival;
use millrace_model::rollout::change::Side;
use millrace_model::rollout::deployment::Mode;
use millrace_model::rollout::review::{CoupledQueue, RemarkCode, RolloutOptions};

use super::mixed::consent;
use super::subject::{Member, Remarks, Subject};

pub(super) struct AlteredQueue<'s> {
    id: QueueId,
    settings: Vec<&'static str>,
    feeder: &'s Member<'s>,
}

/// Returns the altered queues that the changing rules feed on both sides.
pub(super) fn altered<'s>(subject: &'s Subject<'_>) -> Vec<AlteredQueue<'s>> {
    let [old, new] = &subject.sides.catalogs;
    let fed_before = feeders(subject, Side::Old);

    let mut queues = Vec::new();
    for (id, feeder) in feeders(subject, Side::New) {
        let Some((before, after)) = old.queue(id).zip(new.queue(id)) else {
            continue;
        };
        let former = Arrival::of(&before.settings.config);
        let settings = former.differences(&Arrival::of(&after.settings.config));
        if fed_before.contains_key(&id) && !settings.is_empty() {
            queues.push(AlteredQueue {
                id,
                settings,
                feeder,
            });
        }
    }
    queues
}

/// Returns, for each queue, a member that feeds it on one side with a version of that side only.
fn feeders<'s>(subject: &'s Subject<'_>, side: Side) -> BTreeMap<QueueId, &'s Member<'s>> {
    let catalog = &subject.sides.catalogs[side as usize];
    let mut feeders = BTreeMap::new();
    for member in &subject.members {
        let (own, other) = match side {
            Side::Old => (&member.old, &member.new),
            Side::New => (&member.new, &member.old),
        };
        if let Some(rules) = own
            && (other.is_none() || member.changes_version())
        {
            let queues = catalog.queues_fed_by(&member.name, rules);
            feeders.extend(queues.into_iter().map(|queue| (queue, member)));
        }
    }
    feeders
}

/// Warns of each such queue, or objects if the rollout leaves events to the old rule.
pub(super) fn check(
    subject: &Subject<'_>,
    rollout: &RolloutOptions,
    remarks: &mut Remarks,
) -> Vec<CoupledQueue> {
    let mut coupled = Vec::new();
    for queue in altered(subject) {
        let name = subject.names.queue(queue.id);
        let shown = name.as_ref().map_or_else(
            || "a queue that you may not read".to_owned(),
            |name| format!("queue {name}"),
        );
        let settings = queue.settings.join("` and `");
        let fact =
            format!("{shown} gets its new `{settings}` at once, and keeps that in a rollback");

        let feeder = queue.feeder;
        if keeps_old_side(rollout) {
            let detail = format!(
                "{fact}, but the canary or shadow leaves events to the old rule: remove the \
                 rollout's `mode`, `steps` and `share_percent`, or deliver to a new queue"
            );
            remarks.object(subject, feeder, RemarkCode::Mixed, consent(feeder), detail);
        } else {
            remarks.warn(feeder, RemarkCode::QueueSettings, fact);
        }

        coupled.extend(name.map(|queue| CoupledQueue {
            queue,
            member: feeder.index,
        }));
    }
    coupled
}

/// Returns whether some events take the old side at the start of a rollout.
fn keeps_old_side(rollout: &RolloutOptions) -> bool {
    match (rollout.steps.as_deref(), rollout.mode.unwrap_or_default()) {
        (Some([first, ..]), _) => *first < 100,
        (_, Mode::Canary) => rollout.share_percent != Some(100),
        (_, Mode::Shadow) => true,
        (_, Mode::Switch) => false,
    }
}

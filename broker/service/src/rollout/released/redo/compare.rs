//! Prepares the new plan of an event for the state machine, which compares it with the record.

use millrace_model::log::query::RetainedEventRef;
use millrace_model::messaging::decision::{EventOutputs, RecordedStatus};
use millrace_model::rollout::redo::RedoMode;
use millrace_model::{Event, Plan};

use crate::rollout::wrong_messages::Comparison;

/// Compares a plan with the record, and rewrites its decision so that the state machine finds the
/// same difference. `None` if the event stays as it is: the plugin failed, or topics are involved.
///
/// `suffix` makes the id of a missing message unique, where that is needed. It is `None` at format
/// 1, where plans are compared as they are.
pub(super) fn compare<'c>(
    kept: &'c RetainedEventRef,
    made: &'c EventOutputs,
    event: &'c Event,
    plan: &mut Plan,
    suffix: Option<&str>,
    mode: RedoMode,
) -> Option<Comparison<'c>> {
    let mut compared = Comparison::of(kept, made, event, plan, suffix.is_some())?;
    if let Some(suffix) = suffix {
        rename(&mut compared, plan, suffix, mode);
        plan.decisions[0].set_messages(&compared.wanted);
    }
    Some(compared)
}

/// Gives a new id to each missing message that a consumer could drop as a duplicate, or to all of
/// them if the redo has new ids.
///
/// The id of an output depends on its position among the outputs. So a missing message can have the
/// id of one that stays in the same queue, or that an earlier redo found consumed.
fn rename(compared: &mut Comparison<'_>, plan: &mut Plan, suffix: &str, mode: RedoMode) {
    for index in &compared.difference.missing {
        let wanted = &mut compared.wanted[*index];
        let delivery = &mut plan.deliveries[*index];

        let staying = compared
            .difference
            .right
            .iter()
            .map(|index| &compared.record[*index]);
        let consumed = compared
            .record
            .iter()
            .filter(|message| message.detail.status == RecordedStatus::Superseded);
        let collides = staying.chain(consumed).any(|other| {
            !other.detail.is_format_1
                && (other.queue, other.detail.piece) == (wanted.queue, wanted.detail.piece)
        });
        if !collides && !mode.has_new_ids() {
            continue;
        }

        // Payload 0 is the event itself, and the others count the plan's bodies from 1.
        let message = match delivery.payload.checked_sub(1) {
            Some(body) => Event::from_stored(plan.bodies[body as usize].clone()).ok(),
            None => Some(compared.event.clone()),
        };
        let Some(mut message) = message else { continue };
        message.id = format!("{}{suffix}-{}", compared.event.id, index + 1);
        message.text = None;
        plan.bodies.push(message.stored());
        delivery.payload = u32::try_from(plan.bodies.len()).expect("bounded by the deliveries");
        wanted.detail.piece = u32::MAX;
    }
}

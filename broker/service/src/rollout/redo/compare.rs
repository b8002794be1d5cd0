//! Compares the new plan of an event with the record of what was delivered.

use millrace_model::log::delivered::{self, Difference, Message};
use millrace_model::log::query::KeptEvent;
use millrace_model::messaging::decision::{EventOutputs, Status};
use millrace_model::messaging::output::{Destination, Original, Output};
use millrace_model::rollout::redo::RedoMode;
use millrace_model::{Event, Plan, limit};

use crate::rollout::wrong_messages::Comparison;

/// Compares a plan with the record, and rewrites its decision so that the state machine finds the
/// same difference. `None` if the event stays as it is: the plugin failed, or topics are involved.
///
/// `suffix` makes the id of a missing message unique, where that is needed. It is `None` at format
/// 1, where plans are compared as they are.
pub(super) fn compare<'c>(
    kept: &'c KeptEvent,
    made: &'c EventOutputs,
    event: &'c Event,
    plan: &mut Plan,
    suffix: Option<&str>,
    mode: RedoMode,
) -> Option<Comparison<'c>> {
    let decision = plan.decisions.first()?;
    let is_planned = plan.parked.is_empty() && plan.rejection.is_none();
    let is_known = decision.topics.is_empty() && plan.deliveries.len() <= limit::DECISIONS_KEPT_MAX;
    if !(is_planned && is_known && made.is_complete()) {
        return None;
    }
    let (record, mut wanted) = (made.messages(), decision.planned(&plan.deliveries));
    if suffix.is_some() {
        let outputs = outputs(&wanted, &plan.byte_hashes);
        delivered::align(&Original::new(event), &record, &outputs, &mut wanted);
    }
    let mut compared = Comparison {
        kept,
        event,
        made,
        difference: Difference::between(&record, &wanted),
        record,
        wanted,
    };
    if let Some(suffix) = suffix {
        rename(&mut compared, plan, suffix, mode);
        plan.decisions[0].set_messages(&compared.wanted);
    }
    Some(compared)
}

fn outputs(messages: &[Message], byte_hashes: &[u64]) -> Vec<Output> {
    let outputs = messages.iter().enumerate().map(|(at, message)| Output {
        to: Destination::Queue(message.queue),
        content: message.form,
        delay_ms: message.detail.delay_ms,
        byte_hash: byte_hashes.get(at).copied().unwrap_or(message.form),
    });
    outputs.collect()
}

/// Gives a new id to each missing message that a consumer could drop as a duplicate, or to all of
/// them if the redo has new ids.
///
/// The id of an output depends on its position among the outputs. So a missing message can have the
/// id of one that stays in the same queue, or that an earlier redo found consumed.
fn rename(compared: &mut Comparison<'_>, plan: &mut Plan, suffix: &str, mode: RedoMode) {
    for at in &compared.difference.missing {
        let (wanted, delivery) = (&mut compared.wanted[*at], &mut plan.deliveries[*at]);
        let right = compared.difference.right.iter();
        let right = right.map(|at| &compared.record[*at]);
        let consumed = compared
            .record
            .iter()
            .filter(|it| it.detail.status == Status::Superseded);
        let collides = right.chain(consumed).any(|it| {
            !it.detail.is_format_1
                && (it.queue, it.detail.piece) == (wanted.queue, wanted.detail.piece)
        });
        if !collides && !mode.has_new_ids() {
            continue;
        }
        let message = match delivery.payload.checked_sub(1) {
            Some(body) => Event::from_stored(plan.bodies[body as usize].clone()).ok(),
            None => Some(compared.event.clone()),
        };
        let Some(mut message) = message else { continue };
        message.id = format!("{}{suffix}-{}", compared.event.id, at + 1);
        message.text = None;
        plan.bodies.push(message.stored());
        delivery.payload = u32::try_from(plan.bodies.len()).expect("bounded by the deliveries");
        wanted.detail.piece = u32::MAX;
    }
}

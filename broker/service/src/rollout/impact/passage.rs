//! The way of one event through one side of a change.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_model::messaging::output;
use millrace_model::router::Plan;
use millrace_model::{Account, Event, QueueId, SubscriptionId};

use crate::messaging::publish::EventOutcome;
use crate::rollout::backtest::comparison::Handling;
use crate::rollout::backtest::paths::Sent;

/// The delay and the stored form of a message.
pub(super) type Form = (Option<u64>, Bytes);

#[derive(Default)]
pub(super) struct Passage {
    pub(super) outcome: EventOutcome,
    /// What each subscription that took the event did. A topic has its admission id.
    pub(super) visits: BTreeMap<SubscriptionId, Visit>,
}

#[derive(Default)]
pub(super) struct Visit {
    /// The code and the message of a failure or refusal.
    pub(super) failure: Option<(String, String)>,
    /// By the short name of the queue or topic.
    pub(super) outputs: BTreeMap<String, Vec<Form>>,
}

impl Passage {
    /// Adds a rehearsed plan of the event `stored`.
    pub(super) fn add_plan(&mut self, account: Account, plan: &Plan, stored: &Bytes) {
        self.outcome.add_plan(plan, stored);
        let Some(trace) = &plan.trace else { return };

        for (decision, explained) in trace.decisions.iter().zip(&plan.explained) {
            let visit = self.visits.entry(decision.subscription).or_default();
            if let Some((_, code)) = trace
                .failed
                .iter()
                .find(|(id, _)| *id == decision.subscription)
            {
                let reason = explained.reason.as_deref().unwrap_or_default();
                let detail = reason.trim_start_matches(&format!("{code}: "));
                visit.failure = Some((code.clone(), detail.to_owned()));
            }

            for (to, (payload, delay_ms)) in explained.to.iter().zip(&explained.forms) {
                let forms = visit
                    .outputs
                    .entry(account.short(to).into_owned())
                    .or_default();
                forms.push((*delay_ms, plan.body(*payload).unwrap_or(stored).clone()));
            }
        }
    }

    pub(super) fn messages(&self) -> impl Iterator<Item = (QueueId, Form)> {
        let messages = self.outcome.messages.iter();
        messages.filter_map(|(queue, delay_ms, body)| Some(((*queue)?, (*delay_ms, body.clone()))))
    }
}

impl Visit {
    pub(super) fn handling(&self) -> Handling<'_> {
        if let Some((code, detail)) = &self.failure {
            return Handling::Failed(code, detail.clone());
        }

        let mut sent = Vec::new();
        for (to, forms) in &self.outputs {
            sent.extend(forms.iter().map(|(delay_ms, event)| Sent {
                to,
                event,
                delay_ms: *delay_ms,
            }));
        }
        Handling::Sent(sent)
    }

    /// Returns whether both have the same outputs, or both have failed.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        if self.failure.is_some() || other.failure.is_some() {
            return self.failure.is_some() == other.failure.is_some();
        }

        let mut pairs = self.outputs.values().zip(other.outputs.values());
        self.outputs.keys().eq(other.outputs.keys())
            && pairs.all(|(own, others)| unpaired(own, others) == [0, 0])
    }
}

/// Counts the messages of each side for which the other has none of equal content and delay.
pub(super) fn unpaired(old: &[Form], new: &[Form]) -> [u64; 2] {
    if old == new {
        return [0, 0];
    }
    if old.is_empty() || new.is_empty() {
        return [old.len() as u64, new.len() as u64];
    }

    let mut balances = BTreeMap::<_, i64>::new();
    for (forms, sign) in [(old, -1), (new, 1)] {
        for (delay_ms, body) in forms {
            let content = Event::from_stored(body.clone())
                .ok()
                .as_ref()
                .map(output::content);
            *balances.entry((*delay_ms, content)).or_default() += sign;
        }
    }

    let mut counts = [0, 0];
    for balance in balances.into_values() {
        counts[usize::from(balance > 0)] += balance.unsigned_abs();
    }
    counts
}

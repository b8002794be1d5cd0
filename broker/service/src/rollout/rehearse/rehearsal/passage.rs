//! The way of one event through one side of a change or backtest.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_model::messaging::output;
use millrace_model::router::{Admitted, Plan, Rejection, TopicRules};
use millrace_model::{Account, Event, Name, QueueId, SubscriptionId};

use crate::messaging::publish::EventOutcome;

/// The delay and the stored form of a message.
pub(in crate::rollout) type Form = (Option<u64>, Bytes);

/// An event as its topic would store it, or its refusal.
pub(in crate::rollout) type Accepted = Result<(Event, Bytes), Rejection>;

/// An event at one destination.
#[derive(Debug, PartialEq)]
pub(in crate::rollout) struct Sent<'v> {
    pub(in crate::rollout) to: &'v str,
    pub(in crate::rollout) event: &'v Bytes,
    pub(in crate::rollout) delay_ms: Option<u64>,
}

#[derive(Default)]
pub(in crate::rollout) struct Passage {
    pub(in crate::rollout) outcome: EventOutcome,
    /// What each subscription that took the event did. A topic has its admission id.
    pub(in crate::rollout) visits: BTreeMap<SubscriptionId, Visit>,
}

#[derive(Default)]
pub(in crate::rollout) struct Visit {
    /// The code and the message of a failure or refusal.
    pub(in crate::rollout) failure: Option<(String, String)>,
    /// By the short name of the queue or topic.
    pub(in crate::rollout) outputs: BTreeMap<String, Vec<Form>>,
}

impl Passage {
    /// Adds a rehearsed plan of the event `stored`.
    pub(in crate::rollout) fn add_plan(&mut self, account: Account, plan: &Plan, stored: &Bytes) {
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

    pub(in crate::rollout) fn messages(&self) -> impl Iterator<Item = (QueueId, Form)> {
        let messages = self.outcome.messages.iter();
        messages.filter_map(|(queue, delay_ms, body)| Some(((*queue)?, (*delay_ms, body.clone()))))
    }
}

impl Visit {
    /// The decision of a topic, which has itself as its only destination.
    pub(in crate::rollout) fn of_admission(topic: &Name, accepted: &Accepted) -> Self {
        let mut visit = Self::default();
        match accepted {
            Ok((_, stored)) => {
                let outputs = vec![(None, stored.clone())];
                visit.outputs.insert(topic.to_string(), outputs);
            }
            Err(rejection) => visit.fail(rejection),
        }
        visit
    }

    pub(in crate::rollout) fn fail(&mut self, rejection: &Rejection) {
        self.failure = Some(match rejection {
            Rejection::ByAdmission(why) => (why.code.clone(), format!("refused: {}", why.detail)),
            Rejection::AdmissionFailed { code, detail } => (code.clone(), detail.clone()),
            other => (other.code().to_owned(), other.to_string()),
        });
    }

    /// Returns the outputs, sorted by destination.
    pub(in crate::rollout) fn sent(&self) -> Vec<Sent<'_>> {
        let mut sent = Vec::new();
        for (to, forms) in &self.outputs {
            sent.extend(forms.iter().map(|(delay_ms, event)| Sent {
                to,
                event,
                delay_ms: *delay_ms,
            }));
        }
        sent
    }

    /// Returns whether both have the same outputs, or both have failed.
    pub(in crate::rollout) fn is_like(&self, other: &Self) -> bool {
        if self.failure.is_some() || other.failure.is_some() {
            return self.failure.is_some() == other.failure.is_some();
        }

        let mut pairs = self.outputs.values().zip(other.outputs.values());
        self.outputs.keys().eq(other.outputs.keys())
            && pairs.all(|(own, others)| unpaired(own, others) == [0, 0])
    }
}

/// Applies an admission's result to a retained event, and then the topic's `rules`.
pub(in crate::rollout) async fn accept(
    admitted: Admitted,
    (event, stored): (&Event, &Bytes),
    rules: Option<&dyn TopicRules>,
) -> Accepted {
    let changed = admitted?;
    let stored = changed
        .as_ref()
        .map_or_else(|| stored.clone(), Event::stored);
    let event = changed.unwrap_or_else(|| event.clone());

    if let Some(rules) = rules
        && let Some(why) = rules.refusal(event.clone()).await
    {
        return Err(Rejection::ByAdmission(why));
    }
    Ok((event, stored))
}

/// Counts the messages of each side for which the other has none of equal content and delay.
pub(in crate::rollout) fn unpaired(old: &[Form], new: &[Form]) -> [u64; 2] {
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

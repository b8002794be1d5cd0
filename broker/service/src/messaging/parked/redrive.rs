//! Plans parked events again, and delivers those that now succeed.

use std::sync::Arc;

use millrace_model::log::command::RedriveParked;
use millrace_model::{Catalog, Event, Proposal, Refusal, limit};
use tokio::time::Instant;

use super::{ParkedList, ParkedSelection, decode_next, encode_next};
use crate::auth::access::Action;
use crate::base::lookup::ResolvedSubscription;
use crate::context::idempotency::{Execution, numbers};
use crate::messaging::cross_group;
use crate::messaging::plugin_state::{StepMemory, check_not_migrating};
use crate::messaging::replan::{ParsedEvents, delay_until, has_failed, parse_events, to_replanned};
use crate::{IdempotencyKey, Messaging, Principal, ServiceError};

/// The result of a redrive of parked events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParkedRedrive {
    /// The number of events that left the parked list.
    pub redriven: u64,
    /// The number of events that stay parked, with a new reason. An event whose plan is too large
    /// even for a request of its own keeps the old reason.
    pub parked: u64,
    /// The last sequence that was examined, if more events may match.
    pub next: Option<u64>,
}

impl ParkedRedrive {
    fn from_record(record: &[u64]) -> Result<Self, ServiceError> {
        let [passed_over, next, redriven, parked] = numbers(record)?;
        Ok(Self {
            redriven,
            parked: parked + passed_over,
            next: decode_next(next),
        })
    }
}

/// A redrive that is ready to be committed.
struct PlannedRedrive {
    /// `None` if nothing would change.
    proposal: Option<Proposal<RedriveParked>>,
    /// 1 if the first event was skipped because its plan is too large, otherwise 0.
    passed_over: u64,
    next: Option<u64>,
}

impl Messaging<'_> {
    /// Plans up to `max` matching parked events again and delivers them, oldest first.
    ///
    /// # Errors
    /// As [`Self::parked`]; `out_of_range`, or a planning error.
    pub async fn redrive_parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        selection: &ParkedSelection,
        max: u32,
        key: Option<IdempotencyKey>,
    ) -> Result<ParkedRedrive, ServiceError> {
        self.auth()
            .authorize_resending(principal, list.resource())
            .await?;
        self.check_storage()?;
        self.auth()
            .audit(principal, Action::Redrive, list.resource())
            .await?;
        ServiceError::check_range("/max", max.into(), 1, limit::REDRIVE_MESSAGES_MAX.into())?;

        let attempt = |catalog| self.plan_and_redrive(catalog, list, selection, max, key);
        self.context.with_topic(list.topic, attempt).await
    }

    /// Plans and commits a redrive, and plans it again if the routing has changed meanwhile.
    async fn plan_and_redrive(
        self,
        mut catalog: Arc<Catalog>,
        list: ParkedList<'_>,
        selection: &ParkedSelection,
        max: u32,
        key: Option<IdempotencyKey>,
    ) -> Result<ParkedRedrive, ServiceError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let began = Instant::now();
            let (route, subscription) = list.find(&catalog)?;
            let target = self.context.topic_target(&route.topic, key);
            if let Some(record) = self.context.find_earlier_record(target).await? {
                return ParkedRedrive::from_record(&record);
            }

            let resolved = ResolvedSubscription {
                catalog: &catalog,
                route,
                subscription,
            };
            let PlannedRedrive {
                proposal,
                passed_over,
                next,
            } = self.plan_parked(resolved, selection, max).await?;
            let Some(proposal) = proposal else {
                return Ok(ParkedRedrive {
                    redriven: 0,
                    parked: passed_over,
                    next,
                });
            };

            let context = [passed_over, encode_next(next)];
            match self
                .context
                .commit_keyed(target, &context, proposal)
                .await?
            {
                Ok(Execution::Repeat(record)) => return ParkedRedrive::from_record(&record),
                Ok(Execution::First(counts)) => {
                    return Ok(ParkedRedrive {
                        redriven: counts.redriven,
                        parked: counts.parked + passed_over,
                        next,
                    });
                }
                Err(Refusal::StalePlan(_)) if attempt < limit::PLAN_ATTEMPTS_MAX => {
                    self.context
                        .after_stale_plan(attempt, began.elapsed())
                        .await;
                }
                Err(refusal) => return Err(refusal.into()),
            }
            catalog = self.context.fresh_for_topic(list.topic).await?;
        }
    }

    /// Makes new plans for parked events, and builds the command that applies them.
    async fn plan_parked(
        self,
        resolved: ResolvedSubscription<'_>,
        selection: &ParkedSelection,
        max: u32,
    ) -> Result<PlannedRedrive, ServiceError> {
        let ResolvedSubscription {
            catalog,
            subscription,
            ..
        } = resolved;
        let group = resolved.group();
        let page = self
            .read_parked(group, subscription.id, selection, max)
            .await?;
        let memory = self.memory(resolved, None).await?;
        if memory.is_some() {
            check_not_migrating(&subscription.settings.config)?;
        }

        let texts = page.items.into_iter();
        let texts = texts.map(|(parked, text)| (parked.sequence, text));
        let ParsedEvents {
            sequences,
            events,
            unreadable: mut redriven,
        } = parse_events(texts, subscription.id);

        let now = self.context.clock().now();
        let due: Vec<_> = events.iter().map(Event::deliver_at).collect();
        let lent = memory.as_ref().map(StepMemory::lend);
        let plans = self.replan_first(resolved, events, now, lent).await?;
        let since = plans.iter().map(|plan| plan.since).max();

        // Take the plans up to the first event that has none, or whose plan cannot be used.
        let mut payloads = Vec::new();
        let mut first_omitted = sequences.get(plans.len()).copied();
        let mut follows_failure = false;
        for ((sequence, mut plan), due) in sequences.into_iter().zip(plans).zip(due) {
            if follows_failure {
                // The plugin is stateful: its plans for events after a failure are discarded.
                first_omitted = Some(sequence);
                break;
            }

            delay_until(catalog, subscription.id, &mut plan, due, now);
            follows_failure = memory.is_some() && has_failed(&plan);
            let Some((event, bodies)) = to_replanned(sequence, plan, subscription.id) else {
                first_omitted = Some(sequence);
                break;
            };
            redriven.push(event);
            payloads.extend(bodies);
        }

        // The next request begins with the event that did not fit, unless that event was the first
        // of this request: then it is skipped.
        redriven.retain(|event| first_omitted.is_none_or(|omitted| event.sequence < omitted));
        let (passed_over, next) = match first_omitted {
            None => (0, page.next),
            Some(omitted) if redriven.is_empty() => (1, Some(omitted)),
            Some(omitted) => (0, Some(omitted - 1)),
        };

        let plans = redriven
            .iter()
            .map(|event| (&event.deliveries, &event.parked));
        let command = RedriveParked {
            subscription: subscription.id,
            revision: catalog.revision,
            since: since.unwrap_or_default(),
            elsewhere: cross_group::elsewhere(catalog, group, plans),
            events: redriven,
            step: memory.map(|memory| memory.step()),
        };
        let is_empty = command.events.is_empty();
        let proposal = Proposal { command, payloads };
        Ok(PlannedRedrive {
            proposal: (!is_empty).then_some(proposal),
            passed_over,
            next,
        })
    }
}

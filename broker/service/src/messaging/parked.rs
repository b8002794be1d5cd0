//! Lists, redrives and discards parked events: those on which a subscription's plugin failed.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::log::command::{Discard, RedriveParked};
use millrace_model::log::query::ParkedEvent;
use millrace_model::observe::plugin_log::{LogLine, LogQuery};
use millrace_model::router::Scope;
use millrace_model::{Account, Event, GroupId, Proposal, Query, Refusal, SubscriptionId, limit};

use crate::auth::access::{Action, Resource};
use crate::base::backoff::wait;
use crate::base::lookup;
use crate::context::idempotency::{Execution, numbers};
use crate::limits::memory::{Listed, cut};
use crate::messaging::cross_group;
use crate::messaging::plugin_state::{StepMemory, check_not_migrating};
use crate::messaging::replan::{delay_until, failed, readable, replanned};
use crate::{IdempotencyKey, Messaging, Principal, ServiceError};

/// The parked list of a subscription.
#[derive(Clone, Copy, Debug)]
pub struct ParkedList<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The subscription.
    pub subscription: &'a str,
}

/// Which events of a parked list are meant. What is `None` does not matter.
#[derive(Clone, Debug, Default)]
pub struct ParkedSelection {
    /// Those with a larger sequence.
    pub after: Option<u64>,
    /// Those with one of these sequences.
    pub sequences: Option<BTreeSet<u64>>,
    /// Events that were parked for a reason with this code.
    pub code: Option<String>,
    /// Events that this plugin version (`name@version`) failed on.
    pub plugin: Option<String>,
}

impl ParkedSelection {
    /// Whether every event behind `after` is wanted.
    fn has_no_filter(&self) -> bool {
        self.sequences.is_none() && self.code.is_none() && self.plugin.is_none()
    }

    fn has(&self, event: &ParkedEvent) -> bool {
        let sequences = self.sequences.as_ref();
        sequences.is_none_or(|wanted| wanted.contains(&event.sequence))
            && self.code.as_ref().is_none_or(|code| *code == event.code)
            && (self.plugin.as_deref())
                .is_none_or(|plugin| Some(short(plugin)) == event.plugin.as_deref().map(short))
    }

    /// Where the list is read from.
    fn begins_after(&self) -> Option<u64> {
        let first = self.sequences.as_ref().and_then(BTreeSet::first);
        self.after.max(first.map(|first| first.saturating_sub(1)))
    }

    /// Whether no wanted event can be behind `last`.
    fn ends_at(&self, last: u64) -> bool {
        let most = self.sequences.as_ref().map(BTreeSet::last);
        most.is_some_and(|most| most.is_none_or(|most| *most <= last))
    }
}

/// A plugin version without its account, which the host records and a caller may omit.
fn short(plugin: &str) -> &str {
    Account::split(plugin).1
}

/// Most lines of a plugin that are shown with a parked event.
const LINES_MAX: u32 = 100;

/// Most pages of a parked list that one request looks at for the events that it wants.
const PAGES_MAX: u32 = 20;

/// What came of a redrive of parked events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParkedRedrive {
    /// How many left the parked list.
    pub redriven: u64,
    /// How many stay in it, with the new reason. An event that has no room in a request of its own
    /// keeps the old one.
    pub parked: u64,
    /// The last sequence that was looked at, if there may be more behind it.
    pub next: Option<u64>,
}

impl ParkedRedrive {
    fn recorded(record: &[u64]) -> Result<Self, ServiceError> {
        let [passed_over, next, redriven, parked] = numbers(record)?;
        Ok(Self {
            redriven,
            parked: parked + passed_over,
            next: decode_next(next),
        })
    }
}

/// The `next` of a response as a number of an idempotency record.
fn encode_next(next: Option<u64>) -> u64 {
    next.map_or(0, |next| next + 1)
}

fn decode_next(number: u64) -> Option<u64> {
    number.checked_sub(1)
}

fn not_parked(sequence: u64) -> ServiceError {
    let detail = format!("no event with the sequence {sequence} is parked");
    ServiceError::problem("", "parked_event_not_found", detail)
}

/// A redrive that is to be committed.
struct PlannedRedrive {
    /// None when nothing would change.
    proposal: Option<Proposal<RedriveParked>>,
    /// 1 if the first event alone had no room: it stays as it is. Else 0.
    passed_over: u64,
    next: Option<u64>,
}

impl ParkedList<'_> {
    fn resource(&self) -> Resource<'_> {
        Resource::Subscription(self.topic, self.subscription)
    }

    fn find(
        self,
        catalog: &Catalog,
    ) -> Result<(&Arc<TopicRoute>, &Arc<Subscription>), ServiceError> {
        lookup::subscription(catalog, self.topic, self.subscription)
    }
}

impl Messaging<'_> {
    /// Drops the parked events that are wanted for good, oldest first, up to
    /// [`limit::REDRIVE_MESSAGES_MAX`] of them. How many, and where to go on if there may be more.
    ///
    /// # Errors
    /// As [`Self::parked`].
    pub async fn discard_wanted(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        wanted: &ParkedSelection,
        key: Option<IdempotencyKey>,
    ) -> Result<(u64, Option<u64>), ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Discard, list.resource())
            .await?;
        let catalog = self.context.fresh_for_topic(list.topic).await?;
        let (route, subscription) = list.find(&catalog)?;
        let (group, id) = (route.topic.group, subscription.id);
        let found = self.find_parked(group, id, wanted, limit::REDRIVE_MESSAGES_MAX);
        let (mut found, next) = found.await?;
        // A retry completes the selection of the first request, and takes no later event.
        let last = found.last().map_or(0, |event| event.sequence);
        let selection = vec![last, found.len() as u64, encode_next(next)];
        let selection = self
            .context
            .first_context(self.context.topic_target(&route.topic, key), selection);
        let [last, selected, next] = numbers(&selection.await?)?;
        found.retain(|event| event.sequence <= last);
        let earlier = selected.saturating_sub(found.len() as u64);
        // Proposed at once, so that they go into the log together.
        let discards = found.iter().map(|event| {
            let discard = Discard {
                subscription: id,
                sequence: Some(event.sequence),
            };
            self.context.commit_bare(group, discard)
        });
        let (mut count, mut failure) = (0, None);
        for discarded in join_all(discards).await {
            match discarded {
                Ok(Ok(one)) => count += one,
                Ok(Err(refusal)) => failure = failure.or(Some(refusal.into())),
                Err(unavailable) => failure = failure.or(Some(unavailable)),
            }
        }
        self.state.metrics.discarded.inc_by(count);
        failure.map_or(Ok((earlier + count, decode_next(next))), Err)
    }

    /// Drops parked events for good: the one with this sequence, or all. How many.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `parked_event_not_found`, or an
    /// availability error.
    pub async fn discard_parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        sequence: Option<u64>,
        key: Option<IdempotencyKey>,
    ) -> Result<u64, ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Discard, list.resource())
            .await?;
        let catalog = self.context.fresh_for_topic(list.topic).await?;
        let (route, subscription) = list.find(&catalog)?;
        let discard = Discard {
            subscription: subscription.id,
            sequence,
        };
        let target = self.context.topic_target(&route.topic, key);
        let count = self
            .context
            .commit_keyed(target, &[], Proposal::bare(discard));
        let count = match count.await?? {
            Execution::First(count) => count,
            repeat @ Execution::Repeat(_) => return repeat.count(),
        };
        if let (0, Some(sequence)) = (count, sequence) {
            return Err(not_parked(sequence));
        }
        self.state.metrics.discarded.inc_by(count);
        Ok(count)
    }

    /// Shows parked events, oldest first.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `overloaded`, or an
    /// availability error.
    pub async fn parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        wanted: &ParkedSelection,
        limit: u32,
    ) -> Result<Listed<ParkedEvent>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, list.resource())
            .await?;
        let catalog = self.context.fresh_for_topic(list.topic).await?;
        let (route, subscription) = list.find(&catalog)?;
        let found = self.read_parked(route.topic.group, subscription.id, wanted, limit);
        let mut found = found.await?;
        for (event, _) in &mut found.items {
            event.plugin = event.plugin.as_deref().map(|it| short(it).to_owned());
        }
        Ok(found)
    }

    /// Shows one parked event, with what its plugin wrote about it as far as the nodes still have
    /// that.
    ///
    /// # Errors
    /// As [`Self::parked`], and `parked_event_not_found`.
    pub async fn parked_event(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        sequence: u64,
    ) -> Result<(Listed<ParkedEvent>, Vec<(u64, LogLine)>), ServiceError> {
        let wanted = ParkedSelection {
            sequences: Some(BTreeSet::from([sequence])),
            ..ParkedSelection::default()
        };
        let found = self.parked(principal, list, &wanted, 1).await?;
        let Some((parked, stored)) = found.items.first() else {
            return Err(not_parked(sequence));
        };
        let event = Event::from_json(stored.clone()).ok();
        let plugin = parked.plugin.clone();
        let plugin = plugin.filter(|it| self.auth().may_read_log(principal, list.resource(), it));
        let Some((plugin, event)) = plugin.zip(event) else {
            return Ok((found, Vec::new()));
        };
        let query = LogQuery {
            plugin: Some(plugin),
            topic: Some(list.topic.to_owned()),
            subscription: Some(list.subscription.to_owned()),
            event: Some(event.id),
            limit: LINES_MAX,
            ..LogQuery::default()
        };
        let lines = self.plugin_lines(query).await.lines;
        Ok((found, lines))
    }

    /// The parked events that are wanted, without their payloads, and where to go on if there may
    /// be more.
    pub(crate) async fn find_parked(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        wanted: &ParkedSelection,
        max: u32,
    ) -> Result<(Vec<ParkedEvent>, Option<u64>), ServiceError> {
        let page = if wanted.has_no_filter() {
            max
        } else {
            limit::PAGE_ITEMS_MAX
        };
        let (mut found, mut after) = (Vec::new(), wanted.begins_after());
        for _ in 0..PAGES_MAX {
            let parked = self.parked_page(group, subscription, after, page).await?;
            let (count, last) = (parked.len(), parked.last().map(|event| event.sequence));
            found.extend(parked.into_iter().filter(|event| wanted.has(event)));
            if found.len() >= max as usize {
                found.truncate(max as usize);
                let next = found.last().map(|event| event.sequence);
                return Ok((found, next));
            }
            if count < page as usize || last.is_none_or(|last| wanted.ends_at(last)) {
                return Ok((found, None));
            }
            after = last;
        }
        Ok((found, after))
    }

    /// Up to `limit` events of a parked list, without their payloads.
    pub(crate) async fn parked_page(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        after: Option<u64>,
        limit: u32,
    ) -> Result<Vec<ParkedEvent>, ServiceError> {
        let query = Query::Parked {
            subscription,
            after,
            limit,
        };
        Ok(self.context.read(group, query).await??)
    }

    async fn read_parked(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        wanted: &ParkedSelection,
        max: u32,
    ) -> Result<Listed<ParkedEvent>, ServiceError> {
        let found = self.find_parked(group, subscription, wanted, max);
        let (mut parked, mut next) = found.await?;
        if cut(&mut parked, |event| event.payload) {
            next = parked.last().map(|event| event.sequence);
        }
        self.listed(group, parked, |it| it.payload, next).await
    }

    /// Plans parked events anew and delivers them, oldest first: up to `max` of those that are
    /// wanted.
    ///
    /// # Errors
    /// As [`Self::parked`]; `out_of_range`, or what keeps plans from being made.
    pub async fn redrive_parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        wanted: &ParkedSelection,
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
        let most = limit::REDRIVE_MESSAGES_MAX;
        ServiceError::check_range("/max", max.into(), 1, most.into())?;
        let mut attempt = 0;
        loop {
            attempt += 1;
            let catalog = self.context.fresh_for_topic(list.topic).await?;
            let (route, subscription) = list.find(&catalog)?;
            let target = self.context.topic_target(&route.topic, key);
            if let Some(record) = self.context.earlier_record(target).await? {
                return ParkedRedrive::recorded(&record);
            }
            let planned = self.plan_parked(&catalog, route, subscription, (wanted, max));
            let PlannedRedrive {
                proposal,
                passed_over,
                next,
            } = planned.await?;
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
                Ok(Execution::Repeat(record)) => return ParkedRedrive::recorded(&record),
                Ok(Execution::First(done)) => {
                    return Ok(ParkedRedrive {
                        redriven: done.redriven,
                        parked: done.parked + passed_over,
                        next,
                    });
                }
                Err(Refusal::StalePlan(_)) if attempt < limit::PLAN_ATTEMPTS_MAX => {
                    wait(attempt).await;
                }
                Err(refusal) => return Err(refusal.into()),
            }
        }
    }

    /// Makes new plans for parked events, and the command that follows them.
    async fn plan_parked(
        self,
        catalog: &Arc<Catalog>,
        route: &Arc<TopicRoute>,
        subscription: &Arc<Subscription>,
        (wanted, max): (&ParkedSelection, u32),
    ) -> Result<PlannedRedrive, ServiceError> {
        let group = route.topic.group;
        let found = self
            .read_parked(group, subscription.id, wanted, max)
            .await?;
        let memory = self.memory(catalog, (route, subscription), None).await?;
        if memory.is_some() {
            check_not_migrating(&subscription.settings.config)?;
        }
        let texts = found.items.into_iter();
        let texts = texts.map(|(parked, text)| (parked.sequence, text));
        let (sequences, events, mut redriven) = readable(texts, subscription.id);
        let now = self.context.clock().now();
        let due: Vec<_> = events.iter().map(Event::deliver_at).collect();
        let scope = Scope::Redrive(Arc::clone(subscription));
        let lent = memory.as_ref().map(StepMemory::lend);
        let plans = self.replan_first((catalog, route), scope, (events, now), lent);
        let plans = plans.await?;
        let since = plans.iter().map(|plan| plan.since).max();
        let (mut payloads, mut full_at) = (Vec::new(), sequences.get(plans.len()).copied());
        let (next, mut is_last) = (found.next, false);
        for ((sequence, mut plan), due) in sequences.into_iter().zip(plans).zip(due) {
            if is_last {
                // The plugin is stateful: its plans for events after a failure are discarded.
                full_at = Some(sequence);
                break;
            }
            delay_until((&**catalog, subscription.id), &mut plan, due, now);
            is_last = memory.is_some() && failed(&plan);
            let Some((event, bodies)) = replanned(sequence, plan, subscription.id) else {
                full_at = Some(sequence);
                break;
            };
            redriven.push(event);
            payloads.extend(bodies);
        }
        // The next request begins with the event that had no room, unless that event was the first
        // of this request: then it is skipped.
        redriven.retain(|event| full_at.is_none_or(|at| event.sequence < at));
        let (passed_over, next) = match full_at {
            None => (0, next),
            Some(at) if redriven.is_empty() => (1, Some(at)),
            Some(at) => (0, Some(at - 1)),
        };
        let plans = redriven.iter().map(|it| (&it.deliveries, &it.parked));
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

//! Compares the outcomes of retained events on both sides of a change.
//!
//! The work belongs to one request, and runs in short turns in the lane of searches. It ends when
//! the client leaves, and reports what it had no time for.

mod outdated;
mod sample;
pub(in crate::rollout) mod tally;
mod topic;
mod withheld;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::auth::access::AccessRequest;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::Topic;
use millrace_model::log::query::EventsWanted;
use millrace_model::observe::printout::{Printout, Printouts};
use millrace_model::rollout::change::MemberName;
use millrace_model::rollout::impact::{ChangeImpact, ImpactCount, PathImpact, QueueImpact};
use millrace_model::{Name, QueueId, SubscriptionId, Timestamp};
use tokio::time::Instant;

use self::tally::Tally;
use self::topic::{Routings, TopicRun};
use super::rehearsal::READ_BYTES;
use super::rehearsal::sides::Sides;
use crate::auth::access::{Action, Resource};
use crate::messaging::retained::SequenceRange;
use crate::messaging::scan::SCAN_TIME;
use crate::{Messaging, Principal, Rollout, ServiceError};

pub(in crate::rollout) const HOUR_MS: u64 = 3_600_000;

/// How long one comparison may take. Proxies commonly end a request after a minute.
const TIME_MAX: Duration = Duration::from_secs(45);

impl Rollout<'_> {
    /// Compares the sides of a stored change on the events that are retained now.
    ///
    /// # Errors
    /// `change_not_found`, `overloaded`, or an availability error.
    pub async fn change_impact(
        self,
        principal: Principal,
        number: u64,
    ) -> Result<ChangeImpact, ServiceError> {
        let change = self.readable_change(principal, number).await?;
        let sides =
            Arc::new(Sides::of_change(&self.context.full_catalog(), &change).with_refusals());

        let obstacle = sides.lacks_resource().then_some(UnknownReason::Deleted);
        let tally = Box::pin(self.compare_sides(principal, &sides, None, obstacle)).await?;
        Ok(self.visible_impact(principal, &sides, &tally))
    }

    /// Compares `last` events of each entry topic. With an `obstacle`, it only counts them.
    pub(in crate::rollout) async fn compare_sides(
        self,
        principal: Principal,
        sides: &Arc<Sides>,
        last: Option<u64>,
        obstacle: Option<UnknownReason>,
    ) -> Result<Tally, ServiceError> {
        let _slot = obstacle
            .is_none()
            .then(|| self.state.rehearsals.take(sides.account))
            .transpose()?;
        let context = self.context.isolated(READ_BYTES).unscoped();
        let unscoped = self.with(&context);
        let deadline = Instant::now() + TIME_MAX;
        let now = context.clock().now();
        let may_run = self.may_run_members(principal, sides);

        let mut tally = Tally::new(sides, Timestamp(now.0.saturating_sub(HOUR_MS)));
        let mut sources = Vec::new();
        for route in sides
            .entries
            .iter()
            .filter_map(|name| sides.catalogs[0].topics.get(name))
        {
            let topic = &route.topic;
            if !sides.is_own(&topic.name) {
                tally.impact.unknown.add(UnknownReason::ForeignSource, 1);
                continue;
            }

            let range = unscoped.messaging().retained_range(topic).await?;
            let retained = range.last + 1 - range.first;
            let is_allowed = may_run && self.may_peek(principal, &topic.name);
            let dropped = unscoped.count_dropped(topic, range, &mut tally).await?;
            if self.is_hidden_topic(principal, &topic.name) {
                tally.impact.unknown.add(UnknownReason::Hidden, 1);
                tally.recent_unchecked += unscoped.events_last_hour(topic).await?;
                continue;
            }

            tally
                .impact
                .unknown
                .add(UnknownReason::NotRetained, dropped);
            if let Some(reason) = obstacle.or((!is_allowed).then_some(UnknownReason::Forbidden)) {
                tally.impact.unknown.add(reason, retained);
                tally.recent_unchecked += unscoped.events_last_hour(topic).await?;
            } else if retained > 0 {
                sources.push((topic, range));
            }
        }

        // Small topics come first, and leave the rest of their time to the large ones.
        sources.sort_by_key(|(_, range)| range.last - range.first);
        let printout = Printout::default();
        let printouts = self.member_printouts(principal, sides, &printout);
        let mut routings = Routings::new(&context, sides, printouts);
        for (index, (topic, range)) in sources.iter().enumerate() {
            let topics_left = u32::try_from(sources.len() - index).unwrap_or(u32::MAX);
            let own_deadline =
                Instant::now() + deadline.saturating_duration_since(Instant::now()) / topics_left;
            let mut run = TopicRun::new(unscoped.messaging(), sides, topic, *range, last);

            while !run.is_done && Instant::now() < own_deadline {
                let turn = async move |messaging: Messaging<'_>| {
                    let until = Instant::now() + SCAN_TIME;
                    while !run.is_done && Instant::now() < until {
                        run.step(messaging, &mut routings, &mut tally).await?;
                    }
                    Ok((run, routings, tally))
                };
                (run, routings, tally) =
                    unscoped.messaging().in_lane_of(sides.account, turn).await?;
            }
            run.finish(&mut routings, &mut tally);
        }

        tally.finish();
        tally.impact.printed = printout.printed();
        Ok(tally)
    }

    /// Selects the members whose printed lines the caller gets. Other subscriptions run too, but
    /// the caller may lack the rights to their lookups.
    fn member_printouts(
        self,
        principal: Principal,
        sides: &Sides,
        printout: &Printout,
    ) -> Printouts {
        let mut printouts = Printouts::new();
        for (id, name) in &sides.members {
            let short_name = name.short();
            if self.may_peek(principal, &name.topic)
                && self.auth().may_get(principal, short_name.resource())
            {
                printouts.insert(*id, printout.for_member(short_name.path()));
            }
        }
        printouts
    }

    /// Counts the events that a topic has dropped, unless it retains more than the last hour.
    async fn count_dropped(
        self,
        topic: &Topic,
        range: SequenceRange,
        tally: &mut Tally,
    ) -> Result<u64, ServiceError> {
        let dropped = range.first - 1;
        let retained = range.last - dropped;
        if dropped == 0 || self.events_last_hour(topic).await? < retained {
            return Ok(0);
        }

        // For an older topic, only the series say whether they were recent.
        if topic.settings.created_at >= tally.hour_ago {
            tally.recent_unchecked += dropped;
        }
        Ok(dropped)
    }

    pub(in crate::rollout) async fn events_last_hour(
        self,
        topic: &Topic,
    ) -> Result<u64, ServiceError> {
        let since = Timestamp(self.context.clock().now().0.saturating_sub(HOUR_MS));
        let wanted = EventsWanted::Since(since);
        let page = self.messaging().retained_page(topic, wanted, 1).await?;
        let first = page.events.first();
        Ok(first.map_or(0, |event| (page.last + 1).saturating_sub(event.sequence)))
    }

    pub(in crate::rollout) fn may_peek(self, principal: Principal, topic: &Name) -> bool {
        let topic = topic.short(self.context.account());
        self.auth().may_do(
            principal,
            AccessRequest::new(Action::Peek, Resource::Topic(topic.as_str())),
        )
    }

    /// Whether the caller may not even know how many events a topic has.
    fn is_hidden_topic(self, principal: Principal, topic: &Name) -> bool {
        let short_name = topic.short(self.context.account());
        let resource = Resource::Topic(short_name.as_str());
        !self.auth().may_get(principal, resource) && !self.may_peek(principal, topic)
    }

    fn may_run_members(self, principal: Principal, sides: &Sides) -> bool {
        let mut members = sides
            .members
            .values()
            .filter_map(|name| sides.catalogs[1].member(name));
        members.all(|member| {
            member.config.rules().version.stages.iter().all(|stage| {
                let mut stage = stage.clone();
                sides.account.shorten(&mut stage);
                stage.resources().all(|used| {
                    self.auth()
                        .may_do(principal, AccessRequest::new(Action::Use, used))
                })
            })
        })
    }

    /// Names the rows of a tally, and counts those that the caller may not read.
    pub(in crate::rollout) fn visible_impact(
        self,
        principal: Principal,
        sides: &Sides,
        tally: &Tally,
    ) -> ChangeImpact {
        let mut impact = tally.impact.clone();
        let names = VisibleNames::new(self, principal, sides);

        for (id, row) in &tally.queues {
            match names.queue(*id) {
                Some(queue) => impact.queues.push(QueueImpact {
                    queue,
                    ..row.clone()
                }),
                None => impact.unknown.add(UnknownReason::Hidden, 1),
            }
        }
        impact
            .queues
            .sort_by(|one, other| one.queue.cmp(&other.queue));

        for (id, [before, after]) in tally.failures.clone() {
            match names.resource(id) {
                Some(name) => impact.failing.push(ImpactCount {
                    name: name.path(),
                    before,
                    after,
                }),
                None => impact.unknown.add(UnknownReason::Hidden, 1),
            }
        }
        for (topic, [before, after]) in tally.refusals.clone() {
            let name = topic.short(sides.account).to_string();
            impact.refused.push(ImpactCount {
                name,
                before,
                after,
            });
        }
        for ((id, to), [lost, gained]) in tally.paths.clone() {
            let subscription = names.resource(id).map(MemberName::path);
            impact
                .paths
                .extend(subscription.map(|subscription| PathImpact {
                    subscription,
                    to,
                    gained,
                    lost,
                }));
        }
        impact
    }
}

/// The short names that one caller may read.
pub(in crate::rollout) struct VisibleNames {
    resources: BTreeMap<SubscriptionId, MemberName>,
    queues: BTreeMap<QueueId, String>,
}

impl VisibleNames {
    pub(in crate::rollout) fn new(
        rollout: Rollout<'_>,
        principal: Principal,
        sides: &Sides,
    ) -> Self {
        let mut resources = BTreeMap::new();
        let mut queues = BTreeMap::new();
        let needed = sides.needed.iter().map(|id| (id, &sides.names[id]));

        for (id, name) in needed.chain(&sides.members) {
            let name = name.short();
            let is_visible = rollout.auth().may_get(principal, name.resource());
            resources.extend(is_visible.then_some((*id, name)));

            // A subscription shows the names of its queues anyway.
            for queue in sides
                .queues_of(*id)
                .filter_map(|id| sides.catalogs[1].queue(id))
            {
                let name = queue.name.short(sides.account);
                if is_visible
                    || rollout
                        .auth()
                        .may_get(principal, Resource::Queue(name.as_str()))
                {
                    queues.insert(queue.id, name.to_string());
                }
            }
        }
        Self { resources, queues }
    }

    pub(in crate::rollout) fn resource(&self, id: SubscriptionId) -> Option<&MemberName> {
        self.resources.get(&id)
    }

    pub(in crate::rollout) fn queue(&self, id: QueueId) -> Option<String> {
        self.queues.get(&id).cloned()
    }
}

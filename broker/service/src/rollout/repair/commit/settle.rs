//! Decides which parts of a page are corrected now: those that can be, that have room, and that keep
//! their FIFO keys in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::Queue;
use millrace_model::log::command::{Delivery, RestoreOrder};
use millrace_model::log::query::RetainedEventRef;
use millrace_model::{Feature, Lane, Origin, QueueId, QueueKind, Refusal, Timestamp};

use super::draft::Draft;
use super::{Examined, Pass, Stop, Writer};
use crate::ServiceError;
use crate::rollout::repair::effect::Left;
use crate::rollout::repair::followers::{Followers, are_movable};
use crate::rollout::repair::order::Arrival;
use crate::rollout::repair::parts::{Missing, Part};
use crate::rollout::repair::position::{SKIPPED_MAX, Skipped};
use crate::rollout::repair::room::{self, Growth, Room};

const OUT_OF_ORDER: Left = Left::Unknown(UnknownReason::OutOfOrder);

/// What an attempt knows of the queues that it sends to, by partition.
#[derive(Default)]
struct Targets {
    /// `None` for one without limits.
    rooms: BTreeMap<QueueId, Option<Room>>,
    followers: Followers,
}

impl<'w> Writer<'w> {
    /// Leaves the parts that cannot be corrected, and drops the events after the first that has to
    /// wait. Returns how to order the FIFO queues, and that event.
    pub(super) async fn settle(
        self,
        drafts: &mut Vec<Draft<'_>>,
        pass: &mut Pass<'_>,
    ) -> Result<(Vec<RestoreOrder>, Option<(u64, Stop)>), ServiceError> {
        let now = self.rollout.context.clock().now();
        for Draft { examined, .. } in drafts.iter() {
            if !examined.difference.parts.is_empty() {
                pass.order
                    .note_event(self.origin(examined), &examined.event);
            }
        }

        let mut targets = Targets::default();
        let mut stop = None;
        for index in 0..drafts.len() {
            let draft = &mut drafts[index];
            let is_at_limit = *pass.allowance == 0 || targets.followers.is_full();

            let mut why = (is_at_limit && !draft.parts.is_empty()).then_some(Stop::Limit);
            if why.is_none() {
                draft.put_off_skipped(self, pass);
                why = self.find_room(draft, pass, &mut targets, now).await?;
            }
            if let Some(why) = why {
                stop = Some((draft.examined.sequence(), why));
                drafts.truncate(index);
                break;
            }

            self.find_followers(draft, pass, &mut targets).await?;
            *pass.allowance -= u64::from(!draft.parts.is_empty());
        }

        leave_blocked(drafts);
        Ok((self.orders(drafts, pass, targets), stop))
    }

    fn origin(self, examined: &Examined) -> Origin {
        Origin {
            topic: self.topic.id,
            sequence: examined.sequence(),
        }
    }

    fn queue(self, id: QueueId) -> Result<&'w Queue, ServiceError> {
        let catalog = &self.scope.catalog;
        let queue = catalog.queue(id).map(|queue| &**queue);
        queue.ok_or_else(|| Refusal::StalePlan(catalog.revision).into())
    }

    /// Leaves the parts that cannot be corrected, and reserves room for the others. Skips a queue
    /// that has none, or says why the page must wait for it.
    async fn find_room(
        self,
        draft: &mut Draft<'_>,
        pass: &mut Pass<'_>,
        targets: &mut Targets,
        now: Timestamp,
    ) -> Result<Option<Stop>, ServiceError> {
        draft.leave_unretractable(self.scope);
        draft.leave_untimely(self.scope, now);
        draft.leave_doubles();
        if self.scope.request.dry_run {
            return Ok(None);
        }

        loop {
            let growth = self.growth(draft);
            let Some((queue, room)) = self.lacking_room(&growth, pass, targets).await? else {
                let bytes = growth.values().map(|(_, bytes)| bytes).sum();
                if let Err(obstacle) = pass.account.take(self.rollout, self.scope.account, bytes) {
                    return Ok(Some(Stop::Full(obstacle)));
                }
                for (partition, added) in growth {
                    if let Some(Some(room)) = targets.rooms.get_mut(&partition) {
                        room.fill(added);
                    }
                }
                return Ok(None);
            };

            if pass.focus.is_some() || !self.skip(queue, draft, pass).await? {
                let name = queue.name.short(self.scope.account);
                let obstacle = room::describe_full(name.as_str(), room.is_full);
                return Ok(Some(Stop::Full(obstacle)));
            }
            draft.put_off_skipped(self, pass);
        }
    }

    /// Returns what the parts of an event add to each queue or partition.
    fn growth(self, draft: &Draft<'_>) -> Growth {
        let event_bytes = i64::from(draft.examined.record.event.payload.len);
        let mut growth = Growth::new();
        for missing in draft.parts.iter().flat_map(Part::sent) {
            let body = missing.wanted.body.as_ref();
            let (entries, bytes) = growth.entry(missing.wanted.delivery.target()).or_default();
            *entries += 1;
            *bytes += body.map_or(event_bytes, |body| body.len() as i64);
        }

        let wrong = draft.parts.iter().flat_map(|part| &part.wrong);
        for found in wrong.filter_map(|wrong| wrong.found.as_ref()) {
            if let Some(((queue, _), entry)) = found.waits_at.zip(found.entry.as_ref())
                && self.frees_room_first(queue)
            {
                let (entries, bytes) = growth.entry(queue).or_default();
                *entries -= 1;
                *bytes -= i64::from(entry.payload.len);
            }
        }
        growth
    }

    /// Returns whether a correction can use the room of the wrong message that it replaces.
    fn frees_room_first(self, id: QueueId) -> bool {
        let catalog = &self.scope.catalog;
        let is_fifo = |queue: &Arc<Queue>| queue.settings.config.kind == QueueKind::Fifo;
        let is_replaced_in_place =
            catalog.has(Feature::Repairs) && catalog.queue(id).is_some_and(is_fifo);
        is_replaced_in_place
            || catalog.placement.queue(id) == self.topic.group
            || self.may_overfill(id)
    }

    /// Returns the first queue that has no room for its growth.
    async fn lacking_room(
        self,
        growth: &Growth,
        pass: &Pass<'_>,
        targets: &mut Targets,
    ) -> Result<Option<(&'w Queue, Room)>, ServiceError> {
        let now = self.rollout.context.clock().now();
        for (id, added) in growth.iter().filter(|(_, (entries, _))| *entries > 0) {
            let partition = self.queue(*id)?;
            let whole = self
                .scope
                .catalog
                .whole_queue(*id)
                .expect("it has a partition");
            if !targets.rooms.contains_key(id) {
                let mut skipped = pass.skipped.iter();
                let is_unused = pass.focus.is_some()
                    && skipped.any(|skipped| skipped.queue == whole.id && skipped.is_unused(now));
                let room = self.rollout.room(whole, partition, is_unused).await?;
                targets.rooms.insert(*id, room);
            }

            if let Some(room) = targets.rooms[id]
                && !room.takes(*added)
            {
                return Ok(Some((whole, room)));
            }
        }
        Ok(None)
    }

    /// Skips a queue from this event on. Returns false if too many are skipped already.
    async fn skip(
        self,
        queue: &Queue,
        draft: &Draft<'_>,
        pass: &mut Pass<'_>,
    ) -> Result<bool, ServiceError> {
        let sequence = draft.examined.sequence();
        let key = (queue.id, self.topic.id);
        let mut earlier = pass.skipped.iter_mut();
        if let Some(skipped) = earlier.find(|skipped| (skipped.queue, skipped.topic) == key) {
            skipped.events.start = sequence;
            return Ok(true);
        }
        if pass.skipped.len() == SKIPPED_MAX {
            return Ok(false);
        }

        pass.skipped.push(Skipped {
            queue: queue.id,
            topic: self.topic.id,
            events: sequence..sequence,
            count: 0,
            digest: self.rollout.usage_digest(queue).await?,
            unused_since: self.rollout.context.clock().now(),
        });
        Ok(true)
    }

    /// Gives each correction for a FIFO queue the place of a wrong message, or else finds the
    /// messages that must follow it. Leaves the parts for which there are too many.
    async fn find_followers(
        self,
        draft: &mut Draft<'_>,
        pass: &mut Pass<'_>,
        targets: &mut Targets,
    ) -> Result<(), ServiceError> {
        let can_move = self.scope.catalog.has(Feature::Repairs);
        for part in &mut draft.parts {
            for index in 0..part.missing.len() {
                let Some(queue) = self.fifo_target(&part.missing[index])? else {
                    continue;
                };
                if can_move && part.take_place(index) {
                    continue;
                }

                let missing = &part.missing[index];
                let event = &draft.examined.record.event;
                let arrival = self.arrival(event, missing.subscription, &missing.wanted.delivery);
                if self.queue(missing.queue())?.is_handing_over(arrival.lane) {
                    part.held = Some(OUT_OF_ORDER);
                    continue;
                }

                let known = &mut targets.followers;
                match known
                    .find(self.rollout, pass.order, queue, &arrival)
                    .await?
                {
                    Some(followers) if can_move && are_movable(&followers) => {
                        known.list(pass.order, queue.id, &arrival, &followers);
                        part.missing[index].is_ordered = true;
                    }
                    _ if self.scope.request.append => {}
                    Some(followers) => {
                        let places = followers.iter().map(|message| (queue.id, message.sequence));
                        part.blockers.extend(places);
                    }
                    None => part.held = Some(OUT_OF_ORDER),
                }
            }
        }
        draft.leave_where(|part| part.held);
        Ok(())
    }

    /// Returns the queue or partition that gets a message, if it is a FIFO queue.
    fn fifo_target(self, missing: &Missing) -> Result<Option<&'w Queue>, ServiceError> {
        let kind = self.queue(missing.queue())?.settings.config.kind;
        if kind != QueueKind::Fifo || missing.twin.is_some() {
            return Ok(None);
        }

        // A move could take messages away between the look at them and the correction.
        let queue = self.queue(missing.wanted.delivery.target())?;
        if queue.moving.is_some() {
            let name = queue.name.short(self.scope.account).to_string();
            return Err(Refusal::QueueMoving(name.into()).into());
        }
        Ok(Some(queue))
    }

    /// Describes a message of a subscription for the order of its FIFO queue.
    pub(in crate::rollout::repair) fn arrival(
        self,
        event: &RetainedEventRef,
        subscription: usize,
        delivery: &Delivery,
    ) -> Arrival {
        let lane = delivery.marks.lane.unwrap_or_default();
        let name = &self.scope.history.timelines[subscription].template.name;
        Arrival {
            origin: Origin {
                topic: self.topic.id,
                sequence: event.sequence,
            },
            accepted_at: event.accepted_at,
            lane,
            has_key: lane != Lane::of(name.as_str()),
        }
    }

    fn orders(self, drafts: &[Draft<'_>], pass: &Pass<'_>, targets: Targets) -> Vec<RestoreOrder> {
        let mut events = BTreeMap::<QueueId, Vec<_>>::new();
        for draft in drafts {
            let event = &draft.examined.record.event;
            let missing = draft.parts.iter().flat_map(|part| &part.missing);
            for missing in missing.filter(|missing| missing.is_ordered) {
                let of_queue = events.entry(missing.wanted.delivery.target()).or_default();
                of_queue.push((event.sequence, event.accepted_at));
            }
        }

        let followers = targets.followers;
        followers.into_orders(pass.order, self.topic.id, events)
    }
}

/// Leaves the parts that would follow a later message of their key, which cannot be moved. One that
/// the page retracts is no obstacle, since its replacement comes after them.
fn leave_blocked(drafts: &mut [Draft<'_>]) {
    let mut retracted = BTreeSet::new();
    for draft in drafts.iter_mut().rev() {
        draft.leave_where(|part| {
            let own = BTreeSet::from_iter(part.retracted());
            let mut blockers = part.blockers.iter();
            let stays = |place| !retracted.contains(place) && !own.contains(place);
            blockers.any(stays).then_some(OUT_OF_ORDER)
        });
        retracted.extend(draft.parts.iter().flat_map(Part::retracted));
    }
}

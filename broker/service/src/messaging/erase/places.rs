//! Lists the places that an erasure visits, and what its caller may do in each.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::auth::access::{AccessRequest, Action, Resource};
use millrace_model::catalog::{Catalog, Queue, Subscription, TopicRoute};
use millrace_model::log::query::MessageHolder;
use millrace_model::messaging::erasure::{ErasureRequest, LeftReason, Leftover, PlaceKind};
use millrace_model::{GroupId, Name, Refusal, TopicId};

use super::Erasure;
use super::position::{QueueStage, Stage};
use crate::base::lookup;
use crate::context::locate;
use crate::{Messaging, Principal, ServiceError};

pub(super) type Stages = BTreeMap<Stage, Option<Place>>;

/// A topic, a subscription's list or state, a partition of a queue, or a version of a lookup.
#[derive(Clone)]
pub(super) struct Place {
    pub(super) kind: PlaceKind,
    /// The topic, queue or lookup.
    pub(super) name: Name,
    /// The subscription or the version.
    part: Option<String>,
    group: GroupId,
    is_moving: bool,
    /// Whether the caller may know its name.
    is_visible: bool,
    pub(super) access: Access,
    /// Whether the request selects in it, and does not only follow events there.
    pub(super) is_selected: bool,
    /// Whether it gets the events that pass through a topic which the request names.
    pub(super) is_behind_topic: bool,
}

/// What an erasure may do in a place.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Erase,
    /// Read the content, and report what stays for this reason.
    Read(LeftReason),
    /// Only report the messages that name a selected event.
    Trace(LeftReason),
}

impl Place {
    fn new(kind: PlaceKind, name: &Name, group: GroupId, is_moving: bool) -> Self {
        Self {
            kind,
            name: name.clone(),
            part: None,
            group,
            is_moving,
            is_visible: false,
            access: Access::Trace(LeftReason::Forbidden),
            is_selected: false,
            is_behind_topic: false,
        }
    }

    pub(super) fn of_topic(route: &TopicRoute) -> Self {
        let topic = &route.topic;
        Self::new(
            PlaceKind::Topic,
            &topic.name,
            topic.group,
            topic.moving.is_some(),
        )
    }

    pub(super) fn of_subscription(
        kind: PlaceKind,
        route: &TopicRoute,
        subscription: &Subscription,
    ) -> Self {
        Self {
            kind,
            part: Some(subscription.name.to_string()),
            ..Self::of_topic(route)
        }
    }

    fn of_queue(queue: &Queue) -> Self {
        Self::new(PlaceKind::Queue, &queue.name, queue.group, false)
    }

    pub(super) fn resource(&self) -> Resource<'_> {
        let name = self.name.as_str();
        match self.kind {
            PlaceKind::Topic => Resource::Topic(name),
            PlaceKind::Queue => Resource::Queue(name),
            PlaceKind::Lookup => Resource::Lookup(name),
            PlaceKind::Schedule => Resource::Schedule(name),
            PlaceKind::Parked | PlaceKind::State | PlaceKind::Timer => {
                Resource::Subscription(name, self.part.as_deref().unwrap_or_default())
            }
        }
    }

    pub(super) fn is_readable(&self) -> bool {
        !matches!(self.access, Access::Trace(_))
    }

    pub(super) fn label(&self) -> String {
        match (&self.part, self.kind) {
            (Some(version), PlaceKind::Lookup) => format!("{}@{version}", self.name),
            (Some(subscription), _) => format!("{}/{subscription}", self.name),
            (None, _) => self.name.to_string(),
        }
    }

    /// Returns its group. Refuses during a move, when neither group has all of it.
    pub(super) fn group(&self) -> Result<GroupId, Refusal> {
        match self.kind {
            _ if !self.is_moving => Ok(self.group),
            PlaceKind::Queue if self.is_visible => Err(locate::moving(self.name.as_str())),
            PlaceKind::Queue => Err(locate::moving("that you may not see")),
            _ => Err(Refusal::TopicMoving),
        }
    }

    pub(super) fn leftover(&self, reason: LeftReason, sequence: Option<u64>) -> Leftover {
        Leftover {
            kind: self.kind,
            name: self.is_visible.then(|| self.label()),
            reason,
            sequence: sequence.filter(|_| self.is_visible),
            key: None,
        }
    }
}

/// Refuses unless the caller may erase in each place that the request names, or else in any.
pub(super) async fn authorize(
    messaging: Messaging<'_>,
    principal: Principal,
    catalog: &Catalog,
    request: &ErasureRequest,
) -> Result<(), ServiceError> {
    let auth = messaging.auth();
    let topics = request
        .topics
        .iter()
        .map(|name| Resource::Topic(name.as_str()));
    let queues = request
        .queues
        .iter()
        .map(|name| Resource::Queue(name.as_str()));
    let mut required = Vec::from_iter(topics.chain(queues));

    if required.is_empty() {
        let topics = catalog
            .topics
            .keys()
            .map(|name| Resource::Topic(name.as_str()));
        let queues = catalog
            .queues
            .keys()
            .map(|name| Resource::Queue(name.as_str()));
        let mut all = topics.chain(queues);
        let allowed = all.find(|resource| may_erase(messaging, principal, *resource));
        required.push(allowed.unwrap_or(Resource::Topic("*")));
    }

    for resource in required {
        auth.authorize(principal, Action::Erase, resource).await?;
        auth.authorize(principal, Action::Peek, resource).await?;
        auth.check_not_denied(principal, Action::Purge, resource)?;
    }

    for name in &request.topics {
        lookup::topic(catalog, name.as_str())?;
    }
    for name in &request.queues {
        lookup::queue(catalog, name.as_str())?;
    }
    Ok(())
}

/// An erasure reads the content, and must be no way around a deny of the other ways to delete.
fn may_erase(messaging: Messaging<'_>, principal: Principal, resource: Resource<'_>) -> bool {
    let auth = messaging.auth();
    let may = |action| auth.may_do(principal, AccessRequest::new(action, resource));
    let is_denied = |action| auth.check_not_denied(principal, action, resource).is_err();

    let is_parked = matches!(resource, Resource::Subscription(..));
    let is_deletion_denied = is_denied(if is_parked {
        Action::Discard
    } else {
        Action::Purge
    });
    may(Action::Erase) && may(Action::Peek) && !is_deletion_denied
}

impl Erasure<'_> {
    /// Returns all stages, each with its place if it has one.
    pub(super) fn stages(&self) -> Stages {
        let mut stages = Stages::new();
        for route in self.catalog.topics.values() {
            self.add_topic(&mut stages, route);
        }
        self.add_feeders(&mut stages);
        self.add_fed_topics(&mut stages);

        let depths = depths(&self.catalog);
        let reached = self
            .request
            .topics
            .iter()
            .flat_map(|topic| self.catalog.reachable(topic));
        let chains = reached.flat_map(|queue| dead_letter_chain(&self.catalog, queue));
        let behind_topics = BTreeSet::from_iter(chains.map(|queue| queue.id));
        for queue in self.catalog.queues.values() {
            let mut place = self.queue_place(queue);
            place.is_behind_topic = behind_topics.contains(&queue.id);
            if place.is_selected || self.follows_events() {
                add_queue(&mut stages, queue, depths[&queue.name], &place);
            }
        }

        self.add_foreign(&mut stages);
        self.add_lookups(&mut stages);
        self.add_schedules(&mut stages);

        let waits = [Stage::AwaitParks, Stage::BeginRound, Stage::EndRound];
        stages.extend(waits.map(|stage| (stage, None)));
        stages
    }

    /// Whether the request selects in any topic.
    pub(super) fn follows_events(&self) -> bool {
        self.request.is_account_wide() || !self.request.topics.is_empty()
    }

    pub(super) fn selects_topic(&self, name: &Name) -> bool {
        self.request.is_account_wide() || self.request.topics.contains(name)
    }

    fn may(&self, action: Action, place: &Place) -> bool {
        let access = AccessRequest::new(action, place.resource());
        self.messaging.auth().may_do(self.principal, access)
    }

    /// Adds the caller's rights to a place with events or messages.
    pub(super) fn for_erasing(&self, mut place: Place, is_selected: bool) -> Place {
        if may_erase(self.messaging, self.principal, place.resource()) {
            place.access = Access::Erase;
        }
        place.is_visible = place.access == Access::Erase || self.may(Action::Get, &place);
        place.is_selected = is_selected;
        place
    }

    /// Adds the caller's rights to a place that is only searched, which needs `action`.
    pub(super) fn for_reading(&self, mut place: Place, action: Action) -> Place {
        let may_read = self.may(action, &place);
        if may_read {
            place.access = Access::Read(LeftReason::Mention);
        }
        place.is_visible = may_read || self.may(Action::Get, &place);
        place
    }

    fn add_topic(&self, stages: &mut Stages, route: &TopicRoute) {
        let is_selected = self.selects_topic(&route.topic.name);
        if is_selected {
            let place = self.for_erasing(Place::of_topic(route), true);
            if place.access == Access::Erase {
                stages.insert(Stage::EraseEvents(route.topic.id), Some(place.clone()));
            }
            stages.insert(Stage::Search(route.topic.id), Some(place));
        }
        if !self.follows_events() {
            return;
        }

        for subscription in route.subscriptions.values() {
            let id = subscription.id;
            let place = |kind| Place::of_subscription(kind, route, subscription);
            let is_searched = is_selected && !self.selection.is_by_sequence();
            let parked = self.for_erasing(place(PlaceKind::Parked), is_searched);
            stages.insert(Stage::Parked(MessageHolder::Parked(id)), Some(parked));

            let has_texts =
                !self.selection.mentions.is_empty() || !self.position.held_ids.is_empty();
            let fed = self.position.fed.get(&route.topic.id);
            let has_events = is_selected || fed.is_some_and(|fed| fed.is_reached);
            if has_events && subscription.is_asynchronous() && has_texts {
                let state = self.for_reading(place(PlaceKind::State), Action::Peek);
                let timers = self.for_reading(place(PlaceKind::Timer), Action::Peek);
                stages.insert(Stage::State(id), Some(state));
                stages.insert(Stage::Timers(id), Some(timers));
            }
        }
    }

    /// Adds the topics that feed a named one. They retain its events, so they still lead to its
    /// edited messages when an earlier run has erased those that match.
    fn add_feeders(&self, stages: &mut Stages) {
        if self.selection.is_by_sequence() {
            return;
        }

        let upstream = self.upstream_topics();
        for route in self.catalog.topics.values() {
            let topic = &route.topic;
            let place = self.for_reading(Place::of_topic(route), Action::Peek);
            if upstream.contains(&topic.id) && place.is_readable() {
                stages.entry(Stage::Search(topic.id)).or_insert(Some(place));
            }
        }
    }

    /// Returns the topics that the request names, and those of the account that lead to them.
    pub(super) fn upstream_topics(&self) -> BTreeSet<TopicId> {
        let whole = self.messaging.context.full_catalog();
        let account = self.messaging.context.account();
        let named = Vec::from_iter(self.request.topics.iter().map(|name| name.full(account)));
        let upstream = whole.upstream(named.iter());

        let topics = self.catalog.topics.values().map(|route| &route.topic);
        topics
            .filter(|topic| upstream.contains(&topic.name.full(account)))
            .map(|topic| topic.id)
            .collect()
    }

    fn queue_place(&self, queue: &Queue) -> Place {
        let request = self.request;
        let is_selected = request.is_account_wide() || request.queues.contains(&queue.name);
        let mut place = self.for_erasing(Place::of_queue(queue), is_selected);

        // These hold the state of a protocol, which a deletion would break.
        if place.access == Access::Erase && queue.owner.is_some() {
            place.access = Access::Read(LeftReason::LinkBuffer);
        }
        if place.access == Access::Erase && queue.settings.config.transactions.is_some() {
            place.access = Access::Read(LeftReason::Transaction);
        }
        place
    }

    /// Adds the places in other accounts that got selected events, and their dead-letter queues.
    fn add_foreign(&self, stages: &mut Stages) {
        if self.position.foreign.is_empty() {
            return;
        }
        let whole = self.messaging.context.full_catalog();
        let has_got_events = |holder| self.position.foreign.contains(&holder);
        let foreign = |place, is_visible| Place {
            access: Access::Trace(LeftReason::OtherAccount),
            is_visible,
            ..place
        };

        for route in whole.topics.values() {
            for subscription in route.subscriptions.values() {
                let holder = MessageHolder::Parked(subscription.id);
                if has_got_events(holder) {
                    let place = Place::of_subscription(PlaceKind::Parked, route, subscription);
                    let stage = stages.entry(Stage::Parked(holder));
                    stage.or_insert(Some(foreign(place, false)));
                }
            }
        }

        let is_destination = |queue: &Queue| has_got_events(MessageHolder::Queue(queue.id));
        let depths = depths(&whole);
        for destination in whole.queues.values().filter(|queue| is_destination(queue)) {
            for queue in dead_letter_chain(&whole, destination) {
                if self.catalog.queue(queue.id).is_none() {
                    let place = foreign(Place::of_queue(queue), is_destination(queue));
                    add_queue(stages, queue, depths[&queue.name], &place);
                }
            }
        }
    }

    fn add_lookups(&self, stages: &mut Stages) {
        if self.selection.mentions.is_empty() || !self.follows_events() {
            return;
        }

        for ((name, version), stored) in self.catalog.lookups.iter() {
            let place = Place {
                part: Some(version.clone()),
                ..Place::new(PlaceKind::Lookup, name, GroupId::CATALOG, false)
            };
            let place = self.for_reading(place, Action::Use);

            // A request that names its topics does not answer for the lookups of other teams.
            let is_in_scope = self.request.is_account_wide() || place.is_readable();
            if is_in_scope && !stored.is_secret() {
                let stage = Stage::Lookup(stored.digest.clone(), name.to_string(), version.clone());
                stages.insert(stage, Some(place));
            }
        }
    }

    fn add_schedules(&self, stages: &mut Stages) {
        if self.selection.mentions.is_empty() || !self.follows_events() {
            return;
        }

        for name in self.catalog.schedules.keys() {
            let place = Place::new(PlaceKind::Schedule, name, GroupId::CATALOG, false);
            let place = self.for_reading(place, Action::Get);
            if self.request.is_account_wide() || place.is_readable() {
                stages.insert(Stage::Schedule(name.to_string()), Some(place));
            }
        }
    }

    /// Returns the queues that may have edited copies without an origin.
    pub(super) fn untraced_queues(&self) -> BTreeSet<&Name> {
        let known = self
            .position
            .untraced
            .iter()
            .filter_map(|id| self.catalog.whole_queue(*id));
        let chains = known.flat_map(|queue| dead_letter_chain(&self.catalog, queue));
        chains.map(|queue| &queue.name).collect()
    }
}

fn add_queue(stages: &mut Stages, queue: &Queue, depth: u32, place: &Place) {
    stages.insert(Stage::Queues(depth, QueueStage::AwaitDeliveries), None);

    for partition in queue.partitions() {
        let id = partition.id;
        let place = Place {
            group: partition.group,
            is_moving: partition.moving.is_some(),
            ..place.clone()
        };
        for holder in [MessageHolder::Queue(id), MessageHolder::Rewindable(id)] {
            let stage = Stage::Queues(depth, QueueStage::Holder(id, holder));
            stages.insert(stage, Some(place.clone()));
        }
    }
}

/// Returns a queue, its dead-letter queue, and so on. The catalog allows no cycle.
pub(super) fn dead_letter_chain<'c>(
    catalog: &'c Catalog,
    queue: &'c Queue,
) -> impl Iterator<Item = &'c Queue> {
    std::iter::successors(Some(queue), |queue| {
        let rule = queue.settings.config.dead_letter.as_ref()?;
        catalog.queues.get(&rule.queue).map(AsRef::as_ref)
    })
}

/// Returns for each queue the length of the longest chain whose dead letters end in it.
fn depths(catalog: &Catalog) -> BTreeMap<&Name, u32> {
    let mut depths = BTreeMap::new();
    for source in catalog.queues.values() {
        for (depth, queue) in (0..).zip(dead_letter_chain(catalog, source)) {
            let deepest = depths.entry(&queue.name).or_default();
            *deepest = u32::max(*deepest, depth);
        }
    }
    depths
}

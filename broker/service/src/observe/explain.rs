//! Explains a retained event: what each subscription decided, and where the event is now.

mod change;
mod place;
mod version;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::base::unknown::{UnknownReason, Unknowns};
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::config::pipeline::{self, NO_PLUGIN, PluginBinding};
use millrace_model::log::query::KeptEvent;
use millrace_model::messaging::decision::{Status, Verdict};
use millrace_model::observe::plugin_log::{LogPosition, LogQuery};
use millrace_model::{
    Decision, Decisions, Event, Name, Query, QueueId, Revision, SubscriptionId, Timestamp, TopicId,
    config::digest, limit,
};

use self::change::EventSides;
use self::version::onward;
use crate::auth::access::Resource;
use crate::base::lookup;
use crate::limits::memory::Listed;
use crate::observe::explanation::{
    DeliveryState, DeliveryStatus, Explanation, SubscriptionDecision,
};
use crate::{Observe, Principal, ServiceError};

/// Most bytes of data that are read again for the reasons of filters. Further filters that refused
/// the event are told without a reason.
const FILTERED_BYTES_MAX: usize = 64 << 20;

/// How long before an event is accepted plugins may have run for it, in milliseconds.
const PLANNED_BEFORE_MS: u64 = 60_000;

/// Most lines of plugins that are told of an event.
const LINES_MAX: u32 = 100;

/// Why a cursor is past an event that its subscription would have taken when it was published.
const SKIPPED: &str = "a replay moved the cursor past the event, or the filter changed before \
                       the cursor reached it";

/// Why a filter behind a plugin has no exact reason.
const FILTERED_BEHIND_PLUGIN: &str =
    "the filter did not match the output of an earlier plugin, which is not retained";

impl Observe<'_> {
    /// Shows one event that a topic keeps, with what became of it.
    ///
    /// # Errors
    /// As [`crate::Messaging::topic_event`].
    pub async fn explain(
        self,
        principal: Principal,
        name: &str,
        sequence: u64,
    ) -> Result<Explanation, ServiceError> {
        let event = self
            .messaging()
            .topic_event(principal, name, sequence)
            .await?;
        let catalog = self.context.log().catalog();
        let route = lookup::topic(&catalog, name)?;
        let topic = route.topic.id;
        let decisions = self.recorded_decisions(route, sequence).await?;
        let published = event.items.first().map(|(_, stored)| stored.clone());
        let to_come = self.jobs().subscriptions_before(route, sequence).await?;
        let mut explainer = Explainer {
            observe: self,
            catalog: &catalog,
            route,
            event: published.and_then(|stored| Event::from_json(stored).ok()),
            bytes_left: FILTERED_BYTES_MAX,
            to_come,
            sides: self
                .event_sides(&catalog, route, sequence)
                .await?
                .after_redo(&decisions),
            stops: vec![VisitedTopic {
                id: topic,
                name: Some(route.topic.name.clone()),
            }],
            redone_by: None,
            redo_digest: None,
            explained: Vec::new(),
        };
        let change = explainer.sides.change(explainer.event.as_ref(), &decisions);
        let change = change.filter(|(change, _)| self.auth().may_read_change(principal, change));
        let mut unknown = Unknowns::default();
        unknown.add(
            UnknownReason::IncompleteRecord,
            u64::from(decisions.iter().any(Decisions::may_be_cut)),
        );
        let is_redone = decisions.iter().any(|part| part.corrected_at().is_some());
        explainer.explain(decisions).await?;
        explainer.add_log_lines(&event.items).await;
        let mut subscriptions = explainer.explained;
        let decided = subscriptions.len();
        self.redact_decisions(principal, name, &mut subscriptions);
        unknown.add(
            UnknownReason::Hidden,
            (decided - subscriptions.len()) as u64,
        );
        self.find_messages(principal, &route.topic, &event.items, &mut subscriptions)
            .await;
        let explained = subscriptions
            .iter()
            .map(SubscriptionDecision::bytes)
            .sum::<usize>();
        // All of it at once: an answer that waits for more room must not keep what it has.
        drop(event.charge);
        let bytes = event.bytes + explained;
        Ok(Explanation {
            event: Listed {
                items: event.items,
                next: event.next,
                bytes,
                charge: self.context.charge(bytes).await?,
            },
            subscriptions,
            is_redone,
            unknown,
            change: change.map(|(change, side)| (change.number, side)),
        })
    }

    async fn recorded_decisions(
        self,
        route: &TopicRoute,
        sequence: u64,
    ) -> Result<Vec<Decisions>, ServiceError> {
        let topic = &route.topic;
        let query = Query::Decisions {
            topic: topic.id,
            sequence,
        };
        let decisions: Option<Vec<Decisions>> = self.context.read(topic.group, query).await??;
        decisions.ok_or_else(|| {
            let detail = format!("topic {} has just deleted the event", topic.name);
            ServiceError::problem("", "event_not_kept", detail)
        })
    }

    /// Removes from the explanation of an event of `topic` the subscriptions, the states of
    /// messages and the log lines that the reader may not `get`.
    pub(crate) fn redact_decisions(
        self,
        principal: Principal,
        topic: &str,
        all: &mut Vec<SubscriptionDecision>,
    ) {
        all.retain_mut(|decision| {
            let topic = decision.topic.as_ref().map_or(topic, Name::as_str);
            // A forgotten subscription may have had any name.
            let name = decision.name.as_ref().map_or("*", Name::as_str);
            let subscription = Resource::Subscription(topic, name);
            decision.log.retain(|(_, line)| {
                self.auth()
                    .may_read_log(principal, subscription, &line.plugin)
            });
            // The names of destinations stay: the subscription shows them anyway.
            for place in &mut decision.to {
                let queue = place.queue.as_ref().map(|it| Resource::Queue(it.as_str()));
                if queue.is_some_and(|queue| !self.auth().may_get(principal, queue)) {
                    (place.sequence, place.state) = (None, None);
                }
            }
            self.auth().may_get(principal, subscription)
        });
    }
}

/// Puts decisions into words.
struct Explainer<'a> {
    observe: Observe<'a>,
    catalog: &'a Catalog,
    /// The topic that the event was published to.
    route: &'a TopicRoute,
    /// The event as it was published.
    event: Option<Event>,
    /// How much of [`FILTERED_BYTES_MAX`] is left.
    bytes_left: usize,
    /// The subscriptions that run from events and have not come to this one.
    to_come: BTreeSet<SubscriptionId>,
    sides: EventSides<'a>,
    /// The topics that the event came to.
    stops: Vec<VisitedTopic>,
    /// The plugin version of the redo whose decisions are told of.
    redone_by: Option<String>,
    /// The digest of its configuration, if that was recorded.
    redo_digest: Option<String>,
    explained: Vec<SubscriptionDecision>,
}

/// A topic that an event came to.
#[derive(Clone, Debug, PartialEq)]
struct VisitedTopic {
    id: TopicId,
    /// `None` when it was deleted since.
    name: Option<Name>,
}

/// A decision of a subscription, and where it sent the event.
struct RecordedDecision {
    decision: Decision,
    /// The queue and sequence of each delivery.
    entries: Vec<(QueueId, u64)>,
    /// The sequence in the parked list, if the event was parked.
    parked: Option<u64>,
}

impl Explainer<'_> {
    /// Tells what was decided at the publish, and what a redrive from a parked list came to, which
    /// counts in place of the subscription's first decision.
    async fn explain(&mut self, all: Vec<Decisions>) -> Result<(), ServiceError> {
        let redriven = all.iter().skip(1);
        let redriven = redriven.filter_map(|later| Some(later.made.first()?.subscription));
        let redriven: Vec<SubscriptionId> = redriven.collect();
        for (at, decisions) in all.into_iter().enumerate() {
            // If an event has more decisions, the subscriptions that took no part are not known.
            // Nor are they after the redo of a change, which does not ask all of them.
            let corrected_at = decisions.corrected_at();
            let is_whole =
                decisions.made.len() < limit::DECISIONS_KEPT_MAX && corrected_at.is_none();
            let revision = corrected_at.unwrap_or(decisions.revision);
            let mut made = by_subscription(&decisions);
            let account = self.observe.context.account();
            let mut redone_by = decisions.redone_by.iter().flat_map(|it| it.split('#'));
            let label = redone_by.next().filter(|_| corrected_at.is_none());
            self.redo_digest = redone_by.next().map(str::to_owned);
            self.redone_by = label.map(|label| match label {
                NO_PLUGIN => label.to_owned(),
                _ => account.short(label).into_owned(),
            });
            if at > 0 {
                self.explain_topics(revision, made, &|_| false).await?;
                continue;
            }
            made.retain(|id, _| !redriven.contains(id));
            let is_reported = |id: &SubscriptionId| is_whole && !redriven.contains(id);
            self.explain_topics(revision, made, &is_reported).await?;
        }
        Ok(())
    }

    /// Adds what plugins wrote about the event. Nodes that do not answer are left out: their lines
    /// may be gone anyway.
    async fn add_log_lines(&mut self, event: &[(KeptEvent, Bytes)]) {
        let (Some((kept, _)), Some(published)) = (event.first(), &self.event) else {
            return;
        };
        if self.explained.iter().all(|one| one.plugin.is_none()) {
            return;
        }
        let query = LogQuery {
            event: Some(published.id.clone()),
            after: Some(LogPosition::before(Timestamp(
                kept.accepted_at.0.saturating_sub(PLANNED_BEFORE_MS),
            ))),
            limit: LINES_MAX,
            ..LogQuery::default()
        };
        let found = self.observe.messaging().plugin_lines(query).await;
        for (node, line) in found.lines {
            let own = self.explained.iter_mut().find(|one| {
                let topic = one.topic.as_ref().unwrap_or(&self.route.topic.name);
                let names = one.name.as_ref().zip(line.subscription.as_ref());
                names.is_some_and(|(name, (of, own))| topic.as_str() == of && name.as_str() == own)
            });
            if let Some(own) = own {
                own.log.push((node, line));
            }
        }
    }

    /// Tells what the subscriptions of each topic decided, from topic to topic as the event went.
    /// Of those that decided nothing, the filter refused the event; `reports_filtered` says whom to
    /// name.
    async fn explain_topics(
        &mut self,
        revision: Revision,
        mut made: BTreeMap<SubscriptionId, Vec<RecordedDecision>>,
        reports_filtered: &(dyn Fn(&SubscriptionId) -> bool + Sync),
    ) -> Result<(), ServiceError> {
        let mut at = 0;
        while let Some(stop) = self.stops.get(at).cloned() {
            at += 1;
            let catalog = self.catalog;
            let route = stop.name.as_ref().and_then(|name| catalog.topics.get(name));
            let present = catalog.subscriptions_at(stop.id, route.map(|it| &**it), revision);
            for stored in present.into_values() {
                // A filter may have to read a megabyte of data.
                tokio::task::yield_now().await;
                let met = self.sides.resolve(stored, revision);
                let subscription = met.as_deref().unwrap_or(stored);
                let decided = made.remove(&subscription.id).unwrap_or_default();
                if decided.is_empty() && met.is_some() && reports_filtered(&subscription.id) {
                    let explained = self.filtered(&stop, subscription);
                    self.explained.push(explained);
                }
                for one in decided {
                    for topic in &one.decision.topics {
                        let next = onward(catalog, subscription, *topic);
                        if !self.stops.contains(&next) {
                            self.stops.push(next);
                        }
                    }
                    self.decided(&stop, Some(subscription), one).await?;
                }
            }
        }
        let first = self.stops[0].clone();
        for one in made.into_values().flatten() {
            self.decided(&first, None, one).await?;
        }
        Ok(())
    }

    /// A subscription whose filter did not take the event, or that has not run on it.
    fn filtered(
        &mut self,
        stop: &VisitedTopic,
        subscription: &Subscription,
    ) -> SubscriptionDecision {
        let is_to_come = self.to_come.contains(&subscription.id);
        let config = &subscription.settings.config;
        // A plugin may have changed the event on the way to another topic.
        let is_behind_plugin = self.is_behind_plugin(stop);
        let event = if is_behind_plugin || is_to_come {
            None
        } else {
            self.event.as_ref()
        };
        let filter = event.map_or(config.filter.as_ref(), |it| config.filter_for(it));
        let mut has_matched = filter.is_none();
        let reason = filter.zip(event).and_then(|(filter, event)| {
            let bytes = event.data.bytes().len();
            self.bytes_left = self.bytes_left.checked_sub(bytes)?;
            let refusal = filter.refusal(event, subscription.absence(self.catalog.version));
            has_matched = refusal.is_none();
            refusal
        });
        let taken = config.unmatched && reason.is_none();
        let reason = reason.or(taken.then(|| "another subscription takes the event".to_owned()));
        let (outcome, reason) = if is_to_come {
            (Verdict::Waiting, reason)
        } else if has_matched && subscription.is_follower() {
            (Verdict::Skipped, Some(SKIPPED.to_owned()))
        } else if is_behind_plugin && filter.is_some() && reason.is_none() {
            (Verdict::Filtered, Some(FILTERED_BEHIND_PLUGIN.to_owned()))
        } else {
            (Verdict::Filtered, reason)
        };
        SubscriptionDecision {
            topic: self.elsewhere(stop),
            name: Some(subscription.name.clone()),
            outcome,
            plugin: None,
            config_digest: None,
            lookups: Vec::new(),
            fuel: 0,
            edited_bytes: 0,
            reason,
            to: Vec::new(),
            log: Vec::new(),
        }
    }

    /// Returns whether a plugin may have run between the topic of the publish and `stop`.
    fn is_behind_plugin(&self, stop: &VisitedTopic) -> bool {
        let with_plugin = self
            .explained
            .iter()
            .filter(|decision| decision.plugin.is_some());
        let mut outputs = with_plugin.flat_map(|decision| &decision.to);
        stop.id != self.route.topic.id && outputs.any(|output| output.topic.is_some())
    }

    async fn decided(
        &mut self,
        stop: &VisitedTopic,
        subscription: Option<&Subscription>,
        recorded: RecordedDecision,
    ) -> Result<(), ServiceError> {
        let RecordedDecision {
            decision: made,
            entries,
            parked,
        } = recorded;
        let named = subscription.and_then(|it| version::named(self.catalog, stop, it, &made));
        let own = subscription.zip(named).map(|(then, routing)| {
            let mut own = then.clone();
            own.settings.config.set_routing(routing.clone());
            own.settings.config.canary = None;
            own
        });
        let subscription = own.as_ref().or(subscription);
        let mut to = Vec::with_capacity(entries.len() + made.topics.len() + 1);
        let messages = Vec::from_iter(made.messages(entries.into_iter()));
        let replayed = Vec::from_iter(
            messages
                .iter()
                .filter(|it| it.detail.status == Status::Replayed),
        );
        for &message in &messages {
            let mut place = self
                .entry(subscription, message.queue, message.sequence)
                .await?;
            let copies = replayed
                .iter()
                .filter(|it| (it.queue, it.detail.piece) == (message.queue, message.detail.piece));
            place.records = copies.map(|it| **it).chain([message]).collect();
            let is_absent = matches!(
                place.state,
                None | Some(DeliveryState::Gone | DeliveryState::Carried)
            );
            place.is_superseded = is_absent && !message.is_current();
            // One that is gone may be a dead letter; the search decides.
            if !place.is_superseded || place.state == Some(DeliveryState::Gone) {
                to.push(place);
            }
        }
        to.extend(made.topics.iter().map(|topic| DeliveryStatus {
            topic: subscription.and_then(|one| onward(self.catalog, one, *topic).name),
            ..DeliveryStatus::default()
        }));
        if let Some(sequence) = parked {
            to.push(self.parked_place(made.subscription, sequence).await?);
        }
        let config = subscription.map(|one| &one.settings.config);
        let stages = config.map(|config| match &self.event {
            Some(event) => config.stages_for(event),
            None => config.stages(),
        });
        let plugin = self.redone_by.clone().or(stages.map(pipeline::label));
        self.explained.push(SubscriptionDecision {
            topic: self.elsewhere(stop),
            name: subscription.map(|one| one.name.clone()),
            outcome: made.shown_outcome(),
            plugin: plugin.filter(|label| label != NO_PLUGIN),
            config_digest: match self.redone_by {
                Some(_) => self.redo_digest.clone(),
                None if let Some(routing) = named => digest::of(routing.stages.iter()),
                None => subscription.and_then(|one| self.config_digest(stop, one)),
            },
            lookups: self.pins(stages),
            fuel: u64::from(made.fuel) * Decision::FUEL_UNIT,
            edited_bytes: made.edited.map_or(0, |edited| edited.bytes),
            reason: made.reason.or(made.outcome.reason().map(str::to_owned)),
            to,
            log: Vec::new(),
        });
        Ok(())
    }

    /// The pins that decided. A redo records only a digest of its own.
    fn pins(&self, stages: Option<&[PluginBinding]>) -> Vec<String> {
        match self.redone_by {
            Some(_) => Vec::new(),
            None => pipeline::pin_labels(stages.unwrap_or_default()),
        }
    }

    /// The digest of the configuration that handled the event. A former subscription lacks the
    /// configurations of its plugins, so it comes from the deployment history.
    fn config_digest(&self, stop: &VisitedTopic, then: &Subscription) -> Option<String> {
        let route = self.catalog.topics.get(stop.name.as_ref()?)?;
        let now = route.subscriptions.get(&then.name);
        let now = now.filter(|now| now.id == then.id)?;
        if let Some(stages) = self.sides.stages(then) {
            return digest::of(stages.iter());
        }
        let mut history = now.deployments.iter();
        let deployment = history.rfind(|it| it.revision <= then.settings.version)?;
        let (config, event) = (&then.settings.config, self.event.as_ref()?);
        if std::ptr::eq(config.stages_for(event), config.stages()) {
            return digest::of(deployment.pipeline.iter());
        }
        digest::of(deployment.deployed())
    }

    /// The name of the stop, where that is not the topic of the publish.
    fn elsewhere(&self, stop: &VisitedTopic) -> Option<Name> {
        stop.name.clone().filter(|_| stop.id != self.route.topic.id)
    }
}

/// The decisions of each subscription: the event may have come to one more than once.
fn by_subscription(decisions: &Decisions) -> BTreeMap<SubscriptionId, Vec<RecordedDecision>> {
    let mut all = BTreeMap::<_, Vec<RecordedDecision>>::new();
    for (made, entries, parked) in decisions.each() {
        let own = all.entry(made.subscription).or_default();
        own.push(RecordedDecision {
            decision: made.clone(),
            entries: entries.to_vec(),
            parked,
        });
    }
    all
}

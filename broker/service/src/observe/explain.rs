//! Explains a retained event: what each subscription decided, and where the event is now.

mod change;
mod place;
mod recorded;
mod version;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::base::unknown::{UnknownReason, Unknowns};
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::config::pipeline::{self, NO_PLUGIN, PluginBinding};
use millrace_model::log::query::RetainedEventRef;
use millrace_model::messaging::decision::{Decided, Verdict};
use millrace_model::observe::plugin_log::{LogLine, LogPosition, LogQuery};
use millrace_model::{
    Decision, Decisions, Event, Name, Query, SubscriptionId, Timestamp, TopicId, config::digest,
    limit,
};

use self::change::EventSides;
use self::recorded::{ByMoment, Moment, RecordedDecision, by_subscription};
use self::version::{destination_topic, named_routing, version_number};
use crate::auth::access::Resource;
use crate::base::lookup;
use crate::limits::memory::ReservedPage;
use crate::observe::explanation::{Explanation, SubscriptionDecision};
use crate::{Observe, Principal, ServiceError};

/// Most bytes of data that are read again to explain filters. Further filters that did not match
/// the event are shown without a reason.
const FILTERED_BYTES_MAX: usize = 64 << 20;

/// How long before an event is accepted plugins may have run for it, in milliseconds.
const PLANNED_BEFORE_MS: u64 = 60_000;

/// Most log lines of plugins that are shown for an event.
const LINES_MAX: u32 = 100;

/// Why a cursor is past an event that its subscription would have taken when it was published.
const SKIPPED: &str = "a replay moved the cursor past the event, or the filter changed before \
                       the cursor reached it";

/// Why a filter behind a plugin has no exact reason.
const FILTERED_BEHIND_PLUGIN: &str =
    "the filter did not match the output of an earlier plugin, which is not retained";

impl Observe<'_> {
    /// Returns a retained event of a topic, with each subscription's decision and the current state
    /// of its messages.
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
        let decisions = self.recorded_decisions(route, sequence).await?;
        let published = event.items.first().map(|(_, stored)| stored.clone());
        let pending = self.jobs().subscriptions_before(route, sequence).await?;
        let sides = self.event_sides(&catalog, route, sequence).await?;

        let mut explainer = Explainer {
            observe: self,
            catalog: &catalog,
            route,
            event: published.and_then(|stored| Event::from_json(stored).ok()),
            bytes_left: FILTERED_BYTES_MAX,
            pending,
            sides: sides.after_redo(&decisions),
            published: sides,
            visited: vec![VisitedTopic {
                id: route.topic.id,
                name: Some(route.topic.name.clone()),
            }],
            redone_by: None,
            redo_digest: None,
            is_later: false,
            explained: Vec::new(),
        };

        let change = explainer
            .sides
            .change(explainer.event.as_ref(), &decisions)
            .filter(|(change, _)| self.auth().may_read_change(principal, change));
        let is_redone = decisions
            .iter()
            .any(|record| record.corrected_at().is_some());
        let mut unknown = Unknowns::default();
        let may_be_incomplete = decisions.iter().any(Decisions::may_be_cut);
        unknown.add(
            UnknownReason::IncompleteRecord,
            u64::from(may_be_incomplete),
        );

        explainer.explain_records(decisions).await?;
        explainer.add_log_lines(&event.items).await;

        // Redact before the search, which then skips the queues that the caller may not see.
        let mut subscriptions = explainer.explained;
        let unredacted_count = subscriptions.len();
        self.redact_decisions(principal, name, &mut subscriptions);
        let hidden_count = unredacted_count - subscriptions.len();
        unknown.add(UnknownReason::Hidden, hidden_count as u64);
        let timelines = self
            .trace(principal, &route.topic, &event.items, &mut subscriptions)
            .await?;

        // Reserve the whole response at once: one that waits for memory must not hold any.
        let decision_bytes: usize = subscriptions.iter().map(SubscriptionDecision::bytes).sum();
        let bytes = event.bytes + decision_bytes;
        drop(event.charge);
        Ok(Explanation {
            event: ReservedPage {
                items: event.items,
                next: event.next,
                bytes,
                charge: self.context.charge(bytes).await?,
            },
            subscriptions,
            timelines,
            is_redone,
            unknown,
            change: change.map(|(change, side)| (change.number, side)),
        })
    }

    /// Reads the topic's records of an event: that of the publish, and then one for each redrive.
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
        decisions: &mut Vec<SubscriptionDecision>,
    ) {
        decisions.retain_mut(|decision| {
            let topic = decision.topic.as_ref().map_or(topic, Name::as_str);
            // A forgotten subscription may have had any name.
            let name = decision.name.as_ref().map_or("*", Name::as_str);
            let subscription = Resource::Subscription(topic, name);

            decision.log.retain(|(_, line)| {
                self.auth()
                    .may_read_log(principal, subscription, &line.plugin)
            });

            // The names of destinations stay: the subscription shows them anyway.
            for delivery in &mut decision.to {
                if let Some(queue) = &delivery.queue
                    && !self
                        .auth()
                        .may_get(principal, Resource::Queue(queue.as_str()))
                {
                    delivery.sequence = None;
                    delivery.state = None;
                    delivery.queue_id = None;
                }
            }

            self.auth().may_get(principal, subscription)
        });
    }
}

/// Converts the recorded decisions of one event to those of its explanation.
struct Explainer<'a> {
    observe: Observe<'a>,
    catalog: &'a Catalog,
    /// The topic that the event was published to.
    route: &'a TopicRoute,
    /// The event as it was published.
    event: Option<Event>,
    /// How much of [`FILTERED_BYTES_MAX`] is left.
    bytes_left: usize,
    /// The asynchronous subscriptions that have not reached the event.
    pending: BTreeSet<SubscriptionId>,
    /// The sides of the decision that is being explained.
    sides: EventSides<'a>,
    /// Those of the publish, which a redo does not change.
    published: EventSides<'a>,
    /// The topics that the event reached, beginning with that of the publish.
    visited: Vec<VisitedTopic>,
    /// If a redo wrote the record that is being explained: the plugin version that it ran.
    redone_by: Option<String>,
    /// The digest of that version's configuration, if it was recorded.
    redo_digest: Option<String>,
    /// Whether that record was added after the publish.
    is_later: bool,
    /// The result so far.
    explained: Vec<SubscriptionDecision>,
}

/// A topic that an event reached.
#[derive(Clone, Debug, PartialEq)]
struct VisitedTopic {
    id: TopicId,
    /// `None` when it was deleted since.
    name: Option<Name>,
}

impl Explainer<'_> {
    /// Explains the record of the publish, and then those of redrives from parked lists. A redrive
    /// replaces the first decision of its subscription.
    async fn explain_records(&mut self, records: Vec<Decisions>) -> Result<(), ServiceError> {
        let redriven: Vec<SubscriptionId> = records
            .iter()
            .skip(1)
            .filter_map(|redrive| Some(redrive.decisions.first()?.subscription))
            .collect();

        for (index, record) in records.into_iter().enumerate() {
            let moment = Moment::of(&record);
            let mut decisions = by_subscription(&record, self.published.revision());
            self.read_redo(&record);

            self.is_later = index > 0;
            if self.is_later {
                self.explain_topics(moment, decisions, &|_| false).await?;
                continue;
            }

            // A missing decision means a filter only in a complete record. The record may have
            // been cut at its limit, and the redo of a change does not run all subscriptions.
            let is_complete = record.decisions.len() < limit::DECISIONS_KEPT_MAX
                && record.corrected_at().is_none();
            let reports_filtered = |id: &SubscriptionId| is_complete && !redriven.contains(id);
            decisions.retain(|(id, _), _| !redriven.contains(id));
            self.explain_topics(moment, decisions, &reports_filtered)
                .await?;
        }
        Ok(())
    }

    /// Sets `redone_by` and `redo_digest` from a record, which stores them as `LABEL#DIGEST`.
    fn read_redo(&mut self, record: &Decisions) {
        let mut parts = record.redone_by.iter().flat_map(|text| text.split('#'));
        let label = parts.next();
        self.redo_digest = parts.next().map(str::to_owned);

        self.redone_by = match label {
            // The redo of a change is explained by the subscriptions of its revision.
            _ if record.corrected_at().is_some() => None,
            None => None,
            Some(NO_PLUGIN) => Some(NO_PLUGIN.to_owned()),
            Some(label) => Some(self.observe.context.account().short(label).into_owned()),
        };
    }

    /// Adds what plugins logged about the event. Nodes that do not respond are left out: their
    /// lines may be gone anyway.
    async fn add_log_lines(&mut self, event: &[(RetainedEventRef, Bytes)]) {
        let (Some((retained, _)), Some(published)) = (event.first(), &self.event) else {
            return;
        };
        if self
            .explained
            .iter()
            .all(|decision| decision.plugin.is_none())
        {
            return;
        }

        let earliest = Timestamp(retained.accepted_at.0.saturating_sub(PLANNED_BEFORE_MS));
        let query = LogQuery {
            event: Some(published.id.clone()),
            after: Some(LogPosition::before(earliest)),
            limit: LINES_MAX,
            ..LogQuery::default()
        };
        let log = self.observe.messaging().plugin_lines(query).await;

        let publish_topic = &self.route.topic.name;
        for (node, line) in log.lines {
            let mut decisions = self.explained.iter_mut();
            let author = decisions.find(|decision| has_logged(decision, publish_topic, &line));
            if let Some(decision) = author {
                decision.log.push((node, line));
            }
        }
    }

    /// Explains the decisions of one record, following the event from topic to topic.
    ///
    /// A subscription without a decision has filtered the event out. It is shown if
    /// `reports_filtered` says so.
    async fn explain_topics(
        &mut self,
        of_record: Moment,
        mut decisions: ByMoment,
        reports_filtered: &(dyn Fn(&SubscriptionId) -> bool + Sync),
    ) -> Result<(), ServiceError> {
        let catalog = self.catalog;
        let mut moments = BTreeSet::from([of_record]);
        moments.extend(decisions.keys().map(|(_, moment)| *moment));

        // The list of visited topics grows while it is walked.
        let mut index = 0;
        while let Some(topic) = self.visited.get(index).cloned() {
            index += 1;
            let route = topic
                .name
                .as_ref()
                .and_then(|name| catalog.topics.get(name));
            let mut subscriptions = BTreeMap::new();
            for moment in &moments {
                let route = route.map(|route| &**route);
                for (name, stored) in catalog.subscriptions_at(topic.id, route, moment.revision) {
                    subscriptions.insert((name, *moment), stored);
                }
            }

            for ((_, moment), stored) in subscriptions {
                // A filter may have to read a megabyte of data.
                tokio::task::yield_now().await;

                // During a change, the subscription may differ on the event's side, or be missing.
                self.sides = self.published.at(moment);
                let on_event_side = self.sides.resolve(stored, moment.revision);
                let subscription = on_event_side.as_deref().unwrap_or(stored);
                let recorded = decisions.remove(&(subscription.id, moment));
                let recorded = recorded.unwrap_or_default();
                if recorded.is_empty()
                    && on_event_side.is_some()
                    && reports_filtered(&subscription.id)
                {
                    let explained = self.explain_undecided(&topic, subscription);
                    self.explained.push(explained);
                }

                for recorded in recorded {
                    for id in &recorded.decision.topics {
                        let next = destination_topic(catalog, subscription, *id);
                        if !self.visited.contains(&next) {
                            self.visited.push(next);
                        }
                    }
                    self.explain_decision(&topic, Some(subscription), recorded)
                        .await?;
                }
            }
        }

        // The remaining decisions are of subscriptions that the catalog has forgotten.
        let publish_topic = self.visited[0].clone();
        for recorded in decisions.into_values().flatten() {
            self.explain_decision(&publish_topic, None, recorded)
                .await?;
        }
        Ok(())
    }

    /// Explains why a subscription has no decision: its filter did not match the event, or it has
    /// not run on it.
    fn explain_undecided(
        &mut self,
        topic: &VisitedTopic,
        subscription: &Subscription,
    ) -> SubscriptionDecision {
        let config = &subscription.settings.config;
        let is_pending = self.pending.contains(&subscription.id);

        // A plugin may have changed the event on the way to another topic.
        let is_behind_plugin = self.is_behind_plugin(topic);
        let event = if is_behind_plugin || is_pending {
            None
        } else {
            self.event.as_ref()
        };

        // No reason is recorded, so run the filter again while the budget lasts.
        let filter = event.map_or(config.filter.as_ref(), |event| config.filter_for(event));
        let mut has_matched = filter.is_none();
        let mut reason = None;
        if let Some((filter, event)) = filter.zip(event)
            && let Some(bytes_left) = self.bytes_left.checked_sub(event.data.bytes().len())
        {
            self.bytes_left = bytes_left;
            reason = filter.refusal(event, subscription.absence(self.catalog.version));
            has_matched = reason.is_none();
        }
        if config.unmatched && reason.is_none() {
            reason = Some("another subscription takes the event".to_owned());
        }

        let (outcome, reason) = if is_pending {
            (Verdict::Waiting, reason)
        } else if has_matched && subscription.is_asynchronous() {
            (Verdict::Skipped, Some(SKIPPED.to_owned()))
        } else if is_behind_plugin && filter.is_some() && reason.is_none() {
            (Verdict::Filtered, Some(FILTERED_BEHIND_PLUGIN.to_owned()))
        } else {
            (Verdict::Filtered, reason)
        };

        SubscriptionDecision {
            topic: self.downstream_name(topic),
            name: Some(subscription.name.clone()),
            version: None,
            outcome,
            plugin: None,
            config_digest: None,
            lookups: Vec::new(),
            fuel: 0,
            edited_bytes: 0,
            reason,
            to: Vec::new(),
            log: Vec::new(),
            messages: Vec::new(),
            is_at_publish: false,
            resends: Vec::new(),
        }
    }

    /// Returns whether a plugin may have run between the topic of the publish and `topic`.
    fn is_behind_plugin(&self, topic: &VisitedTopic) -> bool {
        let with_plugin = self
            .explained
            .iter()
            .filter(|decision| decision.plugin.is_some());
        let mut outputs = with_plugin.flat_map(|decision| &decision.to);
        topic.id != self.route.topic.id && outputs.any(|output| output.topic.is_some())
    }

    /// Adds one recorded decision to the result. `subscription` is `None` if it is forgotten.
    async fn explain_decision(
        &mut self,
        topic: &VisitedTopic,
        subscription: Option<&Subscription>,
        recorded: RecordedDecision,
    ) -> Result<(), ServiceError> {
        // If the decision names its version, use the subscription as that version has it.
        let named = subscription
            .and_then(|historic| named_routing(self.catalog, topic, historic, &recorded.decision));
        let with_named_routing = subscription.zip(named).map(|(historic, routing)| {
            let mut subscription = historic.clone();
            subscription.settings.config.set_routing(routing.clone());
            subscription.settings.config.canary = None;
            subscription
        });
        let subscription = with_named_routing.as_ref().or(subscription);

        let to = self.delivery_statuses(subscription, &recorded).await?;

        let config = subscription.map(|subscription| &subscription.settings.config);
        let stages = config.map(|config| match &self.event {
            Some(event) => config.stages_for(event),
            None => config.stages(),
        });
        let plugin = self.redone_by.clone().or(stages.map(pipeline::label));
        let config_digest = if self.redone_by.is_some() {
            self.redo_digest.clone()
        } else if let Some(routing) = named {
            digest::of(routing.stages.iter())
        } else {
            subscription.and_then(|historic| self.config_digest(topic, historic))
        };

        let decision = recorded.decision;
        let mut version = None;
        if let (Some(historic), Some(event), None) = (subscription, &self.event, &self.redone_by) {
            version = version_number(self.catalog, topic, historic, (&decision, event));
        }
        let messages = decision.messages(recorded.entries.into_iter());
        let provenance = decision.provenance().cloned().unwrap_or_default();
        let is_at_publish = !self.is_later
            && provenance.decided == Decided::AtPublish
            && provenance.corrected.is_empty();
        self.explained.push(SubscriptionDecision {
            topic: self.downstream_name(topic),
            name: subscription.map(|subscription| subscription.name.clone()),
            version,
            outcome: decision.shown_outcome(),
            plugin: plugin.filter(|label| label != NO_PLUGIN),
            config_digest,
            lookups: self.pinned_lookups(stages),
            fuel: u64::from(decision.fuel) * Decision::FUEL_UNIT,
            edited_bytes: decision.edited.map_or(0, |edited| edited.bytes),
            reason: decision
                .reason
                .or(decision.outcome.reason().map(str::to_owned)),
            to,
            log: Vec::new(),
            messages,
            is_at_publish,
            resends: provenance.resends,
        });
        Ok(())
    }

    /// The lookup versions that the stages pinned. A redo records only a digest of its own.
    fn pinned_lookups(&self, stages: Option<&[PluginBinding]>) -> Vec<String> {
        match self.redone_by {
            Some(_) => Vec::new(),
            None => pipeline::pin_labels(stages.unwrap_or_default()),
        }
    }

    /// The digest of the configuration that handled the event. An archived subscription lacks the
    /// configurations of its plugins, so it comes from a change or the deployment history.
    fn config_digest(&self, topic: &VisitedTopic, historic: &Subscription) -> Option<String> {
        let route = self.catalog.topics.get(topic.name.as_ref()?)?;
        let current = route.subscriptions.get(&historic.name)?;
        if current.id != historic.id {
            return None;
        }

        if let Some(stages) = self.sides.stages(historic) {
            return digest::of(stages.iter());
        }

        let mut history = current.deployments.iter();
        let deployment =
            history.rfind(|deployment| deployment.revision <= historic.settings.version)?;
        let config = &historic.settings.config;
        let took_canary = !std::ptr::eq(config.stages_for(self.event.as_ref()?), config.stages());
        if took_canary {
            digest::of(deployment.deployed())
        } else {
            digest::of(deployment.pipeline.iter())
        }
    }

    /// The name of a topic, unless it is the topic of the publish.
    fn downstream_name(&self, topic: &VisitedTopic) -> Option<Name> {
        if topic.id == self.route.topic.id {
            return None;
        }
        topic.name.clone()
    }
}

/// Whether a log line comes from the subscription of a decision.
fn has_logged(decision: &SubscriptionDecision, publish_topic: &Name, line: &LogLine) -> bool {
    let (Some(name), Some((line_topic, line_name))) = (&decision.name, &line.subscription) else {
        return false;
    };
    let topic = decision.topic.as_ref().unwrap_or(publish_topic);
    topic.as_str() == line_topic && name.as_str() == line_name
}

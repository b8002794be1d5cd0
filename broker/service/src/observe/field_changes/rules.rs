//! Lists the fields that filters and jq rules read, in a topic and its downstream topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::config::topic::SchemaMode;
use millrace_model::filter::{Budget, PropertyPaths, Scope};
use millrace_model::{Catalog, Event, Filter, Name, Revision, SubscriptionId, Timestamp};

use super::field::Field;
use super::jq;

/// The most fields that are followed in one topic.
const FIELDS_MAX: usize = 1_000;

/// The maximum number of filter steps for finding the rules that one event reaches.
const FILTER_STEPS: u64 = 100_000;

/// A subscription or an admission that reads a field.
#[derive(Clone, Debug)]
pub(in crate::observe) struct Reader {
    /// The full name.
    pub(in crate::observe) topic: Name,
    /// `None` for the topic's admission.
    pub(in crate::observe) subscription: Option<Name>,
    /// When its filter or its stages were last edited.
    pub(super) edited_at: Timestamp,
    /// The filter that an event must pass to reach the rule.
    gate: Option<Arc<Filter>>,
}

/// The rules that the events of one topic meet.
pub(super) struct Rules {
    /// The last revision that has affected the topic's routing, and the topic's own.
    revisions: (Revision, Revision),
    pub(super) fields: BTreeMap<Field, Vec<Reader>>,
    /// When the topic was last put, if its schema only warns.
    pub(super) warns_since: Option<Timestamp>,
}

impl Rules {
    /// The topics behind this one count too, since they retain none of its events.
    pub(super) fn of(catalog: &Catalog, route: &TopicRoute) -> Self {
        let topic = &route.topic;
        let config = &topic.settings.config;
        let warns = config.schema.is_some() && config.schema_mode == SchemaMode::Warn;
        let mut rules = Self {
            revisions: (route.since, topic.settings.version),
            fields: BTreeMap::new(),
            warns_since: warns.then_some(topic.settings.updated_at),
        };
        let last_deployment = topic.deployments.last();
        let admission = Reader {
            topic: topic.name.clone(),
            subscription: None,
            edited_at: last_deployment.map_or(topic.settings.updated_at, |last| last.at),
            gate: None,
        };
        rules.add_stages(config.stages(), &admission);

        let mut former_states = BTreeMap::<SubscriptionId, Vec<&Subscription>>::new();
        for former in catalog.archived_subscriptions.values() {
            let states = former_states.entry(former.subscription.id).or_default();
            states.push(&former.subscription);
        }

        // Rules of other accounts are skipped.
        let mut seen = BTreeSet::from([&topic.name]);
        let mut pending = vec![route];
        while let Some(next) = pending.pop() {
            for subscription in next.subscriptions.values() {
                let former = former_states.get(&subscription.id);
                let edited_at = last_edit(subscription, former.map_or(&[], Vec::as_slice));
                rules.add_subscription(&next.topic.name, subscription, edited_at);
                for destination in subscription.settings.config.all_destinations() {
                    if let DestinationRef::Topic(name) = destination
                        && name.account() == topic.name.account()
                        && seen.insert(name)
                    {
                        pending.extend(catalog.topics.get(name).map(Arc::as_ref));
                    }
                }
            }
        }
        rules
    }

    pub(super) fn are_of(&self, route: &TopicRoute) -> bool {
        self.revisions == (route.since, route.topic.settings.version)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.warns_since.is_none()
    }

    fn add_subscription(
        &mut self,
        topic: &Name,
        subscription: &Subscription,
        edited_at: Timestamp,
    ) {
        if subscription.is_dormant() {
            return;
        }
        let config = &subscription.settings.config;
        let filter = config.filter.as_ref();
        let filter = filter.and_then(|filter| Filter::compile(filter).ok());
        let mut reader = Reader {
            topic: topic.clone(),
            subscription: Some(subscription.name.clone()),
            edited_at,
            gate: None,
        };

        for (scope, path) in filter.iter().flat_map(Filter::needed_properties) {
            match scope {
                Scope::Attributes => self.add(Field::Attribute(path.into()), &reader),
                Scope::Data => self.add(Field::Data(path.into()), &reader),
                Scope::Message => {}
            }
        }

        reader.gate = filter.map(Arc::new);
        self.add_stages(config.stages(), &reader);
    }

    fn add_stages(&mut self, stages: &[PluginBinding], reader: &Reader) {
        for stage in stages {
            let (_, plugin) = millrace_model::Account::split(stage.name.as_str());
            let expression = stage.config.0.get("expression");
            if plugin == "jq"
                && let Some(expression) = expression.and_then(|value| value.as_str())
            {
                for path in jq::paths(expression) {
                    self.add(Field::Data(path.into()), reader);
                }
            }
        }
    }

    fn add(&mut self, field: Field, reader: &Reader) {
        if self.fields.len() < FIELDS_MAX || self.fields.contains_key(&field) {
            self.fields.entry(field).or_default().push(reader.clone());
        }
    }
}

/// Returns since when a subscription has its filter and stages. `former_states` are oldest first.
fn last_edit(subscription: &Subscription, former_states: &[&Subscription]) -> Timestamp {
    let config = &subscription.settings.config;
    let has_same_rule = |former: &&&Subscription| {
        let former = &former.settings.config;
        former.filter == config.filter && former.stages() == config.stages()
    };

    let oldest_alike = former_states.iter().rev().take_while(has_same_rule).last();
    oldest_alike.unwrap_or(&subscription).settings.updated_at
}

/// Returns those of the `readers` that an event reaches. When the budget ends, all others count.
pub(super) fn reached<'r>(
    readers: &'r [Reader],
    event: &'r Event,
) -> impl Iterator<Item = &'r Reader> {
    let mut budget = Budget::new(FILTER_STEPS);
    readers.iter().filter(move |reader| {
        let Some(gate) = &reader.gate else {
            return true;
        };
        let paths = PropertyPaths::of([&**gate]);
        if budget.spend(paths.read_steps(event)).is_err() {
            return true;
        }
        gate.matches_with(event, || paths.read(event), &mut budget) != Ok(false)
    })
}

impl Reader {
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.topic == other.topic && self.subscription == other.subscription
    }
}

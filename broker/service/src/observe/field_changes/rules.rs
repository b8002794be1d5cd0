//! Lists the fields that filters and jq rules read, in a topic and its downstream topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::config::topic::SchemaMode;
use millrace_model::filter::{Budget, PropertyPaths, Scope};
use millrace_model::rollout::change::MemberName;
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
    /// The time of the last edit to this rule or to a plugin upstream of it.
    pub(super) edited_at: Timestamp,
    /// An event must pass one filter of each gate to reach the rule.
    gates: Vec<Gate>,
}

type Gate = Arc<[Arc<Filter>]>;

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
            gates: Vec::new(),
        };
        rules.add_stages(config.stages(), &admission);

        let mut former_states = BTreeMap::<SubscriptionId, Vec<&Subscription>>::new();
        for former in catalog.archived_subscriptions.values() {
            let states = former_states.entry(former.subscription.id).or_default();
            states.push(&former.subscription);
        }

        let met = met_subscriptions(catalog, route).into_iter();
        let met = Vec::from_iter(met.map(|(topic, subscription)| {
            let former = former_states.get(&subscription.id);
            let edited_at = last_edit(subscription, former.map_or(&[], Vec::as_slice));
            (topic, subscription, edited_at)
        }));

        // A plugin on the way can give a later rule the form that it expects.
        let mut input_edits = BTreeMap::<&Name, Timestamp>::new();
        for &(topic, subscription, edited_at) in &met {
            if !subscription.settings.config.stages().is_empty() {
                for behind in topics_behind(catalog, topic, subscription) {
                    let latest = input_edits.entry(behind).or_insert(edited_at);
                    *latest = edited_at.max(*latest);
                }
            }
        }

        let entrances = entrances(catalog, route);
        for (topic, subscription, own_edit) in met {
            let input_edit = input_edits.get(topic);
            let edited_at = input_edit.map_or(own_edit, |input_edit| own_edit.max(*input_edit));
            rules.add_subscription(topic, entrances.get(topic), subscription, edited_at);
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
        entrance: Option<&Gate>,
        subscription: &Subscription,
        edited_at: Timestamp,
    ) {
        if subscription.is_dormant() {
            return;
        }
        let config = &subscription.settings.config;
        let filter = compiled_filter(subscription);
        let mut reader = Reader {
            topic: topic.clone(),
            subscription: Some(subscription.name.clone()),
            edited_at,
            gates: Vec::from_iter(entrance.cloned()),
        };

        for (scope, path) in filter.iter().flat_map(|filter| filter.needed_properties()) {
            match scope {
                Scope::Attributes => self.add(Field::Attribute(path.into()), &reader),
                Scope::Data => self.add(Field::Data(path.into()), &reader),
                Scope::Message => {}
            }
        }

        reader
            .gates
            .extend(filter.map(|filter| Gate::from([filter])));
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

/// Returns the subscriptions that a topic's events can meet in its account, each with its topic.
fn met_subscriptions<'c>(
    catalog: &'c Catalog,
    route: &'c TopicRoute,
) -> Vec<(&'c Name, &'c Subscription)> {
    let mut met = Vec::new();
    let mut seen = BTreeSet::from([&route.topic.name]);
    let mut pending = vec![route];
    while let Some(next) = pending.pop() {
        for subscription in next.subscriptions.values() {
            met.push((&next.topic.name, &**subscription));
            for destination in subscription.settings.config.all_destinations() {
                if let DestinationRef::Topic(name) = destination
                    && name.account() == route.topic.name.account()
                    && seen.insert(name)
                {
                    pending.extend(catalog.topics.get(name).map(Arc::as_ref));
                }
            }
        }
    }
    met
}

fn topics_behind<'c>(
    catalog: &'c Catalog,
    topic: &Name,
    subscription: &Subscription,
) -> BTreeSet<&'c Name> {
    let member = MemberName::new(topic, Some(&subscription.name));
    catalog.downstream([&member].into_iter())
}

fn compiled_filter(subscription: &Subscription) -> Option<Arc<Filter>> {
    let filter = subscription.settings.config.filter.as_ref()?;
    Filter::compile(filter).ok().map(Arc::new)
}

/// Returns, for each topic behind `route`, the filters of its subscriptions that lead there. A
/// topic is missing if one of these has no filter.
fn entrances<'c>(catalog: &'c Catalog, route: &TopicRoute) -> BTreeMap<&'c Name, Gate> {
    let mut filters = BTreeMap::<&Name, Vec<Option<Arc<Filter>>>>::new();
    for subscription in route.subscriptions.values() {
        let behind = topics_behind(catalog, &route.topic.name, subscription);
        if behind.is_empty() {
            continue;
        }

        let filter = compiled_filter(subscription);
        for topic in behind {
            filters.entry(topic).or_default().push(filter.clone());
        }
    }

    let gates = filters.into_iter().filter_map(|(topic, filters)| {
        let gate: Option<Gate> = filters.into_iter().collect();
        Some((topic, gate?))
    });
    gates.collect()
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
    let mut may_pass = move |filter: &Arc<Filter>| {
        let paths = PropertyPaths::of([&**filter]);
        if budget.spend(paths.read_steps(event)).is_err() {
            return true;
        }
        filter.matches_with(event, || paths.read(event), &mut budget) != Ok(false)
    };
    readers.iter().filter(move |reader| {
        let mut gates = reader.gates.iter();
        gates.all(|gate| gate.iter().any(&mut may_pass))
    })
}

impl Reader {
    /// Whether it may itself have made the field unusual. An admission runs before an event is
    /// retained, so only events from after its last edit show what is usual under it.
    pub(super) fn may_be_cause(&self, last_usual_at: Timestamp) -> bool {
        self.subscription.is_none() && last_usual_at <= self.edited_at
    }

    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.topic == other.topic && self.subscription == other.subscription
    }
}

//! The catalog from its rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::{
    Former, Placement, Queue, SharedMap, Sizes, Subscription, Topic, TopicRoute, Uses,
};
use millrace_model::{Catalog, Fault, Name, PluginVersion, Revision, Tables, TopicId, row};

use super::{CatalogState, alarm, named, user, version};
use crate::keys;
use crate::scan::{damaged, each_row};

impl CatalogState {
    /// A catalog that starts from `catalog` and has no rows yet.
    pub(crate) fn copy_of(catalog: Arc<Catalog>) -> Self {
        Self {
            catalog,
            news_from: Revision(0),
        }
    }

    /// Reads the whole catalog: it is held in memory.
    pub(crate) fn open(tables: &dyn Tables, revision: Revision) -> Result<Self, Fault> {
        let (topics, queues) = (topics(tables)?, queues(tables)?);
        let (plugins, accounts) = (plugins(tables)?, named::open(tables)?);
        let names = queues.values().map(|queue| (queue.id, queue.name.clone()));
        let catalog = Catalog {
            revision,
            version: version::open(tables)?,
            placement: placement(&topics, &queues),
            uses: uses(&topics, &queues),
            sizes: sizes(&topics, &queues, &plugins),
            queue_names: names.collect(),
            topics,
            queues,
            plugins,
            schedules: named::open(tables)?,
            alarms: alarm::open(tables, &accounts)?,
            standing: alarm::open_standing(tables)?,
            alarm_log: alarm::open_log(tables)?,
            notifiers: named::open(tables)?,
            silences: named::open(tables)?,
            users: named::open(tables)?,
            teams: named::open(tables)?,
            policies: named::open(tables)?,
            keys: user::open_keys(tables)?,
            accounts,
            collaborators: named::open(tables)?,
            whole: None,
            former: former(tables)?,
        };
        Ok(Self {
            catalog: Arc::new(catalog),
            news_from: Revision(0),
        })
    }
}

fn placement(topics: &ByName<TopicRoute>, queues: &ByName<Queue>) -> Placement {
    let mut placement = Placement::default();
    for route in topics.values() {
        let group = route.topic.group;
        placement.add_topic(group);
        for subscription in route.subscriptions.values() {
            placement.add_subscription(subscription.id, group);
        }
    }
    for queue in queues.values() {
        placement.add_queue(queue.id, queue.delivered_to());
        if let Some(moving) = queue.moving {
            placement.begin_move(queue.id, moving);
        }
    }
    placement
}

fn uses(topics: &ByName<TopicRoute>, queues: &ByName<Queue>) -> Uses {
    let mut uses = Uses::default();
    for (topic, route) in topics {
        uses.add_topic(&route.topic.settings.config);
        for subscription in route.subscriptions.values() {
            uses.add_subscription(topic, &subscription.settings.config);
        }
    }
    for queue in queues.values() {
        uses.add_queue(&queue.name, &queue.settings.config);
    }
    uses
}

fn sizes(topics: &ByName<TopicRoute>, queues: &ByName<Queue>, plugins: &Versions) -> Sizes {
    let mut sizes = Sizes::default();
    for (name, route) in topics {
        let subscriptions = route.subscriptions.len();
        sizes.change(name, |size| {
            size.topics += 1;
            size.subscriptions += subscriptions;
        });
    }
    for name in queues.keys() {
        sizes.change(name, |size| size.queues += 1);
    }
    for (name, _) in plugins.keys() {
        sizes.change(name, |size| size.plugins += 1);
    }
    sizes
}

fn topics(tables: &dyn Tables) -> Result<ByName<TopicRoute>, Fault> {
    let (mut subscriptions, mut since) = (subscriptions(tables)?, routed(tables)?);
    let mut topics = SharedMap::new();
    let (from, until) = keys::all(keys::TOPIC);
    each_row(tables, &from, &until, |_, value| {
        let topic: Topic = row::decode_json("a topic", value)?;
        let route = TopicRoute {
            subscriptions: subscriptions.remove(&topic.id).unwrap_or_default(),
            since: since.remove(&topic.id).unwrap_or_default(),
            topic: Arc::new(topic),
        };
        topics.insert(route.topic.name.clone(), Arc::new(route));
        Ok(())
    })?;
    Ok(topics)
}

type ByName<V> = SharedMap<Name, Arc<V>>;

fn subscriptions(tables: &dyn Tables) -> Result<BTreeMap<TopicId, ByName<Subscription>>, Fault> {
    let mut topics = BTreeMap::<_, ByName<Subscription>>::new();
    let (from, until) = keys::all(keys::SUBSCRIPTION);
    each_row(tables, &from, &until, |key, value| {
        let topic = keys::subscription_topic(key).ok_or_else(|| damaged("a subscription"))?;
        let subscription: Subscription = row::decode_json("a subscription", value)?;
        let name = subscription.name.clone();
        let subscriptions = topics.entry(topic).or_default();
        subscriptions.insert(name, Arc::new(subscription));
        Ok(())
    })?;
    Ok(topics)
}

/// The last revision that changed the subscriptions of each topic.
fn routed(tables: &dyn Tables) -> Result<BTreeMap<TopicId, Revision>, Fault> {
    let mut topics = BTreeMap::new();
    let (from, until) = keys::all(keys::ROUTED);
    each_row(tables, &from, &until, |key, value| {
        let topic = keys::number(key).ok_or_else(|| damaged("the route of a topic"))?;
        topics.insert(TopicId(topic), row::decode("the route of a topic", value)?);
        Ok(())
    })?;
    Ok(topics)
}

fn former(tables: &dyn Tables) -> Result<SharedMap<u64, Arc<Former>>, Fault> {
    let mut all = SharedMap::new();
    let (from, until) = keys::all(keys::FORMER);
    each_row(tables, &from, &until, |key, value| {
        let number = keys::sequence(key).ok_or_else(|| damaged("a former subscription"))?;
        let former = row::decode_json("a former subscription", value)?;
        all.insert(number, Arc::new(former));
        Ok(())
    })?;
    Ok(all)
}

fn queues(tables: &dyn Tables) -> Result<ByName<Queue>, Fault> {
    let mut queues = SharedMap::new();
    let (from, until) = keys::all(keys::CATALOG_QUEUE);
    each_row(tables, &from, &until, |_, value| {
        let queue: Queue = row::decode_json("a queue of the catalog", value)?;
        queues.insert(queue.name.clone(), Arc::new(queue));
        Ok(())
    })?;
    Ok(queues)
}

/// Plugin versions by name and version.
type Versions = SharedMap<(Name, String), Arc<PluginVersion>>;

fn plugins(tables: &dyn Tables) -> Result<Versions, Fault> {
    let mut plugins = Versions::new();
    let (from, until) = keys::all(keys::PLUGIN);
    each_row(tables, &from, &until, |_, value| {
        let plugin: PluginVersion = row::decode_json("a plugin version", value)?;
        let key = (plugin.name.clone(), plugin.version.clone());
        plugins.insert(key, Arc::new(plugin));
        Ok(())
    })?;
    Ok(plugins)
}

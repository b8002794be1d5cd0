//! Loads the catalog from its rows, and builds its indexes.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::auth::user::Key;
use millrace_model::base::row;
use millrace_model::catalog::{
    FormerSubscription, Placement, Queue, SharedMap, Sizes, Subscription, Topic, TopicRoute, Uses,
};
use millrace_model::observe::alarm::Record;
use millrace_model::{Catalog, Fault, Name, PluginVersion, Revision, Tables, TopicId};

use super::{CatalogState, alarm, format, named};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged, json_rows};

impl CatalogState {
    /// Wraps `catalog` without any rows, for a dry run.
    pub(crate) fn copy_of(catalog: Arc<Catalog>) -> Self {
        Self {
            catalog,
            updates_from: Revision(0),
        }
    }

    /// Loads the whole catalog into memory.
    pub(crate) fn open(tables: &dyn Tables, revision: Revision) -> Result<Self, Fault> {
        let topics = topics(tables)?;
        let name = |plugin: &PluginVersion| (plugin.name.clone(), plugin.version.clone());
        let plugins = json_rows(tables, keys::PLUGIN, "a plugin version", name)?;
        let accounts = named::open(tables)?;
        let number = |record: &Record| record.number;
        let mut catalog = Catalog {
            revision,
            version: format::open(tables)?,
            placement: placement(&topics),
            uses: uses(&topics),
            sizes: sizes(&topics, &plugins),
            queue_names: SharedMap::new(),
            topics,
            queues: SharedMap::new(),
            plugins,
            schedules: named::open(tables)?,
            alarms: alarm::open(tables, &accounts, format::open(tables)?)?,
            links: named::open(tables)?,
            standing: alarm::open_statuses(tables)?,
            alarm_log: json_rows(tables, keys::ALARM_RECORD, "a record of an alarm", number)?,
            notifiers: named::open(tables)?,
            silences: named::open(tables)?,
            users: named::open(tables)?,
            teams: named::open(tables)?,
            policies: named::open(tables)?,
            keys: json_rows(tables, keys::KEY, "a key", |key: &Key| key.id)?,
            accounts,
            collaborators: named::open(tables)?,
            whole: None,
            layout: Arc::new(super::layout::open(tables)?),
            recovery: crate::group::recovery::open(tables)?,
            former: former(tables)?,
        };
        each_tagged(tables, keys::CATALOG_QUEUE, |_, value| {
            add_queue(
                &mut catalog,
                row::decode_json("a queue of the catalog", value)?,
            );
            Ok(())
        })?;
        for link in catalog.links.clone().values() {
            catalog.assign_owner(link);
        }
        Ok(Self {
            catalog: Arc::new(catalog),
            updates_from: Revision(0),
        })
    }
}

fn placement(topics: &ByName<TopicRoute>) -> Placement {
    let mut placement = Placement::default();
    for route in topics.values() {
        let group = route.topic.group;
        placement.replace_topic(None, Some(&route.topic));
        for subscription in route.subscriptions.values() {
            placement.add_subscription(subscription.id, group);
        }
    }
    placement
}

/// Adds a queue to the catalog and its indexes, so that startup needs only one pass.
fn add_queue(catalog: &mut Catalog, queue: Queue) {
    let placement = &mut catalog.placement;
    for queue in queue.partitions() {
        catalog.queue_names.insert(queue.id, queue.name.clone());
        if queue.is_partitioned() {
            placement.partitions.insert(
                queue.id,
                queue.partitions().skip(1).map(|it| it.id).collect(),
            );
        }
        placement.add_queue(queue.id, queue.delivered_to());
        if let Some(moving) = queue.moving {
            placement.begin_move(queue.id, moving);
        }
    }
    catalog.uses.add_queue(&queue.name, &queue.settings.config);
    catalog.sizes.change(&queue.name, |size| size.queues += 1);
    catalog.queues.insert(queue.name.clone(), Arc::new(queue));
}

fn uses(topics: &ByName<TopicRoute>) -> Uses {
    let mut uses = Uses::default();
    for (topic, route) in topics {
        uses.add_topic(&route.topic.settings.config);
        for subscription in route.subscriptions.values() {
            uses.add_subscription(topic, subscription);
        }
    }
    uses
}

fn sizes(topics: &ByName<TopicRoute>, plugins: &Versions) -> Sizes {
    let mut sizes = Sizes::default();
    for (name, route) in topics {
        let subscriptions = route.subscriptions.len();
        sizes.change(name, |size| {
            size.topics += 1;
            size.subscriptions += subscriptions;
        });
    }
    for (name, _) in plugins.keys() {
        sizes.change(name, |size| size.plugins += 1);
    }
    sizes
}

fn topics(tables: &dyn Tables) -> Result<ByName<TopicRoute>, Fault> {
    let (mut subscriptions, mut since) = (subscriptions(tables)?, routed(tables)?);
    let mut topics = SharedMap::new();
    each_tagged(tables, keys::TOPIC, |_, value| {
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
    each_tagged(tables, keys::SUBSCRIPTION, |key, value| {
        let topic = keys::subscription_topic(key).ok_or_else(|| damaged("a subscription"))?;
        let subscription: Subscription = row::decode_json("a subscription", value)?;
        let name = subscription.name.clone();
        let subscriptions = topics.entry(topic).or_default();
        subscriptions.insert(name, Arc::new(subscription));
        Ok(())
    })?;
    Ok(topics)
}

/// Loads the last revision that changed the subscriptions of each topic.
fn routed(tables: &dyn Tables) -> Result<BTreeMap<TopicId, Revision>, Fault> {
    let mut topics = BTreeMap::new();
    each_tagged(tables, keys::ROUTED, |key, value| {
        let topic = keys::number(key).ok_or_else(|| damaged("the route of a topic"))?;
        topics.insert(TopicId(topic), row::decode("the route of a topic", value)?);
        Ok(())
    })?;
    Ok(topics)
}

fn former(tables: &dyn Tables) -> Result<SharedMap<u64, Arc<FormerSubscription>>, Fault> {
    let mut all = SharedMap::new();
    each_tagged(tables, keys::FORMER, |key, value| {
        let number = keys::sequence(key).ok_or_else(|| damaged("a former subscription"))?;
        let former = row::decode_json("a former subscription", value)?;
        all.insert(number, Arc::new(former));
        Ok(())
    })?;
    Ok(all)
}

/// Plugin versions by name and version.
type Versions = SharedMap<(Name, String), Arc<PluginVersion>>;

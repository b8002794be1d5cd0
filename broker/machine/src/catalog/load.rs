//! Loads the catalog from its rows, and builds its indexes.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::auth::user::Key;
use millrace_model::base::row;
use millrace_model::catalog::{
    ArchiveUse, Placement, Queue, SharedMap, Sizes, Stamp, Subscription, Topic, TopicRoute, Uses,
};
use millrace_model::config::lookup::LookupVersion;
use millrace_model::observe::alarm::AlarmLogEntry;
use millrace_model::{Catalog, Fault, Name, PluginVersion, Revision, Tables, TopicId};

use super::{CatalogState, alarm, format, named};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged, json_rows};

type ByName<V> = SharedMap<Name, Arc<V>>;

/// Plugin versions by name and version.
type Plugins = SharedMap<(Name, String), Arc<PluginVersion>>;

impl CatalogState {
    /// Loads the whole catalog into memory.
    pub(crate) fn open(tables: &dyn Tables, revision: Revision) -> Result<Self, Fault> {
        let topics = load_topics(tables)?;
        let name = |plugin: &PluginVersion| (plugin.name.clone(), plugin.version.clone());
        let plugins = json_rows(tables, keys::PLUGIN, "a plugin version", name)?;
        let name = |lookup: &LookupVersion| (lookup.name.clone(), lookup.version.clone());
        let lookups = json_rows(tables, keys::LOOKUP, "a version of a lookup", name)?;
        let accounts = named::open(tables)?;
        let number = |record: &AlarmLogEntry| record.number;

        let mut catalog = Catalog {
            revision,
            version: format::open(tables)?,
            placement: index_placement(&topics),
            uses: index_uses(&topics),
            sizes: count_resources(&topics, &plugins),
            queue_names: SharedMap::new(),
            topics,
            queues: SharedMap::new(),
            plugins,
            lookups,
            schedules: named::open(tables)?,
            alarms: alarm::open(tables, &accounts, format::open(tables)?)?,
            links: named::open(tables)?,
            alarm_states: alarm::open_statuses(tables)?,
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
            scrubs: Arc::new(super::scrub::open(tables)?),
            archived_subscriptions: SharedMap::new(),
            archive_use: ArchiveUse::default(),
            changes: super::changes::records::load(tables)?,
        };

        super::archive::load(tables, &mut catalog)?;
        each_tagged(tables, keys::CATALOG_QUEUE, |_, value| {
            let queue = row::decode_json("a queue of the catalog", value)?;
            add_queue(&mut catalog, queue);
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

fn index_placement(topics: &ByName<TopicRoute>) -> Placement {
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
    if queue.is_partitioned() {
        let other_ids = queue
            .partitions()
            .skip(1)
            .map(|partition| partition.id)
            .collect();
        placement.partitions.insert(queue.id, other_ids);
    }

    for partition in queue.partitions() {
        let id = partition.id;
        catalog.queue_names.insert(id, partition.name.clone());
        placement.add_queue(id, partition.delivered_to());
        if let Some(moving) = partition.moving {
            placement.begin_move(id, moving);
        }
    }

    catalog.uses.add_queue(&queue.name, &queue.settings.config);
    catalog.sizes.change(&queue.name, |size| size.queues += 1);
    catalog.queues.insert(queue.name.clone(), Arc::new(queue));
}

/// Builds the index of which topics use each queue, topic, plugin version and lookup.
fn index_uses(topics: &ByName<TopicRoute>) -> Uses {
    let mut uses = Uses::default();
    for (topic, route) in topics {
        uses.add_topic(&route.topic);
        for subscription in route.subscriptions.values() {
            uses.add_subscription(topic, subscription);
        }
    }
    uses
}

/// Counts the topics, subscriptions and plugin versions of each account.
fn count_resources(topics: &ByName<TopicRoute>, plugins: &Plugins) -> Sizes {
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

fn load_topics(tables: &dyn Tables) -> Result<ByName<TopicRoute>, Fault> {
    let mut subscriptions = load_subscriptions(tables)?;
    let mut last_changes = load_last_changes(tables)?;
    let mut topics = SharedMap::new();
    each_tagged(tables, keys::TOPIC, |_, value| {
        let topic: Topic = row::decode_json("a topic", value)?;
        let route = TopicRoute {
            subscriptions: subscriptions.remove(&topic.id).unwrap_or_default(),
            since: last_changes.remove(&topic.id).unwrap_or_default(),
            destinations: Stamp::default(),
            topic: Arc::new(topic),
        };
        topics.insert(route.topic.name.clone(), Arc::new(route));
        Ok(())
    })?;
    Ok(topics)
}

fn load_subscriptions(
    tables: &dyn Tables,
) -> Result<BTreeMap<TopicId, ByName<Subscription>>, Fault> {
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
fn load_last_changes(tables: &dyn Tables) -> Result<BTreeMap<TopicId, Revision>, Fault> {
    let mut topics = BTreeMap::new();
    each_tagged(tables, keys::ROUTED, |key, value| {
        let topic = keys::number(key).ok_or_else(|| damaged("the route of a topic"))?;
        topics.insert(TopicId(topic), row::decode("the route of a topic", value)?);
        Ok(())
    })?;
    Ok(topics)
}

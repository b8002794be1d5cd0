//! Lists the objects that the alarms of an account can watch.

use std::collections::BTreeSet;
use std::ops::Bound;

use millrace_model::catalog::SharedMap;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::Object;
use millrace_model::{Account, Catalog, Name};

/// The resources that the alarms of an account can watch, by their names within that account.
/// The alarms of the default account can watch those of all accounts.
pub(super) struct Targets<'t> {
    catalog: &'t Catalog,
    account: Account,
    /// The prefix of the resources' names in the catalog.
    prefix: String,
}

impl<'t> Targets<'t> {
    /// Takes the resources from the account's own view of the catalog.
    pub(super) fn seen(catalog: &'t Catalog, account: Account) -> Self {
        Self {
            catalog,
            account,
            prefix: String::new(),
        }
    }

    /// Takes them from the catalog of all accounts. This avoids building the account's view, which
    /// would scan the whole catalog once for each account.
    pub(super) fn of(account: Account, whole: &'t Catalog) -> Self {
        Self {
            catalog: whole,
            account,
            prefix: if account.is_default() {
                String::new()
            } else {
                format!("{account}:")
            },
        }
    }

    /// The account's entries of a map, with the prefix removed from their names.
    fn named<'s, V>(
        &'s self,
        resources: &'s SharedMap<Name, V>,
    ) -> impl Iterator<Item = (&'s str, &'s V)> {
        let prefix = &*self.prefix;
        let from_prefix = resources.range::<_, str>((Bound::Included(prefix), Bound::Unbounded));
        from_prefix.map_while(move |(name, resource)| {
            Some((name.as_str().strip_prefix(prefix)?, resource))
        })
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = (&str, StatsKey)> {
        let queues = self.named(&self.catalog.queues);
        // The alarms of a link cover its buffer.
        queues
            .filter(|(_, queue)| queue.owner.is_none())
            .map(|(name, queue)| (name, StatsKey::Queue(queue.id)))
    }

    pub(super) fn links(&self) -> impl Iterator<Item = (&str, StatsKey)> {
        self.named(&self.catalog.links)
            .map(|(name, link)| (name, StatsKey::Link(link.id(self.account))))
    }

    pub(super) fn users(&self) -> impl Iterator<Item = (&str, StatsKey)> {
        let users = self.named(&self.catalog.users);
        users.map(|(name, _)| (name, StatsKey::user(&self.account.full(name))))
    }

    /// The queues that take the dead letters of others.
    pub(super) fn dead_letter_queues(&self) -> BTreeSet<&str> {
        let queues = self.named(&self.catalog.queues);
        let rules = queues.filter_map(|(_, queue)| queue.settings.config.dead_letter.as_ref());
        // They are of the same account.
        rules
            .filter_map(|rule| rule.queue.as_str().strip_prefix(&*self.prefix))
            .collect()
    }

    pub(super) fn paused_queues(&self) -> impl Iterator<Item = &str> {
        let queues = self.named(&self.catalog.queues);
        queues.filter_map(|(name, queue)| queue.settings.config.paused.then_some(name))
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = (&str, StatsKey)> {
        let topics = self.named(&self.catalog.topics);
        topics.map(|(name, route)| (name, StatsKey::Topic(route.topic.id)))
    }

    pub(super) fn subscriptions(&self) -> impl Iterator<Item = (String, StatsKey)> {
        let topics = self.named(&self.catalog.topics);
        topics.flat_map(|(topic, route)| {
            let subscriptions = route.subscriptions.iter();
            subscriptions.map(move |(name, subscription)| {
                (
                    format!("{topic}/{name}"),
                    StatsKey::Subscription(subscription.id),
                )
            })
        })
    }

    pub(super) fn plugins(&self) -> impl Iterator<Item = (String, StatsKey)> {
        let versions = self.catalog.plugins.keys();
        versions.filter_map(|(plugin, version)| {
            let name = plugin.as_str().strip_prefix(&*self.prefix)?;
            let name = format!("{name}@{version}");
            // The stats of a plugin are stored under its full name.
            let key = StatsKey::plugin(&self.account.full(&name));
            Some((name, key))
        })
    }
}

/// How many objects of a kind the alarms of an account can watch. Those of the default one watch
/// all accounts. Groups and nodes do not count: there are few, and alarms on them matter most.
pub(super) fn count(catalog: &Catalog, account: Option<Account>, object: Object) -> Option<usize> {
    let sizes = &catalog.sizes;
    let size = account.map_or_else(|| sizes.all(), |account| sizes.of(account));
    match object {
        Object::Queue => Some(size.queues),
        Object::Topic => Some(size.topics),
        Object::Subscription => Some(size.subscriptions),
        Object::Plugin => Some(size.plugins),
        Object::Link => Some(match account {
            Some(account) => Targets::of(account, catalog).named(&catalog.links).count(),
            None => catalog.links.len(),
        }),
        Object::User => Some(match account {
            Some(account) => Targets::of(account, catalog).named(&catalog.users).count(),
            None => catalog.users.len(),
        }),
        Object::Group | Object::Node => None,
    }
}

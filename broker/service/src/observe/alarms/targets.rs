//! Lists the objects that the alarms of an account can watch.

use std::collections::BTreeSet;
use std::ops::Bound;

use millrace_model::catalog::SharedMap;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::Object;
use millrace_model::{Account, Catalog, Name};

/// The things that the alarms of an account can watch, by the names that the account gives them.
/// Those of the default account can watch the things of all accounts.
pub(super) struct Targets<'t> {
    catalog: &'t Catalog,
    account: Account,
    /// What the names of these things begin with in the catalog.
    first: String,
}

impl<'t> Targets<'t> {
    /// The things of a catalog, as an account sees it.
    pub(super) fn seen(catalog: &'t Catalog, account: Account) -> Self {
        Self {
            catalog,
            account,
            first: String::new(),
        }
    }

    /// Those of an account, from the catalog of all. Nobody has to make the view of the account
    /// for that, which would look at everything once for each account.
    pub(super) fn of(account: Account, whole: &'t Catalog) -> Self {
        Self {
            catalog: whole,
            account,
            first: if account.is_default() {
                String::new()
            } else {
                format!("{account}:")
            },
        }
    }

    fn named<'s, V>(
        &'s self,
        all: &'s SharedMap<Name, V>,
    ) -> impl Iterator<Item = (&'s str, &'s V)> {
        let first = &*self.first;
        let from = all.range::<_, str>((Bound::Included(first), Bound::Unbounded));
        from.map_while(move |(name, thing)| Some((name.as_str().strip_prefix(first)?, thing)))
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = (&str, StatsKey)> {
        let queues = self.named(&self.catalog.queues);
        // The alarms of a link cover its buffer.
        queues
            .filter(|(_, it)| it.owner.is_none())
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
        let rules = queues.filter_map(|(_, it)| it.settings.config.dead_letter.as_ref());
        // They are of the same account.
        rules
            .filter_map(|rule| rule.queue.as_str().strip_prefix(&*self.first))
            .collect()
    }

    pub(super) fn paused_queues(&self) -> impl Iterator<Item = &str> {
        let queues = self.named(&self.catalog.queues);
        queues.filter_map(|(name, it)| it.settings.config.paused.then_some(name))
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = (&str, StatsKey)> {
        let topics = self.named(&self.catalog.topics);
        topics.map(|(name, route)| (name, StatsKey::Topic(route.topic.id)))
    }

    pub(super) fn subscriptions(&self) -> impl Iterator<Item = (String, StatsKey)> {
        let topics = self.named(&self.catalog.topics);
        topics.flat_map(|(topic, route)| {
            let all = route.subscriptions.iter();
            all.map(move |(name, it)| (format!("{topic}/{name}"), StatsKey::Subscription(it.id)))
        })
    }

    pub(super) fn plugins(&self) -> impl Iterator<Item = (String, StatsKey)> {
        let versions = self.catalog.plugins.keys();
        versions.filter_map(|(plugin, version)| {
            let name = plugin.as_str().strip_prefix(&*self.first)?;
            let name = format!("{name}@{version}");
            // What plugins did is known under their full names.
            let thing = StatsKey::plugin(&self.account.full(&name));
            Some((name, thing))
        })
    }
}

/// How many things of a kind there are for the alarms of an account. Those of the default one look
/// at all accounts. Groups and nodes do not count: there are few, and alarms on them matter most.
pub(super) fn count(catalog: &Catalog, account: Option<Account>, object: Object) -> Option<usize> {
    let sizes = &catalog.sizes;
    let size = account.map_or_else(|| sizes.all(), |account| sizes.of(account));
    match object {
        Object::Queue => Some(size.queues),
        Object::Topic => Some(size.topics),
        Object::Subscription => Some(size.subscriptions),
        Object::Plugin => Some(size.plugins),
        Object::Link => Some(account.map_or(catalog.links.len(), |it| {
            Targets::of(it, catalog).named(&catalog.links).count()
        })),
        Object::User => Some(match account {
            Some(account) => Targets::of(account, catalog).named(&catalog.users).count(),
            None => catalog.users.len(),
        }),
        Object::Group | Object::Node => None,
    }
}

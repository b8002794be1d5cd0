//! One account's view of the catalog: its own resources, under their short names.

use std::sync::Arc;

use imbl::ordmap::DiffItem;

use super::Names;
use crate::base::account::Account;
use crate::base::name::Name;
use crate::catalog::{Catalog, FullCatalog, Ownership, SharedMap, TopicRoute};
use crate::{NamedConfig, for_each_named};

/// The same map before and after a change.
type Change<'m, K, V> = (&'m SharedMap<K, Arc<V>>, &'m SharedMap<K, Arc<V>>);

impl Catalog {
    /// The view of `whole` for `account`. `before` is any earlier view of the account: only the
    /// changes since then are processed.
    #[must_use]
    pub fn seen_by(account: Account, whole: &Arc<Self>, before: &Self) -> Self {
        let nothing = Self::default();
        let past = before
            .whole
            .as_ref()
            .map_or(&nothing, |full| &*full.catalog);
        let mut seen = before.clone();
        let view = View(account);

        view.follow_topics(&mut seen.topics, (&past.topics, &whole.topics));
        view.follow_by_name(&mut seen.queues, (&past.queues, &whole.queues));
        view.follow_by_name(
            &mut seen.alarm_states,
            (&past.alarm_states, &whole.alarm_states),
        );
        for_each_named!(C => view.follow_named::<C>(&mut seen, past, whole));

        let plugins = (&past.plugins, &whole.plugins);
        view.follow(&mut seen.plugins, plugins, |(name, version), _| {
            Some((view.key(name)?, version.clone()))
        });
        let lookups = (&past.lookups, &whole.lookups);
        view.follow(&mut seen.lookups, lookups, |(name, version), _| {
            Some((view.key(name)?, version.clone()))
        });

        view.follow(&mut seen.keys, (&past.keys, &whole.keys), |id, key| {
            view.key(&key.user).map(|_| *id)
        });
        let log = (&past.alarm_log, &whole.alarm_log);
        view.follow(&mut seen.alarm_log, log, |number, record| {
            view.key(&record.alarm).map(|_| *number)
        });
        // Not filtered: readers only look up the subscriptions of topics in the account's view.
        view.follow(
            &mut seen.archived_subscriptions,
            (&past.archived_subscriptions, &whole.archived_subscriptions),
            |number, _| Some(*number),
        );

        seen.revision = whole.revision;
        seen.version = whole.version;
        seen.changes = whole.changes.clone();
        seen.placement = whole.placement.clone();
        seen.queue_names = whole.queue_names.clone();
        let catalog = Arc::clone(whole);
        seen.whole = Some(FullCatalog { account, catalog });
        seen
    }
}

/// Maps catalog resources into an account's view.
#[derive(Clone, Copy)]
struct View(Account);

impl View {
    /// The short name of a resource, if it belongs to the account.
    fn key(self, full: &Name) -> Option<Name> {
        let is_own = full.account().unwrap_or_default() == self.0;
        is_own.then(|| full.short(self.0))
    }

    fn follow_named<C: NamedConfig + Names>(
        self,
        seen: &mut Catalog,
        past: &Catalog,
        now: &Catalog,
    ) {
        if C::OWNERSHIP != Ownership::Broker {
            self.follow_by_name(C::all_mut(seen), (C::all(past), C::all(now)));
        } else if self.0.is_default() {
            C::all_mut(seen).clone_from(C::all(now));
        }
    }

    /// As [`Self::follow_by_name`], but converts only the subscriptions that have changed.
    fn follow_topics(
        self,
        seen: &mut SharedMap<Name, Arc<TopicRoute>>,
        (past, present): Change<'_, Name, TopicRoute>,
    ) {
        for difference in past.diff(present) {
            match difference {
                DiffItem::Add(name, route) => {
                    seen.extend(self.key(name).map(|key| (key, self.shown(route))));
                }
                DiffItem::Update {
                    old: (name, old),
                    new: (_, new),
                } => {
                    if let Some(shown) = self.key(name).and_then(|key| seen.get_mut(&key)) {
                        *shown = self.updated_route(shown, old, new);
                    }
                }
                DiffItem::Remove(name, _) => {
                    if let Some(key) = self.key(name) {
                        seen.remove(&key);
                    }
                }
            }
        }
    }

    /// The view of the route `new`, given that of `old`.
    fn updated_route(
        self,
        shown: &TopicRoute,
        old: &TopicRoute,
        new: &Arc<TopicRoute>,
    ) -> Arc<TopicRoute> {
        if self.0.is_default() {
            return Arc::clone(new);
        }
        let mut subscriptions = shown.subscriptions.clone();
        let change = (&old.subscriptions, &new.subscriptions);
        self.follow(&mut subscriptions, change, |name, _| Some(name.clone()));
        Arc::new(TopicRoute {
            topic: self.shown(&new.topic),
            subscriptions,
            ..TopicRoute::clone(new)
        })
    }

    fn follow_by_name<V: Names + Clone + Eq>(
        self,
        seen: &mut SharedMap<Name, Arc<V>>,
        change: Change<'_, Name, V>,
    ) {
        self.follow(seen, change, |name, _| self.key(name));
    }

    /// Applies the changes of a map to the account's view of it.
    fn follow<K: Ord + Clone, V: Names + Clone + Eq>(
        self,
        seen: &mut SharedMap<K, Arc<V>>,
        (past, present): Change<'_, K, V>,
        key: impl Fn(&K, &V) -> Option<K>,
    ) {
        for item in past.diff(present) {
            match item {
                DiffItem::Add(full, resource)
                | DiffItem::Update {
                    new: (full, resource),
                    ..
                } => {
                    if let Some(key) = key(full, resource) {
                        seen.insert(key, self.shown(resource));
                    }
                }
                DiffItem::Remove(full, resource) => {
                    if let Some(key) = key(full, resource) {
                        seen.remove(&key);
                    }
                }
            }
        }
    }

    /// The resource with the account's names. The default account uses the full names.
    fn shown<V: Names + Clone>(self, resource: &Arc<V>) -> Arc<V> {
        if self.0.is_default() {
            return Arc::clone(resource);
        }
        let mut shown = V::clone(resource);
        self.0.shorten(&mut shown);
        Arc::new(shown)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;
    use crate::catalog::User;

    fn user(name: &str, policy: &str) -> Arc<User> {
        let version = json!({ "version": 1, "created_at": 0, "updated_at": 0 });
        let mut settings = version.as_object().unwrap().clone();
        settings.insert(
            "config".to_owned(),
            json!({ "policies": ["viewer", policy] }),
        );
        Arc::new(serde_json::from_value(json!({ "name": name, "settings": settings })).unwrap())
    }

    fn with(users: &[(&str, &str)]) -> Arc<Catalog> {
        let users = users.iter().map(|(name, policy)| user(name, policy));
        Arc::new(Catalog {
            users: users.map(|user| (user.name.clone(), user)).collect(),
            ..Catalog::default()
        })
    }

    fn told(seen: &Catalog) -> Vec<String> {
        let users = seen.users.iter();
        let told = users.map(|(key, user)| {
            assert_eq!(*key, user.name);
            format!("{key} {:?}", user.settings.config.policies)
        });
        told.collect()
    }

    #[test]
    fn an_account_sees_its_own_things_under_short_names() {
        let shop: Account = "123456789012".parse().unwrap();
        let first = with(&[("ann", "own"), ("123456789012:ann", "123456789012:own")]);
        let seen = Catalog::seen_by(shop, &first, &Catalog::default());
        assert_eq!(told(&seen), [r#"ann ["viewer", "own"]"#]);
        let home = Catalog::seen_by(Account::DEFAULT, &first, &Catalog::default());
        assert_eq!(told(&home), [r#"ann ["viewer", "own"]"#]);
        let second = with(&[
            ("123456789012:bob", "123456789012:new"),
            ("222222222222:eve", "222222222222:x"),
        ]);
        assert_eq!(
            told(&Catalog::seen_by(shop, &second, &seen)),
            [r#"bob ["viewer", "new"]"#]
        );
        let back = Catalog::seen_by(shop, &first, &Catalog::seen_by(shop, &second, &seen));
        assert_eq!(back, seen);
        assert!(told(&Catalog::seen_by(Account::DEFAULT, &second, &home)).is_empty());
    }
}

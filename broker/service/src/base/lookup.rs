//! Finding things of the catalog by name.

use std::ops::Bound;
use std::sync::Arc;

use millrace_model::catalog::{Queue, SharedMap, Subscription, TopicRoute};
use millrace_model::{Catalog, GroupId, Name, Refusal};

use crate::{Service, ServiceError};

/// Something of the catalog that was created, changed or confirmed.
#[derive(Debug)]
pub struct Put<T> {
    /// The thing as it is now.
    pub thing: Arc<T>,
    /// Whether it was created.
    pub is_new: bool,
}

/// Which part of a list by name is wanted.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    /// Only names that begin so.
    pub prefix: &'a str,
    /// Only names behind this one; all when it is empty.
    pub after: &'a str,
    /// Most items.
    pub limit: u32,
}

impl Span<'_> {
    /// The wanted part of `map`, and one item more if there is one: it tells that the list goes on.
    pub(crate) fn of<V: Clone>(&self, map: &SharedMap<Name, V>) -> Vec<V> {
        let start = if self.after >= self.prefix && !self.after.is_empty() {
            Bound::Excluded(self.after)
        } else {
            Bound::Included(self.prefix)
        };
        let rest = map.range::<_, str>((start, Bound::Unbounded));
        let found = rest.take_while(|(name, _)| name.as_str().starts_with(self.prefix));
        let found = found.take(self.limit as usize + 1);
        found.map(|(_, value)| value.clone()).collect()
    }
}

impl Service {
    /// The catalog with every change that was acknowledged before, through whatever node: for what
    /// shows or changes it.
    ///
    /// # Errors
    /// `account_not_found`, or what keeps the node from telling.
    pub(crate) async fn fresh(&self) -> Result<Arc<Catalog>, ServiceError> {
        self.ledger().fresh().await?;
        let account = self.account();
        if !account.is_default() && self.whole().account(account).is_none() {
            return Err(Refusal::AccountNotFound(account.to_string()).into());
        }
        Ok(self.ledger().catalog())
    }

    /// This node's copy of the catalog, which is enough for commands that a group checks again. If
    /// `is_there` fails, a fresh catalog: the thing may have been created through another node.
    pub(crate) async fn catalog_with(
        &self,
        is_there: impl Fn(&Catalog) -> bool,
    ) -> Result<Arc<Catalog>, ServiceError> {
        let catalog = self.ledger().catalog();
        if is_there(&catalog) {
            return Ok(catalog);
        }
        self.fresh().await
    }

    /// The data groups that a new topic or queue may be placed in: none to name when there is one.
    pub(crate) fn among(&self) -> Vec<GroupId> {
        let groups = self.ledger().data_groups();
        if groups.len() > 1 { groups } else { Vec::new() }
    }
}

/// The topic of this name.
pub(crate) fn topic<'a>(
    catalog: &'a Catalog,
    name: &str,
) -> Result<&'a Arc<TopicRoute>, ServiceError> {
    let found = catalog.topics.get(name);
    found.ok_or_else(|| missing("topic", name, Refusal::TopicNotFound))
}

/// The queue of this name.
pub(crate) fn queue<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Arc<Queue>, ServiceError> {
    let found = catalog.queues.get(name);
    found.ok_or_else(|| missing("queue", name, |name| Refusal::QueueNotFound(name.into())))
}

/// The subscription of this name.
pub(crate) fn subscription<'a>(
    route: &'a TopicRoute,
    name: &str,
) -> Result<&'a Arc<Subscription>, ServiceError> {
    let found = route.subscriptions.get(name);
    found.ok_or_else(|| missing("subscription", name, Refusal::SubscriptionNotFound))
}

/// Why nothing of that name was found: it may be no name at all.
pub(crate) fn missing(kind: &str, name: &str, refusal: fn(String) -> Refusal) -> ServiceError {
    match Name::new(name) {
        Ok(_) => refusal(name.to_owned()).into(),
        Err(error) => ServiceError::problem(kind, "invalid_name", error.to_string()),
    }
}

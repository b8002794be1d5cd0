//! JSON Schemas: of a topic's data, and of a plugin's configuration.
//!
//! Schemas come from clients, so nothing is fetched, and the cost of compiling a schema or checking
//! data is computed before the work begins. Long work runs in lanes, off the serving threads.

mod anchors;
mod compiled;
mod cost;
mod ecma;
mod footprint;
mod keywords;
mod pattern;
mod references;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use millrace_lane::Lane;
use millrace_model::catalog::Topic;
use millrace_model::{
    Account, Catalog, FormatVersion, PluginVersion, Problem, Revision, TopicId, limit,
};
use parking_lot::RwLock;
use serde_json::Value;

use crate::ServiceError;
use compiled::Origin;

pub(crate) use compiled::{Budget, Schema};

static COMPILATIONS: LazyLock<Lane> = LazyLock::new(Lane::default);
static CHECKS: LazyLock<Lane> = LazyLock::new(Lane::default);

/// Compiled schemas of topics. Copies share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schemas(Arc<RwLock<Cache>>);

/// A topic, and whether its schema is that of the other side of a change.
type CacheKey = (TopicId, bool);

fn cache_key(topic: &Topic) -> CacheKey {
    (topic.id, topic.is_other_side)
}

#[derive(Debug, Default)]
struct Cache {
    compiled: BTreeMap<CacheKey, (Revision, Arc<Schema>)>,
    /// The memory of all of them, in bytes.
    memory: usize,
}

impl Schemas {
    /// The compiled schema of a topic, if it has one.
    ///
    /// # Errors
    /// A bug: it was checked when the topic was put.
    pub(crate) async fn of(
        &self,
        catalog: &Catalog,
        topic: &Arc<Topic>,
    ) -> Result<Option<Arc<Schema>>, ServiceError> {
        if topic.settings.config.schema.is_none() {
            return Ok(None);
        }
        if let Some(schema) = self.cached(topic) {
            return Ok(Some(schema));
        }

        // The whole catalog has full names, and the topics of all accounts.
        let whole = catalog.whole.as_ref();
        let account = owner(topic, whole.map_or(Account::DEFAULT, |whole| whole.account));
        self.evict_deleted(whole.map_or(catalog, |whole| &whole.catalog));

        // Boxed, so that only the first event after a change pays for this future.
        let schemas = self.clone();
        let topic = Arc::clone(topic);
        let compiled = Box::pin(COMPILATIONS.run(account, move || schemas.compile(&topic))).await;
        let compiled = compiled.ok().flatten();
        compiled
            .map(Some)
            .ok_or_else(|| ServiceError::bug("a stored schema does not compile"))
    }

    fn cached(&self, topic: &Topic) -> Option<Arc<Schema>> {
        let cache = self.0.read();
        let (version, schema) = cache.compiled.get(&cache_key(topic))?;
        (*version == topic.settings.version).then(|| Arc::clone(schema))
    }

    fn compile(&self, topic: &Topic) -> Option<Arc<Schema>> {
        // A request that was ahead in the lane may have compiled it.
        if let Some(schema) = self.cached(topic) {
            return Some(schema);
        }
        let text = topic.settings.config.schema.as_ref()?.0.clone();
        let schema = Arc::new(Schema::compile(text, Origin::Stored).ok()?);

        // Freeing a large schema takes a while, so it happens outside of the lock.
        let mut cache = self.0.write();
        let evicted = cache.insert(topic, Arc::clone(&schema));
        drop(cache);
        drop(evicted);
        Some(schema)
    }

    fn evict_deleted(&self, catalog: &Catalog) {
        let mut cache = self.0.write();
        if cache.compiled.len() >= catalog.topics.len() {
            let topics = catalog.topics.values();
            let live: BTreeSet<_> = topics.map(|route| route.topic.id).collect();
            cache.compiled.retain(|(id, _), _| live.contains(id));
            cache.memory = cache
                .compiled
                .values()
                .map(|(_, schema)| schema.memory)
                .sum();
        }
    }
}

impl Cache {
    /// Adds a schema, and returns those that it displaces, to be freed outside of the lock. The
    /// largest go first, so that large schemas never push out small ones.
    fn insert(&mut self, topic: &Topic, schema: Arc<Schema>) -> Vec<Arc<Schema>> {
        let mut evicted: Vec<_> = self.remove(cache_key(topic)).into_iter().collect();
        self.memory += schema.memory;
        while self.memory > limit::SCHEMA_CACHE_BYTES_MAX {
            let largest = self
                .compiled
                .iter()
                .max_by_key(|(_, (_, schema))| schema.memory);
            let Some((&id, _)) = largest else { break };
            evicted.extend(self.remove(id));
        }
        self.compiled
            .insert(cache_key(topic), (topic.settings.version, schema));
        evicted
    }

    fn remove(&mut self, key: CacheKey) -> Option<Arc<Schema>> {
        let (_, schema) = self.compiled.remove(&key)?;
        self.memory -= schema.memory;
        Some(schema)
    }
}

/// The account whose lane the checks of a topic use. Names without an account are of `viewer`.
pub(crate) fn owner(topic: &Topic, viewer: Account) -> Account {
    Account::split(topic.name.as_str()).0.unwrap_or(viewer)
}

/// Runs a check that may take long off the serving threads, in the lane of `account`.
///
/// # Errors
/// A bug: it panicked.
pub(crate) async fn in_lane<R: Send + 'static>(
    account: Account,
    check: impl FnOnce() -> R + Send + 'static,
) -> Result<R, ServiceError> {
    let checked = CHECKS.run(account, check).await;
    checked.map_err(|_| ServiceError::bug("data validation panicked"))
}

/// What is wrong with a new schema of `account`, if anything. The pointer is into the schema.
///
/// # Errors
/// A bug: the compilation panicked.
pub(crate) async fn problem(
    account: Account,
    schema: Value,
    format: FormatVersion,
) -> Result<Option<Problem>, ServiceError> {
    let check = move || Schema::check_new(&schema, format).err();
    let problem = COMPILATIONS.run(account, check).await;
    problem.map_err(|_| ServiceError::bug("schema compilation panicked"))
}

/// How a configuration of `account` breaks the schema of a plugin version.
///
/// # Errors
/// A bug: the schema was checked when the version was put.
pub(crate) async fn config_problems(
    account: Account,
    version: Arc<PluginVersion>,
    config: Value,
) -> Result<Vec<Problem>, ServiceError> {
    let check = move || {
        let text = version.description.config_schema.0.clone();
        let schema = Schema::compile(text, Origin::Stored).map_err(|problem| {
            let plugin = &version.name;
            let detail = problem.detail;
            tracing::warn!(%plugin, detail, "a stored config_schema does not compile");
            ServiceError::bug("a stored config_schema does not compile")
        })?;
        let bytes = config.to_string().len();
        Ok(schema.violations(&config, bytes, true, &mut Budget::new(bytes)))
    };
    let problems = COMPILATIONS.run(account, check).await;
    problems.map_err(|_| ServiceError::bug("configuration validation panicked"))?
}

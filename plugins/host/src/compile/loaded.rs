//! [`Loaded`]: compiled components in memory.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;

use lru::LruCache;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::compile::jobs::CompileError;
use crate::runtime::compiled::Compiled;

/// An LRU cache of components. Bound components are never evicted, and running instances keep
/// theirs alive.
pub(crate) struct Loaded {
    max: usize,
    places: Mutex<Places>,
}

type Place = Arc<OnceCell<Arc<Compiled>>>;

struct Places {
    of: LruCache<String, Place>,
    bound: BTreeSet<String>,
}

impl Loaded {
    /// A cache for up to `max` unbound components.
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            places: Mutex::new(Places {
                of: LruCache::unbounded(),
                bound: BTreeSet::new(),
            }),
        }
    }

    /// The component with this digest, loaded by `load` if need be. Concurrent callers share one
    /// load.
    ///
    /// # Errors
    /// The error of `load`.
    pub(crate) async fn get<F>(
        &self,
        digest: &str,
        load: impl FnOnce() -> F,
    ) -> Result<Option<Arc<Compiled>>, CompileError>
    where
        F: Future<Output = Result<Option<Compiled>, CompileError>>,
    {
        let place = self.place(digest);
        let loading = place.get_or_try_init(async || match load().await {
            Ok(Some(compiled)) => Ok(Arc::new(compiled)),
            Ok(None) => Err(None),
            Err(error) => Err(Some(error)),
        });
        match loading.await {
            Ok(compiled) => Ok(Some(Arc::clone(compiled))),
            Err(None) => Ok(None),
            Err(Some(error)) => Err(error),
        }
    }

    /// Whether the component is loaded.
    pub(crate) fn has(&self, digest: &str) -> bool {
        let places = self.places.lock();
        places
            .of
            .peek(digest)
            .is_some_and(|cell| cell.initialized())
    }

    /// Sets the components that are never evicted.
    pub(crate) fn bind(&self, digests: BTreeSet<String>) {
        self.places.lock().bound = digests;
    }

    /// Drops all but these components.
    pub(crate) fn retain(&self, digests: &BTreeSet<String>) {
        self.places
            .lock()
            .of
            .retain(|digest, _| digests.contains(digest));
    }

    /// Drops a component.
    pub(crate) fn remove(&self, digest: &str) {
        self.places.lock().of.pop(digest);
    }

    fn place(&self, digest: &str) -> Place {
        let mut places = self.places.lock();
        if let Some(place) = places.of.get(digest) {
            return Arc::clone(place);
        }
        let place = Place::default();
        places.of.put(digest.to_owned(), Arc::clone(&place));
        places.evict(self.max);
        place
    }
}

impl Places {
    /// Drops the least recently used unbound component, if there are more than `max` unbound ones.
    fn evict(&mut self, max: usize) {
        let digests = self.of.iter().map(|(digest, _)| digest);
        let loose = digests.filter(|digest| !self.bound.contains(*digest));
        if let Some(oldest) = loose.skip(max).last().cloned() {
            self.of.pop(&oldest);
        }
    }
}

//! [`Compiler`]: compiles each component once per node, in a task that outlives the requests that
//! wait for it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use millrace_model::Catalog;
use millrace_model::base::condition::STILL_COMPILING;
use sha2::{Digest as _, Sha256};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::compile::cache::{Cache, CacheLookup};
use crate::compile::components::Components;
use crate::compile::jobs::{CompileError, Jobs, Outcome};
use crate::compile::key::ComponentKey;
use crate::compile::loaded::Loaded;
use crate::compile::priority::CompileQueue;
use crate::compile::process::{Compilation, ProcessError};
use crate::compile::producer::{Order, Producer};
use crate::compile::shape::Shape;
use crate::observe::stats::CompilerStats;
use crate::runtime::compiled::Compiled;
use crate::runtime::sandbox::Sandbox;

/// Where the bytes of a component are.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// In memory. Dropping this frees the upload's place in the waiting queue.
    Upload {
        bytes: Bytes,
        _place: Arc<OwnedSemaphorePermit>,
    },
    /// In the component store, with this size in bytes.
    Stored(u64),
}

/// Finds a compiled component in memory, else in the folder on disk, else queues it for one of two
/// compilers.
pub(crate) struct Compiler {
    sandbox: Arc<Sandbox>,
    components: Arc<dyn Components>,
    producer: Producer,
    cache: Arc<Cache>,
    loaded: Loaded,
    jobs: Jobs,
    /// Limits the shape check to one upload at a time.
    reading: Semaphore,
    /// Permits for uploads that are being compiled or are waiting.
    uploads: Arc<Semaphore>,
    small: CompileQueue,
    large: CompileQueue,
    pub(crate) stats: CompilerStats,
}

impl Compiler {
    /// A compiler for the engine of `sandbox`.
    ///
    /// # Errors
    /// When the folder of compiled components cannot be used.
    pub(crate) fn new(
        sandbox: Arc<Sandbox>,
        components: Arc<dyn Components>,
        compilation: &Compilation,
    ) -> std::io::Result<Self> {
        let limits = &sandbox.limits;
        let cache = Arc::new(Cache::open(&compilation.folder, &sandbox.engine, limits)?);
        let form = sandbox.form.clone();
        Ok(Self {
            producer: Producer::new(compilation, form, Arc::clone(limits), Arc::clone(&cache)),
            cache,
            loaded: Loaded::new(limits.compiled_max),
            jobs: Jobs::default(),
            reading: Semaphore::new(1),
            // One more for each of the two that are compiled at a time.
            uploads: Arc::new(Semaphore::new(limits.compile_waiting_max + 2)),
            small: CompileQueue::default(),
            large: CompileQueue::default(),
            stats: CompilerStats::default(),
            sandbox,
            components,
        })
    }

    /// Compiles an uploaded component, or finds it compiled. A component with wrong imports,
    /// exports or limits is refused before it queues for a compiler.
    ///
    /// # Errors
    /// [`CompileError`] when it is not a valid plugin, or too many uploads are waiting.
    pub(crate) async fn upload(
        self: &Arc<Self>,
        key: &ComponentKey,
        bytes: Bytes,
    ) -> Result<(Shape, Arc<Compiled>), CompileError> {
        let shape = self.shape(bytes.clone()).await?;
        let place = Arc::clone(&self.uploads)
            .try_acquire_owned()
            .map_err(|_| CompileError::Overloaded)?;
        let source = Source::Upload {
            bytes,
            _place: Arc::new(place),
        };
        let compiled = self.get(key, &source, self.timeout()).await;
        if matches!(compiled, Err(CompileError::Invalid(_))) {
            key.names().iter().for_each(|name| self.cache.remove(name));
        }
        Ok((shape, compiled?))
    }

    /// The compiled component of a stored version. Waits for the compilation for up to
    /// `load_wait_max`.
    ///
    /// # Errors
    /// [`CompileError`]; compiling goes on even if the caller stops waiting.
    pub(crate) async fn load(
        self: &Arc<Self>,
        key: &ComponentKey,
        bytes: u64,
    ) -> Result<Arc<Compiled>, CompileError> {
        let patience = self.sandbox.limits.load_wait_max;
        self.get(key, &Source::Stored(bytes), patience).await
    }

    /// Loads a version for a change of configuration, which waits as long as an upload does.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub(crate) async fn load_patiently(
        self: &Arc<Self>,
        key: &ComponentKey,
        bytes: u64,
    ) -> Result<(), CompileError> {
        let source = Source::Stored(bytes);
        self.get(key, &source, self.timeout()).await.map(drop)
    }

    /// A component may pass through both lanes, and may have to wait for others.
    fn timeout(&self) -> Duration {
        self.sandbox.limits.compile_time_max * 2
    }

    /// Compiles a stored version unless it is compiled already. If it is `bound`, also loads it.
    ///
    /// # Errors
    /// [`CompileError`].
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        key: &ComponentKey,
        bytes: u64,
        bound: bool,
    ) -> Result<(), CompileError> {
        let source = Source::Stored(bytes);
        if bound {
            return self.get(key, &source, Duration::MAX).await.map(drop);
        }
        self.compiled(key, &source, Duration::MAX).await
    }

    /// Returns the node's current catalog.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.components.catalog()
    }

    /// Whether the folder has the component.
    pub(crate) fn is_on_disk(&self, key: &ComponentKey) -> bool {
        key.names().iter().any(|name| self.cache.has(name))
    }

    /// Whether the component can be instantiated at once.
    pub(crate) fn has(&self, key: &ComponentKey) -> bool {
        key.names().iter().any(|name| self.loaded.has(name))
    }

    /// Sets the bound components, which are evicted last from memory and disk.
    pub(crate) fn bind(&self, digests: BTreeSet<String>) {
        self.cache.bind(&digests);
        self.loaded.bind(digests);
    }

    /// Removes all components except these.
    pub(crate) async fn retain(&self, digests: BTreeSet<String>) {
        self.loaded.retain(&digests);
        let cache = Arc::clone(&self.cache);
        // A panic in there was reported where it happened.
        let _ = tokio::task::spawn_blocking(move || cache.retain(&digests)).await;
    }

    /// Removes the code with this name from memory and disk.
    pub(crate) fn forget(&self, name: &str) {
        self.loaded.remove(name);
        self.cache.remove(name);
    }

    async fn shape(&self, bytes: Bytes) -> Result<Shape, CompileError> {
        let turn = self.reading.acquire().await;
        let _turn = turn.map_err(|_| CompileError::Overloaded)?;
        let limits = Arc::clone(&self.sandbox.limits);
        run_blocking(move || Shape::read(&bytes, &limits))
            .await?
            .map_err(CompileError::Invalid)
    }

    async fn get(
        self: &Arc<Self>,
        key: &ComponentKey,
        source: &Source,
        patience: Duration,
    ) -> Result<Arc<Compiled>, CompileError> {
        // Twice, since the file on disk may be corrupt.
        for _ in 0..2 {
            if let Some(compiled) = self.find(key).await? {
                return Ok(compiled);
            }
            self.compiled(key, source, patience).await?;
        }
        match self.find(key).await? {
            Some(compiled) => Ok(compiled),
            None => Err(CompileError::Unavailable(
                "the compiled component disappeared from the disk cache".into(),
            )),
        }
    }

    /// Loads the compiled component for the key's account from memory, falling back to disk.
    async fn find(&self, key: &ComponentKey) -> Result<Option<Arc<Compiled>>, CompileError> {
        let names = key.names();
        let in_memory = names.iter().find(|name| self.loaded.has(name));
        let Some(name) = in_memory.or_else(|| names.iter().find(|name| self.cache.has(name)))
        else {
            return Ok(None);
        };
        self.loaded.get(name, || self.read(name)).await
    }

    /// Reads the component from disk, if it is there and intact.
    async fn read(&self, digest: &str) -> Result<Option<Compiled>, CompileError> {
        let sandbox = Arc::clone(&self.sandbox);
        let cache = Arc::clone(&self.cache);
        let wanted = digest.to_owned();
        let lookup = run_blocking(move || match cache.load(&sandbox.engine, &wanted) {
            CacheLookup::Component(component) => Ok(Compiled::new(&sandbox, &component)),
            missing => Err(missing),
        });

        match lookup.await? {
            Ok(Ok(compiled)) => {
                self.stats.loaded();
                Ok(Some(compiled))
            }
            Ok(Err(why)) | Err(CacheLookup::Refused(why)) => Err(CompileError::Invalid(why)),
            Err(CacheLookup::Damaged) => {
                self.stats.damaged();
                Ok(None)
            }
            Err(_) => Ok(None),
        }
    }

    /// Waits until the folder has the component.
    async fn compiled(
        self: &Arc<Self>,
        key: &ComponentKey,
        source: &Source,
        patience: Duration,
    ) -> Result<(), CompileError> {
        let name = key.private();
        let job = self.jobs.join(&name, || {
            let compiler = Arc::clone(self);
            let key = key.clone();
            let source = source.clone();
            async move { compiler.work(&key, source).await }
        });
        match tokio::time::timeout(patience, job).await {
            Ok(outcome) => outcome,
            Err(_) => Err(CompileError::Unavailable(format!(
                "it is {STILL_COMPILING} on this node: retry shortly"
            ))),
        }
    }

    /// One compilation, from the queue to the folder.
    async fn work(&self, key: &ComponentKey, source: Source) -> Outcome {
        let began = std::time::Instant::now();
        let done = self.compile(key, &source).await;
        let digest = &key.digest;
        let seconds = began.elapsed().as_secs_f64();
        self.stats.compiled(done.is_ok(), began.elapsed());
        match &done {
            Ok(()) => tracing::info!(digest, seconds, "compiled a plugin"),
            Err(error) => tracing::warn!(digest, seconds, %error, "failed to compile a plugin"),
        }
        done
    }

    async fn compile(&self, key: &ComponentKey, source: &Source) -> Outcome {
        let limits = &self.sandbox.limits;
        let bytes = match source {
            Source::Upload { bytes, .. } => bytes.len() as u64,
            Source::Stored(bytes) => *bytes,
        };
        if bytes <= limits.small_component_bytes_max as u64 {
            let time = limits.small_compile_time_max;
            match self.in_lane(&self.small, key, source, time).await? {
                Err(ProcessError::TimedOut) => {}
                done => return outcome(done, time),
            }
        }
        let time = limits.compile_time_max;
        outcome(self.in_lane(&self.large, key, source, time).await?, time)
    }

    async fn in_lane(
        &self,
        lane: &CompileQueue,
        key: &ComponentKey,
        source: &Source,
        time: Duration,
    ) -> Result<Result<(), ProcessError>, CompileError> {
        let _turn = lane.turn(matches!(source, Source::Upload { .. })).await;
        let order = Order {
            key,
            component: &self.component(&key.digest, source).await?,
            is_shipped: self.components.is_shipped(&key.digest),
            time,
        };
        Ok(self.producer.produce(&order).await)
    }

    async fn component(&self, digest: &str, source: &Source) -> Result<Bytes, CompileError> {
        if let Source::Upload { bytes, .. } = source {
            return Ok(bytes.clone());
        }
        let bytes = self.components.component(digest).await;
        let bytes = bytes.map_err(CompileError::Unavailable)?;
        if self::digest(bytes.clone()).await? == digest {
            Ok(bytes)
        } else {
            let why = format!("the stored component does not match the digest {digest}");
            Err(CompileError::Unavailable(why))
        }
    }
}

fn outcome(done: Result<(), ProcessError>, time: Duration) -> Outcome {
    done.map_err(|error| match error {
        ProcessError::Invalid(why) => CompileError::Invalid(why),
        ProcessError::TimedOut => CompileError::Invalid(format!(
            "it takes longer than {} s to compile",
            time.as_secs()
        )),
        ProcessError::Failed(why) => CompileError::Unavailable(why),
    })
}

/// `sha256:` and the hex digest of a component. Hashing a large one would stall other requests.
pub(crate) async fn digest(component: Bytes) -> Result<String, CompileError> {
    let digest = run_blocking(move || Sha256::digest(component)).await?;
    Ok(format!("sha256:{}", HEXLOWER.encode(&digest)))
}

/// Runs blocking work on a thread of the blocking pool.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CompileError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| CompileError::Invalid("the plugin host failed while processing it".into()))
}

//! [`Producer`]: puts a component's machine code into the node's folder, in the cheapest safe way.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::compile::cache::Cache;
use crate::compile::functions::FunctionFile;
use crate::compile::key::ComponentKey;
use crate::compile::process::{Compilation, CompilerProcess, ProcessError, Sharing};
use crate::compile::shared::SharedCache;
use crate::limits::Limits;
use crate::runtime::engine::EngineLayout;

/// A request to compile a component.
pub(crate) struct Order<'o> {
    pub(crate) key: &'o ComponentKey,
    pub(crate) component: &'o [u8],
    pub(crate) is_shipped: bool,
    /// The limit of processor time.
    pub(crate) time: Duration,
}

/// Fetches compiled code from the per-user cache, or runs the compiler.
pub(crate) struct Producer {
    limits: Arc<Limits>,
    process: CompilerProcess,
    cache: Arc<Cache>,
    shared: Option<Arc<SharedCache>>,
    sharing: Sharing,
}

impl Producer {
    pub(crate) fn new(
        compilation: &Compilation,
        form: EngineLayout,
        limits: Arc<Limits>,
        cache: Arc<Cache>,
    ) -> Self {
        Self {
            process: CompilerProcess::new(compilation, form, &limits),
            shared: compilation.shared_folder.as_deref().and_then(open_shared),
            sharing: compilation.sharing,
            limits,
            cache,
        }
    }

    /// Stores the code of a component under one of the names of its key.
    ///
    /// # Errors
    /// [`ProcessError`].
    pub(crate) async fn produce(&self, order: &Order<'_>) -> Result<(), ProcessError> {
        // Another account may have ordered the same component while this order waited.
        if self.cache.has(order.key.common()) {
            return Ok(());
        }

        let part = self.cache.part();
        let name = match self.fetch_or_compile(order, &part).await {
            Ok(name) => name,
            Err(error) => {
                // The process may have left a partial file.
                let _ = tokio::fs::remove_file(&part).await;
                return Err(error);
            }
        };

        let cache = Arc::clone(&self.cache);
        let taken = blocking_io(move || cache.take(&part, &name)).await;
        taken.map_err(|error| {
            ProcessError::Failed(format!("failed to store the compiled component: {error}"))
        })
    }

    /// Writes the code to `output`, from the user's cache if that has it. Returns its name.
    async fn fetch_or_compile(
        &self,
        order: &Order<'_>,
        output: &Path,
    ) -> Result<String, ProcessError> {
        let is_shared = order.is_shipped || self.sharing == Sharing::All;
        let Some(shared) = self.shared.as_ref().filter(|_| is_shared) else {
            return self.compile(order, output, None).await;
        };
        let _lock = shared.lock(&self.cache.name(order.key.common())).await;

        for name in order.key.names() {
            let (shared, entry, output) = self.transfer(shared, &name, output);
            let fetched = blocking_io(move || shared.fetch(&entry, &output)).await;
            if fetched.is_ok() {
                return Ok(name);
            }
        }

        let name = self.compile(order, output, Some(shared)).await?;
        let (shared, entry, output) = self.transfer(shared, &name, output);
        if let Err(error) = blocking_io(move || shared.store(&entry, &output)).await {
            tracing::debug!(%error, "failed to share a compiled component");
        }
        Ok(name)
    }

    /// Clones the arguments of a cache transfer, which runs on a blocking thread.
    fn transfer(
        &self,
        shared: &Arc<SharedCache>,
        name: &str,
        output: &Path,
    ) -> (Arc<SharedCache>, String, PathBuf) {
        (Arc::clone(shared), self.cache.name(name), output.to_owned())
    }

    /// Compiles the component into `output`, and returns the name of the code.
    async fn compile(
        &self,
        order: &Order<'_>,
        output: &Path,
        shared: Option<&SharedCache>,
    ) -> Result<String, ProcessError> {
        let functions = self.function_file(order, shared);
        let name = match &functions {
            Some(file) if file.is_reused => order.key.private(),
            _ => order.key.common().to_owned(),
        };

        let process = &self.process;
        let compiled = process.compile(order.component, output, order.time, functions);
        compiled.await.map(|()| name)
    }

    /// Returns the account's function cache, if this compilation should use it.
    fn function_file(
        &self,
        order: &Order<'_>,
        shared: Option<&SharedCache>,
    ) -> Option<FunctionFile> {
        let is_small = order.component.len() < self.limits.function_cache_component_bytes_min;
        // If another account has a private build, skip the cache so that this one can be shared.
        if order.is_shipped || is_small || self.cache.has_private(order.key.common()) {
            return None;
        }

        let name = self.cache.name(&order.key.functions());
        let (path, secret) = match shared {
            Some(shared) => shared.delegate(&name),
            None => self.cache.delegate(&name),
        };
        Some(FunctionFile {
            is_reused: path.exists(),
            bytes_max: self.limits.function_cache_bytes_max,
            path,
            secret,
        })
    }
}

fn open_shared(folder: &Path) -> Option<Arc<SharedCache>> {
    match SharedCache::open(folder) {
        Ok(cache) => Some(Arc::new(cache)),
        Err(error) => {
            tracing::info!(folder = %folder.display(), %error, "compiled plugins are not shared");
            None
        }
    }
}

async fn blocking_io(
    work: impl FnOnce() -> std::io::Result<()> + Send + 'static,
) -> std::io::Result<()> {
    tokio::task::spawn_blocking(work).await?
}

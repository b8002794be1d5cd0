//! [`Host`]: the entry point of this crate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use millrace_model::catalog::Catalog;
use millrace_model::config::plugin::{PluginVersion, Wishes};
use millrace_model::config::subscription::PluginBinding;
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::observe::printout::Printouts;
use millrace_model::ports::LocalPlugins;
use millrace_model::rollout::change::Trace;
use millrace_model::rollout::trial::{TrialRequest, TrialRun};
use millrace_model::router::{
    Admitted, ConfigureError, Cost, Inspection, InvalidComponent, MigrateRequest, Migrated, Plan,
    PlanError, PlanRequest, PlanScope, TopicRules,
};
use millrace_model::{Account, BoxFuture, Fault, Router, TopicId, limit};

use crate::admission;
use crate::call::binding::Binding;
use crate::call::inspect::{InspectError, inspect};
use crate::call::instance_metrics::Instances;
use crate::call::setups;
use crate::call::shared::Shared;
use crate::compile::compiler::{Compiler, digest};
use crate::compile::components::Components;
use crate::compile::jobs::CompileError;
use crate::compile::key::ComponentKey;
use crate::compile::lookups::LoadedLookups;
use crate::compile::prepared::Prepared;
use crate::compile::process::Compilation;
use crate::limits::Limits;
use crate::observe::log_ring::LogRing;
use crate::observe::owner::Purpose;
use crate::observe::score::ScoreBoard;
use crate::plan::planner::Planner;
use crate::plan::ready_route::Routes;
use crate::rollout::migration;
use crate::rollout::trial;
use crate::runtime::failure::problem;
use crate::runtime::sandbox::Sandbox;

/// Runs filters and plugins; see the crate's documentation. Cheap to share behind an [`Arc`].
pub struct Host {
    shared: Arc<Shared>,
    routes: Routes,
    prepared: Prepared,
    /// The catalog revision of the last cleanup.
    cleaned_at: AtomicU64,
}

impl Host {
    /// Creates a host. It fetches uncompiled components from `components`, and compiles them as set
    /// in `compilation`. Plugin logs go to `log`, and deployment scores to `scores`.
    ///
    /// # Errors
    /// A [`Fault`] when this machine cannot map memory or start a thread for WebAssembly, or when
    /// the folder of compiled components is unusable.
    pub fn new(
        limits: Limits,
        components: Arc<dyn Components>,
        compilation: &Compilation,
        log: Arc<LogRing>,
        scores: Arc<ScoreBoard>,
    ) -> Result<Self, Fault> {
        let fault = |error: String| Fault::new("starting the plugin host", error);
        let sandbox = Sandbox::new(limits, log).map_err(|error| fault(format!("{error:#}")))?;
        let sandbox = Arc::new(sandbox);
        let lookups = LoadedLookups::new(Arc::clone(&components));
        let compiler = Compiler::new(Arc::clone(&sandbox), components, compilation)
            .map_err(|error| fault(format!("{}: {error}", compilation.folder.display())))?;
        Ok(Self {
            shared: Arc::new(Shared::new(sandbox, compiler, lookups, scores)),
            routes: Routes::default(),
            prepared: Prepared::default(),
            cleaned_at: AtomicU64::new(0),
        })
    }

    /// Registers the plugin metrics, which `registry` reads at each scrape.
    pub fn register_metrics(&self, registry: &mut prometheus_client::registry::Registry) {
        registry.register_collector(Box::new(Arc::clone(&self.shared.stats)));
        registry.register_collector(Box::new(Instances(Arc::clone(&self.shared))));
        self.shared.compiler.stats.register(registry);
    }

    /// Loads the catalog's pinned lookups and its plugins ahead of use: all bound versions, then
    /// one unbound version. If the catalog `is_whole` (complete), also removes the compiled
    /// components that it does not list.
    ///
    /// Returns whether there is more to do. If so, call this again.
    pub fn prepare<'h>(&'h self, catalog: &'h Catalog, is_whole: bool) -> BoxFuture<'h, bool> {
        Box::pin(async move {
            let compiler = &self.shared.compiler;
            let lacks_lookups = self.shared.lookups.prepare(catalog).await;
            let lacks_plugins = self.prepared.prepare(compiler, catalog, is_whole).await;
            lacks_lookups || lacks_plugins
        })
    }

    /// Drops the instances and lookups that have been idle too long, and stops the background work
    /// of deployments and subscriptions that are not in `catalog`. Call this periodically.
    pub fn clean_up<'h>(&'h self, catalog: &'h Arc<Catalog>) -> BoxFuture<'h, ()> {
        Box::pin(async move {
            let shared = &self.shared;
            shared.idle.expire(shared.sandbox.limits.idle_time_max);
            shared.lookups.expire();

            let revision = catalog.revision.0;
            if self.cleaned_at.swap(revision, Ordering::Relaxed) != revision {
                self.routes.refresh(shared, catalog).await;
            }
        })
    }

    async fn inspect_component(
        &self,
        account: Account,
        component: Bytes,
    ) -> Result<Inspection, InvalidComponent> {
        let limit = self.shared.sandbox.limits.component_bytes_max as u64;
        let bytes = component.len() as u64;
        if bytes > limit {
            return Err(InvalidComponent::TooLarge { bytes, limit });
        }
        let digest = digest(component.clone()).await.map_err(refused)?;
        let key = ComponentKey { digest, account };
        let compiler = &self.shared.compiler;
        let (shape, compiled) = compiler.upload(&key, component).await.map_err(refused)?;
        let inspected = inspect(&self.shared, shape, &compiled, key.digest.clone()).await;
        inspected.map_err(|error| match error {
            InspectError::Busy => InvalidComponent::Overloaded,
            InspectError::Invalid(why) => {
                for name in key.names() {
                    if !self.prepared.is_stored(&name) {
                        compiler.forget(&name);
                    }
                }
                InvalidComponent::Invalid(why)
            }
        })
    }

    /// Configures a plugin version as routing would, for a subscription that declares
    /// `destinations`. An empty list means that they are unknown, so the plugin checks nothing
    /// against them. Returns the parts of each event that the plugin reads.
    ///
    /// # Errors
    /// [`ConfigureError`]: the plugin's objections, with JSON Pointers into the configuration.
    pub async fn try_configuration(
        &self,
        version: Arc<PluginVersion>,
        binding: PluginBinding,
        destinations: Vec<String>,
    ) -> Result<Wishes, ConfigureError> {
        let compiler = &self.shared.compiler;
        let key = ComponentKey::of(&version);
        if let Err(error) = compiler.load_patiently(&key, version.bytes).await {
            let why = format!("{}@{}: {error}", version.name, version.version);
            return Err(ConfigureError::Unavailable(why));
        }

        let config = binding.config.0.to_string();
        let binding = Binding::new(
            &self.shared,
            version,
            config,
            binding.lookups,
            destinations,
            Purpose::Looking(None),
        );

        match binding.try_out().await {
            Ok(Ok(Ok(wishes))) => Ok(wishes),
            Ok(Ok(Err(problems))) => Err(ConfigureError::Refused(
                problems
                    .into_iter()
                    .take(limit::PROBLEMS_MAX)
                    .map(|objection| {
                        problem(objection.pointer, "refused_by_plugin", &objection.message)
                    })
                    .collect(),
            )),
            Ok(Err(failure)) => Err(ConfigureError::Failed(failure.detail)),
            Err(error) => Err(ConfigureError::Unavailable(error.to_string())),
        }
    }
}

fn refused(error: CompileError) -> InvalidComponent {
    match error {
        CompileError::Overloaded => InvalidComponent::Overloaded,
        CompileError::Invalid(why) => InvalidComponent::Invalid(why),
        CompileError::Unavailable(why) => InvalidComponent::Unavailable(why),
    }
}

impl LocalPlugins for Host {
    fn lacks(&self, digest: &str) -> bool {
        let lacks_key = self.shared.lookups.lacks_sealing_key(digest);
        let compiler = &self.shared.compiler;
        lacks_key.unwrap_or_else(|| self.prepared.lacks(compiler, &compiler.catalog(), digest))
    }

    fn is_loading(&self, catalog: &Catalog) -> bool {
        !self.loading(catalog).is_empty()
    }

    fn evictions_per_minute(&self) -> u64 {
        self.shared.idle.evictions_per_minute()
    }
}

impl Router for Host {
    fn plan(&self, request: PlanRequest) -> BoxFuture<'_, Result<Vec<Plan>, PlanError>> {
        let is_redrive = matches!(request.scope, PlanScope::Redrive(_));
        let planning = async move {
            Planner::new(&self.shared, &self.routes, &request)
                .plan()
                .await
        };
        if is_redrive && !self.routes.is_isolated() {
            return Box::pin(setups::in_redrive(planning));
        }
        Box::pin(planning)
    }

    fn admit(
        &self,
        request: PlanRequest,
        rules: Option<Arc<dyn TopicRules>>,
    ) -> BoxFuture<'_, Result<Vec<Admitted>, PlanError>> {
        Box::pin(async move { admission::run(&self.shared, &self.routes, &request, rules).await })
    }

    fn measure_admission(
        &self,
        request: PlanRequest,
    ) -> BoxFuture<'_, Result<Vec<(Admitted, Cost)>, PlanError>> {
        Box::pin(async move { admission::measure(&self.shared, &self.routes, &request).await })
    }

    fn inspect(
        &self,
        account: Account,
        component: Bytes,
    ) -> BoxFuture<'_, Result<Inspection, InvalidComponent>> {
        Box::pin(self.inspect_component(account, component))
    }

    fn configure(
        &self,
        version: Arc<PluginVersion>,
        binding: PluginBinding,
        destinations: Vec<String>,
    ) -> BoxFuture<'_, Result<Wishes, ConfigureError>> {
        Box::pin(self.try_configuration(version, binding, destinations))
    }

    fn trial(&self, request: TrialRequest) -> BoxFuture<'_, Result<TrialRun, PlanError>> {
        Box::pin(async move { trial::run(&self.shared, &request).await })
    }

    fn migrate(
        &self,
        request: MigrateRequest,
    ) -> BoxFuture<'_, Result<Result<Migrated, BlockReason>, PlanError>> {
        Box::pin(async move { migration::run(&self.shared, &self.routes, &request).await })
    }

    fn isolated(&self, printouts: Printouts) -> Arc<dyn Router> {
        Arc::new(Self {
            shared: Arc::clone(&self.shared),
            routes: Routes::isolated(printouts),
            prepared: Prepared::default(),
            cleaned_at: AtomicU64::new(0),
        })
    }

    fn note_refused(&self, topic: TopicId, events: u64) {
        let tallies = &self.shared.scores.tallies;
        tallies.arrivals(topic).count_refused(events);
    }

    fn count(&self, trace: &Trace) {
        self.shared.scores.tallies.count_trace(trace);
    }

    fn loading(&self, catalog: &Catalog) -> Vec<String> {
        self.prepared
            .loading(&self.shared.compiler, &self.shared.lookups, catalog)
    }
}

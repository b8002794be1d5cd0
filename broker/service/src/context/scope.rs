//! Isolates accounts. This is the only place that converts between short and full names.
//!
//! An [`AccountScope`] wraps the replicated log and the router. Operations use the account's short
//! names. The scope expands them in commands, and filters reads to the account's own resources, so
//! an operation cannot find those of another account.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::plugin::Wishes;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::log::command::Settle;
use millrace_model::log::command::{CatalogCommand, Receive};
use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::observe::plugin_log::{LogQuery, NodeLog};
use millrace_model::observe::printout::Printouts;
use millrace_model::ports::{ByNode, CatalogCopy, ClusterStatus, LeasedEvent, Relay};
use millrace_model::rollout::change::Trace;
use millrace_model::rollout::trial::{TrialRequest, TrialRun};
use millrace_model::router::{
    Admitted, ConfigureError, Cost, Inspection, InvalidComponent, MigrateRequest, Migrated,
    PlanError, PlanScope, TopicRules,
};
use millrace_model::{
    Account, BoxFuture, Catalog, Command, GroupId, NodeReports, Outcome, PayloadRef, Plan,
    PlanRequest, PluginVersion, Proposal, Query, QueryResponse, QueueId, Refusal, ReplicatedLog,
    Revision, Router, TopicId, Unavailable,
};
use parking_lot::Mutex;

/// The replicated log and the router, restricted to one account.
pub(crate) struct AccountScope {
    account: Account,
    log: Arc<dyn ReplicatedLog>,
    router: Arc<dyn Router>,
    /// The account's view of the catalog, cached until the catalog changes.
    seen: Mutex<Arc<Catalog>>,
}

impl AccountScope {
    pub(crate) fn new(
        account: Account,
        log: Arc<dyn ReplicatedLog>,
        router: Arc<dyn Router>,
    ) -> Self {
        Self {
            account,
            log,
            router,
            seen: Mutex::default(),
        }
    }

    pub(crate) fn account(&self) -> Account {
        self.account
    }

    /// Gives a command full names. Refuses one that names resources of another account.
    fn expand(&self, command: &mut CatalogCommand) -> Result<(), Refusal> {
        let expanded = self.account.expand(command);
        expanded.map_err(|foreign| Refusal::OtherAccount(foreign.to_string()))
    }

    fn shorten(&self, text: &mut String) {
        *text = self.account.short(text).into_owned();
    }

    fn shorten_letter(&self, letter: &mut Option<Box<DeadLetterOrigin>>) {
        if let Some(letter) = letter {
            self.shorten(&mut letter.name);
        }
    }

    /// Reads the log lines of the account's plugins from all nodes.
    pub(crate) async fn plugin_logs(
        &self,
        reports: &dyn NodeReports,
        mut query: LogQuery,
    ) -> ByNode<NodeLog> {
        for name in query.plugin.iter_mut().chain(&mut query.topic) {
            *name = self.account.full(name).into_owned();
        }
        let mut logs = reports.plugin_logs(query).await;
        let found = logs.values_mut().flatten();
        found.for_each(|log| self.own_lines(log));
        logs
    }

    /// Keeps only the lines of the account's plugins, and shortens their names.
    fn own_lines(&self, log: &mut NodeLog) {
        let owner = |name: &str| Account::split(name).0.unwrap_or_default();
        log.lines.retain(|line| owner(&line.plugin) == self.account);
        for line in &mut log.lines {
            self.shorten(&mut line.plugin);
            if let Some((topic, _)) = &mut line.subscription {
                self.shorten(topic);
            }
        }
    }

    /// Returns the plugin version under its full name.
    fn full_version(&self, mut version: Arc<PluginVersion>) -> Arc<PluginVersion> {
        if !self.account.is_default() {
            let name = version.name.full(self.account);
            Arc::make_mut(&mut version).name = name;
        }
        version
    }

    /// Replaces the account's view of the catalog, route and subscriptions with those of the whole
    /// catalog. So metrics and logs have full names, and each topic is prepared only once.
    fn whole(
        &self,
        catalog: &mut Arc<Catalog>,
        route: &mut Arc<TopicRoute>,
        subscriptions: &mut [Arc<Subscription>],
    ) {
        let Some(whole) = catalog.whole.clone() else {
            return;
        };
        if !self.account.is_default() {
            let name = route.topic.name.full(self.account);
            if let Some(full) = whole.catalog.topics.get(&name) {
                *route = Arc::clone(full);
            }
            for one in subscriptions {
                // Destinations in other accounts were authorized earlier, and already have full
                // names.
                let _ = self.account.expand(Arc::make_mut(one));
            }
        }
        *catalog = whole.catalog;
    }

    fn shorten_plan(&self, plan: &mut Plan) {
        for explained in &mut plan.explained {
            let places = explained.to.iter_mut().chain(&mut explained.topic);
            (places.chain(&mut explained.plugin)).for_each(|name| self.shorten(name));
        }
    }
}

impl ReplicatedLog for AccountScope {
    fn commit(
        &self,
        group: GroupId,
        mut proposal: Proposal,
    ) -> BoxFuture<'_, Result<Outcome, Unavailable>> {
        let is_catalog = match &mut proposal.command {
            Command::Catalog(command) => match self.expand(command) {
                Ok(()) => true,
                Err(refusal) => return Box::pin(ready(Ok(Outcome::Refused(refusal)))),
            },
            _ => false,
        };
        let committed = self.log.commit(group, proposal);
        if !is_catalog || self.account.is_default() {
            return committed;
        }
        Box::pin(async move {
            let mut outcome = committed.await?;
            self.account.shorten(&mut outcome);
            Ok(outcome)
        })
    }

    fn relayed(&self, home: GroupId, relay: Relay) -> BoxFuture<'_, Result<(), Unavailable>> {
        self.log.relayed(home, relay)
    }

    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable>> {
        let received = self.log.receive(group, receive, wait);
        if self.account.is_default() {
            return received;
        }
        Box::pin(async move {
            let mut received = received.await?;
            for message in received.iter_mut().flatten() {
                self.shorten_letter(&mut message.lease.dead_letter);
            }
            Ok(received)
        })
    }

    fn settle_and_receive(
        &self,
        group: GroupId,
        settle: Settle,
        receive: Receive,
        will_wait: bool,
    ) -> BoxFuture<'_, Result<(Outcome, Vec<LeasedEvent>), Unavailable>> {
        let exchanged = self
            .log
            .settle_and_receive(group, settle, receive, will_wait);
        if self.account.is_default() {
            return exchanged;
        }
        Box::pin(async move {
            let (outcome, mut messages) = exchanged.await?;
            for message in &mut messages {
                self.shorten_letter(&mut message.lease.dead_letter);
            }
            Ok((outcome, messages))
        })
    }

    fn ready(
        &self,
        group: GroupId,
        queue: QueueId,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<bool, Refusal>, Unavailable>> {
        self.log.ready(group, queue, wait)
    }

    fn query(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        let queried = self.log.query(group, query);
        if self.account.is_default() {
            return queried;
        }
        Box::pin(async move {
            let mut answer = queried.await?;
            match &mut answer {
                QueryResponse::Peeked(entries) => entries
                    .iter_mut()
                    .for_each(|entry| self.shorten_letter(&mut entry.dead_letter)),
                QueryResponse::LeasesOf(leases) => leases
                    .iter_mut()
                    .for_each(|lease| self.shorten_letter(&mut lease.dead_letter)),
                _ => {}
            }
            Ok(answer)
        })
    }

    fn query_stale(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        self.log.query_stale(group, query)
    }

    fn payloads(
        &self,
        group: GroupId,
        places: Vec<PayloadRef>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, Unavailable>> {
        self.log.payloads(group, places)
    }

    fn next_event(&self, group: GroupId, topic: TopicId, after: u64) -> BoxFuture<'_, ()> {
        self.log.next_event(group, topic, after)
    }

    fn adopted(
        &self,
        group: GroupId,
        revision: Revision,
    ) -> BoxFuture<'_, Result<(), Unavailable>> {
        self.log.adopted(group, revision)
    }

    fn fresh(&self) -> BoxFuture<'_, Result<(), Unavailable>> {
        self.log.fresh()
    }

    fn catalog(&self) -> Arc<Catalog> {
        let whole = self.log.catalog();
        if whole.accounts.is_empty() && self.account.is_default() {
            return whole;
        }

        // Rebuild the account's view only if the whole catalog has changed since.
        let mut seen = self.seen.lock();
        let source = seen.whole.as_ref();
        let is_current = source.is_some_and(|source| Arc::ptr_eq(&source.catalog, &whole));
        if !is_current {
            *seen = Arc::new(Catalog::seen_by(self.account, &whole, &seen));
        }
        Arc::clone(&seen)
    }

    fn copy_catalog(&self) -> Box<dyn CatalogCopy> {
        self.log.copy_catalog()
    }

    fn data_groups(&self) -> Vec<GroupId> {
        self.log.data_groups()
    }

    fn status(&self) -> ClusterStatus {
        self.log.status()
    }
}

impl Router for AccountScope {
    fn plan(&self, mut request: PlanRequest) -> BoxFuture<'_, Result<Vec<Plan>, PlanError>> {
        let only: &mut [_] = match &mut request.scope {
            PlanScope::Redrive(one) | PlanScope::Follow(one) | PlanScope::Repeat(one) => {
                std::slice::from_mut(one)
            }
            PlanScope::Topic => &mut [],
        };
        self.whole(&mut request.catalog, &mut request.route, only);
        let planned = self.router.plan(request);
        if self.account.is_default() {
            return planned;
        }
        Box::pin(async move {
            let mut plans = planned.await?;
            plans.iter_mut().for_each(|plan| self.shorten_plan(plan));
            Ok(plans)
        })
    }

    fn admit(
        &self,
        mut request: PlanRequest,
        rules: Option<Arc<dyn TopicRules>>,
    ) -> BoxFuture<'_, Result<Vec<Admitted>, PlanError>> {
        self.whole(&mut request.catalog, &mut request.route, &mut []);
        self.router.admit(request, rules)
    }

    fn measure_admission(
        &self,
        mut request: PlanRequest,
    ) -> BoxFuture<'_, Result<Vec<(Admitted, Cost)>, PlanError>> {
        self.whole(&mut request.catalog, &mut request.route, &mut []);
        self.router.measure_admission(request)
    }

    fn inspect(
        &self,
        account: Account,
        component: Bytes,
    ) -> BoxFuture<'_, Result<Inspection, InvalidComponent>> {
        self.router.inspect(account, component)
    }

    fn configure(
        &self,
        version: Arc<PluginVersion>,
        mut binding: PluginBinding,
        destinations: Vec<String>,
    ) -> BoxFuture<'_, Result<Wishes, ConfigureError>> {
        binding.name = binding.name.full(self.account);
        let version = self.full_version(version);
        self.router.configure(version, binding, destinations)
    }

    fn trial(&self, mut request: TrialRequest) -> BoxFuture<'_, Result<TrialRun, PlanError>> {
        request.version = self.full_version(request.version);
        self.router.trial(request)
    }

    fn migrate(
        &self,
        mut request: MigrateRequest,
    ) -> BoxFuture<'_, Result<Result<Migrated, BlockReason>, PlanError>> {
        let own = std::slice::from_mut(&mut request.subscription);
        self.whole(&mut request.catalog, &mut request.route, own);
        self.router.migrate(request)
    }

    fn isolated(&self, printouts: Printouts) -> Arc<dyn Router> {
        let router = self.router.isolated(printouts);
        Arc::new(Self::new(self.account, Arc::clone(&self.log), router))
    }

    fn note_refused(&self, topic: TopicId, events: u64) {
        self.router.note_refused(topic, events);
    }

    fn count(&self, trace: &Trace) {
        self.router.count(trace);
    }

    fn loading(&self, catalog: &Catalog) -> Vec<String> {
        self.router.loading(catalog)
    }
}

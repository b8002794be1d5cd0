//! A catalog in memory, components in a map, and fixtures made of text.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use millrace_model::Account;
use millrace_model::base::id::{GroupId, QueueId, Revision, SubscriptionId, TopicId};
use millrace_model::catalog::{
    Catalog, Queue, SharedMap, Subscription, Topic, TopicRoute, Versioned,
};
use millrace_model::event::{Data, Event};
use millrace_model::rollout::version::Versions;
use millrace_model::router::{Plan, PlanError, PlanRequest, PlanScope};
use millrace_model::{BoxFuture, Name, PluginVersion, Router, Timestamp};
use millrace_plugin_host::{
    Compilation, Components, Host, Limits, LogRing, Sharing, compile_plugin,
};
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use tempfile::TempDir;

/// Components by digest.
#[derive(Default)]
pub(crate) struct Store(Mutex<BTreeMap<String, Bytes>>);

impl Components for Store {
    fn component(&self, digest: &str) -> BoxFuture<'_, Result<Bytes, String>> {
        let found = self
            .0
            .lock()
            .unwrap()
            .get(digest)
            .cloned()
            .ok_or_else(|| format!("no component {digest}"));
        Box::pin(async { found })
    }

    fn is_shipped(&self, _: &str) -> bool {
        false
    }

    // Lookups are tested with the whole broker.
    fn catalog(&self) -> Arc<Catalog> {
        Arc::default()
    }

    fn can_unseal(&self, _: &str) -> bool {
        false
    }

    fn unseal(&self, _: &str, _: &[u8]) -> Option<Bytes> {
        None
    }
}

/// A host with a catalog.
pub(crate) struct World {
    pub(crate) host: Arc<Host>,
    pub(crate) log: Arc<LogRing>,
    pub(crate) store: Arc<Store>,
    pub(crate) catalog: Catalog,
    pub(crate) limits: Limits,
    pub(crate) compilation: Compilation,
    _folder: TempDir,
}

/// Not a test: the process that the host of a test starts to compile a component.
#[test]
#[ignore = "started by the hosts of other tests"]
fn compiler_process() {
    if std::env::args().any(|argument| argument == "--exact") {
        std::process::exit(compile_plugin().into());
    }
}

/// Compiles in processes of this very program.
fn compilation(folder: &Path) -> Compilation {
    let arguments = ["--exact", "--ignored", "support::compiler_process"];
    Compilation {
        program: std::env::current_exe().unwrap(),
        arguments: arguments.map(str::to_owned).to_vec(),
        folder: folder.join("compiled"),
        shared_folder: None,
        sharing: Sharing::All,
        cores: 2,
    }
}

/// Returns a folder in `target/tmp`. The path follows the test binary, because `tests/stress` runs
/// a copy as a user who cannot write to the checkout.
fn shared_cache() -> PathBuf {
    let binary = std::env::current_exe().unwrap();
    let target = binary.ancestors().nth(6).unwrap();
    target.join("tmp/millrace/compiled")
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn versioned<T>(version: Revision, config: T) -> Versioned<T> {
    Versioned {
        version,
        created_at: Timestamp(0),
        updated_at: Timestamp(0),
        project: None,
        config,
    }
}

impl World {
    pub(crate) fn new() -> Self {
        Self::with(Limits {
            instances_max: 32,
            ..Limits::default()
        })
    }

    /// A world that shares compiled components with other tests.
    pub(crate) fn with(limits: Limits) -> Self {
        let folder = TempDir::new().unwrap();
        let mut compilation = compilation(folder.path());
        compilation.shared_folder = Some(shared_cache());
        Self::compiling(limits, folder, compilation)
    }

    /// A world that compiles every component itself.
    pub(crate) fn alone(limits: Limits) -> Self {
        let folder = TempDir::new().unwrap();
        let compilation = compilation(folder.path());
        Self::compiling(limits, folder, compilation)
    }

    /// A world whose compilations begin with a command of the shell.
    pub(crate) fn compiling_after(limits: Limits, command: &str) -> Self {
        let folder = TempDir::new().unwrap();
        let mut compilation = compilation(folder.path());
        let program = compilation.program.display().to_string();
        let script = format!("{command}; exec \"$0\" \"$@\"");
        let mut arguments = vec!["-c".to_owned(), script, program];
        arguments.append(&mut compilation.arguments);
        compilation.program = "/bin/sh".into();
        compilation.arguments = arguments;
        Self::compiling(limits, folder, compilation)
    }

    fn compiling(limits: Limits, folder: TempDir, compilation: Compilation) -> Self {
        let store = Arc::new(Store::default());
        let log = Arc::new(LogRing::default());
        let shared = Arc::clone(&log);
        let host = Host::new(
            limits.clone(),
            Arc::clone(&store) as _,
            &compilation,
            shared,
            Arc::default(),
        );
        Self {
            host: Arc::new(host.unwrap()),
            log,
            store,
            catalog: Catalog::default(),
            limits,
            compilation,
            _folder: folder,
        }
    }

    /// What a scrape shows of the host.
    pub(crate) fn metrics(&self) -> String {
        let mut registry = Registry::default();
        self.host.register_metrics(&mut registry);
        let mut text = String::new();
        encode_registry(&mut text, &registry).unwrap();
        text
    }

    /// A new host with the same catalog and the same folder of compiled components.
    pub(crate) fn restart(&mut self) {
        let store = Arc::clone(&self.store) as _;
        let log = Arc::clone(&self.log);
        let (limits, scores) = (self.limits.clone(), Arc::default());
        let host = Host::new(limits, store, &self.compilation, log, scores).unwrap();
        self.host = Arc::new(host);
    }

    /// A counter of the host.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let metrics = self.metrics();
        let line = metrics.lines().find_map(|line| line.strip_prefix(name));
        let value = line.unwrap_or_else(|| panic!("no {name} in {metrics}"));
        value.trim().parse().unwrap()
    }

    /// How many compilations succeeded, and how many compiled components came from disk.
    pub(crate) fn compiled_and_loaded(&self) -> (u64, u64) {
        (
            self.metric("millrace_plugin_compilations_total{result=\"compiled\"}"),
            self.metric("millrace_plugin_cache_loads_total{result=\"loaded\"}"),
        )
    }

    fn next_revision(&mut self) -> Revision {
        self.catalog.revision = Revision(self.catalog.revision.0 + 1);
        self.catalog.revision
    }

    /// Uploads a component under the name `plugin` and version 1.
    pub(crate) async fn push(&mut self, plugin: &str, component: Vec<u8>) -> Arc<PluginVersion> {
        let inspection = self
            .host
            .inspect(Account::DEFAULT, component.clone().into())
            .await
            .unwrap();
        self.next_revision();
        let version = Arc::new(PluginVersion {
            name: name(plugin),
            version: "1".into(),
            digest: inspection.digest.clone(),
            bytes: component.len() as u64,
            uploaded_at: Timestamp(0),
            declared_version: None,
            description: inspection.description,
        });
        self.store
            .0
            .lock()
            .unwrap()
            .insert(inspection.digest, component.into());
        self.catalog
            .plugins
            .insert((name(plugin), "1".into()), Arc::clone(&version));
        version
    }

    /// Creates a topic and its queues, then a subscription from JSON.
    pub(crate) fn subscribe(&mut self, topic: &str, subscription: &str, config: Value) {
        let revision = self.next_revision();
        let number = u32::try_from(revision.0).unwrap();
        let config: millrace_model::SubscriptionConfig = serde_json::from_value(config).unwrap();
        let subscription = Subscription {
            membership: None,
            id: SubscriptionId(number),
            name: name(subscription),
            settings: versioned(revision, config),
            deployments: Vec::new(),
            versions: Versions::default(),
            has_filter_of_format_3: false,
            owner: None,
        };
        let route = self.catalog.topics.remove(&name(topic));
        let mut route = route.map_or_else(|| new_route(topic, number), |route| (*route).clone());
        route
            .subscriptions
            .insert(subscription.name.clone(), Arc::new(subscription));
        self.catalog.topics.insert(name(topic), Arc::new(route));
    }

    /// Creates a topic to which a plugin admits events, or gives a topic that plugin.
    pub(crate) fn admit(&mut self, topic: &str, plugin: &Value) {
        let revision = self.next_revision();
        let number = u32::try_from(revision.0).unwrap();
        let config = json!({"admission": {"plugin": plugin}});
        let route = self.catalog.topics.remove(&name(topic));
        let mut route = route.map_or_else(|| new_route(topic, number), |route| (*route).clone());
        let own = Arc::make_mut(&mut route.topic);
        own.settings = versioned(revision, serde_json::from_value(config).unwrap());
        self.catalog.topics.insert(name(topic), Arc::new(route));
    }

    pub(crate) fn queue(&mut self, queue: &str) {
        let revision = self.next_revision();
        let queue = Queue {
            partitioning: Default::default(),
            tracked_since: None,
            owner: None,
            id: QueueId(u32::try_from(revision.0).unwrap()),
            group: GroupId::DATA,
            name: name(queue),
            settings: versioned(revision, serde_json::from_value(json!({})).unwrap()),
            moving: None,
            left: vec![],
            policy: None,
        };
        self.catalog
            .queues
            .insert(queue.name.clone(), Arc::new(queue));
    }

    /// Queues, so that a test can name them at once.
    pub(crate) fn queues(&mut self, queues: &[&str]) {
        queues.iter().for_each(|queue| self.queue(queue));
    }

    pub(crate) fn request(&self, topic: &str, events: Vec<Event>) -> PlanRequest {
        PlanRequest {
            side: millrace_model::router::PlanSide::default(),
            catalog: Arc::new(self.catalog.clone()),
            route: Arc::clone(&self.catalog.topics[&name(topic)]),
            scope: PlanScope::Topic,
            events: events.into(),
            accepted_at: Timestamp(1_700_000_000_000),
            explain: true,
            is_repeat: false,
            are_timers: false,
            memory: None,
        }
    }

    pub(crate) async fn try_plan(
        &self,
        topic: &str,
        events: Vec<Event>,
    ) -> Result<Vec<Plan>, PlanError> {
        self.host.plan(self.request(topic, events)).await
    }

    pub(crate) async fn plan(&self, topic: &str, events: Vec<Event>) -> Vec<Plan> {
        self.try_plan(topic, events).await.unwrap()
    }

    /// Names of the queues that an event is delivered to, each with the number of its payload.
    pub(crate) fn delivered(&self, plan: &Plan) -> Vec<(String, u32)> {
        let queue = |id: QueueId| {
            self.catalog
                .queues
                .values()
                .find(|queue| queue.id == id)
                .unwrap()
                .name
                .to_string()
        };
        plan.deliveries
            .iter()
            .map(|delivery| (queue(delivery.queue), delivery.payload))
            .collect()
    }
}

fn new_route(topic: &str, number: u32) -> TopicRoute {
    let config = serde_json::from_value(json!({})).unwrap();
    let topic = Topic {
        membership: None,
        is_fed: false,
        is_other_side: false,
        moving: None,
        left: Vec::new(),
        id: TopicId(number),
        group: GroupId::DATA,
        name: name(topic),
        settings: versioned(Revision(u64::from(number)), config),
        policy: None,
        deployments: Vec::new(),
        versions: Versions::default(),
    };
    TopicRoute {
        topic: Arc::new(topic),
        subscriptions: SharedMap::new(),
        since: Revision(0),
        destinations: millrace_model::catalog::Stamp::default(),
    }
}

/// An event with JSON data.
pub(crate) fn event(kind: &str, data: &Value) -> Event {
    Event {
        id: "1".into(),
        source: "/test".into(),
        kind: kind.into(),
        content_type: Some("application/json".into()),
        data: Data::Json(serde_json::to_vec(data).unwrap().into()),
        ..Event::default()
    }
}

/// Events without data.
pub(crate) fn events(kinds: &[&str]) -> Vec<Event> {
    let bare = |kind: &&str| Event {
        id: "1".into(),
        source: "/test".into(),
        kind: (*kind).into(),
        ..Event::default()
    };
    kinds.iter().map(bare).collect()
}

/// A hostile guest: a whole component or module, or a core module to be put in the shell.
pub(crate) fn fixture(name: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/host/fixtures");
    let text = std::fs::read_to_string(folder.join(name).with_extension("wat")).unwrap();
    if !text.contains("(core module $plugin") {
        return wat::parse_str(&text).unwrap();
    }
    let shell = std::fs::read_to_string(folder.join("shell.wat")).unwrap();
    wat::parse_str(shell.replace("{{core module}}", &text))
        .unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// A plugin that ships, as `plugins/build` made it.
pub(crate) fn guest(name: &str) -> Vec<u8> {
    let path: PathBuf = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../guests/dist")
        .join(name)
        .with_extension("wasm");
    std::fs::read(&path)
        .unwrap_or_else(|error| panic!("{}: {error}; run plugins/build first", path.display()))
}

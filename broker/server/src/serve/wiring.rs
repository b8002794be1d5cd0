//! The parts of a broker, in the order in which they start and stop.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use millrace_cli::client::plugin_cache;
use millrace_cli::failure::Usage;
use millrace_cluster::{Cluster, ClusterOptions};
use millrace_compat::{CompatAdapter, Settings};
use millrace_gateway::{Docs, DocsFile, Gateway, GatewayConfig, ProtocolAdapter, Providers};
use millrace_link::Links;
use millrace_model::observe::board::StatsRegistry;
use millrace_model::observe::push_status::PushStatus;
use millrace_model::{FormatVersion, ReplicatedLog};
use millrace_plugin_host::{Compilation, Host, Limits, LogRing, ScoreBoard, Sharing};
use millrace_push::{Mailer, NotificationSender, Outgoing, Pusher};
use millrace_service::{Backtests, Clock, Entropy, Ports, Service, Supervisor};
use millrace_trust::{PluginKeys, Tokens};
use millrace_watch::{SpanCounts, Watcher};
use prometheus_client::registry::Registry;

use crate::config::Config;
use crate::serve::apply::Startup;
use crate::serve::certificates::Certificates;
use crate::serve::components::StoredComponents;
use crate::serve::filesystem::Filesystem;
use crate::serve::lifecycle::{Lifecycle, Signals};
use crate::serve::listeners::{Listeners, resolve};
use crate::serve::{
    COMPILE_PLUGIN, damage, greeting, history, plugins, process, shared, shipped, spans, systemd,
    tokens,
};
use crate::{files, test_host};

/// How long log and tables may take to become durable at the end.
const STOP_MAX: Duration = Duration::from_secs(30);

/// Starts log, tables, groups, sandbox and gateway; serves until a signal or a fault; stops them in
/// reverse order.
///
/// # Errors
/// The cause of a failed start, or of an unplanned stop.
pub(super) async fn run(
    config: Config,
    startup: Option<Startup>,
    spans: Arc<SpanCounts>,
) -> anyhow::Result<()> {
    let mut signals = Signals::listen()?;
    let listeners = Listeners::open(&config)?;
    let address = listeners.address()?;
    let is_local = listeners.are_local()?;
    let certificates = Certificates::load(&config, address)?;

    // The cluster reports this node's plugin logs, scores, backtests and pushes to the others.
    let mut options = options(&config, &certificates)?;
    let plugin_log = Arc::new(LogRing::default());
    let scores = Arc::new(ScoreBoard::default());
    let backtests = Arc::new(Backtests::default());
    options.plugin_log = Some(Arc::clone(&plugin_log) as _);
    options.scores = Some(Arc::clone(&scores) as _);
    options.backtests = Some(Arc::clone(&backtests) as _);
    let push_status = options.push_status.clone();
    let host_slot = options.plugins.clone();

    let tokens = tokens::load(&config, is_local)?;
    options.credentials = tokens.clone().map(super::join::credentials);
    let providers = tokens::providers(&config)?;

    greeting::greet(&config, address)?;
    let starting = listeners.while_starting(certificates.clients.clone(), Cluster::start(options));
    let (listeners, cluster) = tokio::select! {
        started = starting => started,
        _ = signals.next() => return Ok(()),
    };
    let cluster = Arc::new(cluster.map_err(|fault| damage::at_start(&config, &fault))?);

    let log = Arc::clone(&cluster) as Arc<dyn ReplicatedLog>;
    let components = Arc::new(StoredComponents::new(Arc::clone(&log)));
    let host = sandbox(Arc::clone(&components), &config, plugin_log, scores)?;
    host_slot.get_or_init(|| Arc::<Host>::downgrade(&host));
    let node_reports = Arc::new(StatsRegistry::default());
    let watcher = history::open(&config, &cluster, &node_reports);

    let (service, gateway, supervisor, senders) = build_service(
        (&cluster, &host, &watcher, backtests),
        (&config, config.mailer()?, config.outgoing()?, push_status),
        (&certificates, tokens.clone(), providers.clone(), is_local),
        tokens::plugin_keys(&config)?,
        registry(spans, &config.data),
    );
    reserve_default_account(&config, &service)?;
    let unready_reason = startup.is_some().then_some(Startup::PENDING);
    service.admin().set_unready(unready_reason);
    load_shared_secrets(&config, &service, &supervisor)?;

    // After the shared secrets, which decrypt lookups and the keys of pushes and notifiers.
    components.use_keys(service.auth().sealing_key_source());
    run_jobs(&supervisor, &service, node_reports, senders);
    run_reloads(&supervisor, &service, certificates, tokens, providers);
    plugins::run(&supervisor, log, host);
    supervisor.spawn("history", Arc::clone(&watcher), Watcher::run);

    let lifecycle = Lifecycle {
        config: &config,
        cluster: &cluster,
        service: &service,
        gateway: &gateway,
    };
    let end = lifecycle.serve(listeners, startup, signals).await;

    // Everything is stopped also after a failure, and that failure is the one to report.
    supervisor.stop().await;
    watcher.save();
    let stopped = tokio::time::timeout(STOP_MAX, cluster.stop()).await;
    end?;
    let stopped = stopped.context("log and tables did not become durable in time")?;
    stopped.map_err(|fault| damage::while_running(&config, &fault))?;
    tracing::info!("stopped");
    Ok(())
}

/// Gives the service the shared secrets, if the node has any, and reloads them when they change.
fn load_shared_secrets(
    config: &Config,
    service: &Service,
    supervisor: &Supervisor,
) -> anyhow::Result<()> {
    if let Some(file) = shared::file(config)? {
        shared::share(&file, service)?;
        let reload = |(file, service)| shared::follow(file, service);
        supervisor.spawn("shared_secrets", (file, service.clone()), reload);
    }
    Ok(())
}

/// Starts the background jobs.
fn run_jobs(
    supervisor: &Supervisor,
    service: &Service,
    nodes: Arc<StatsRegistry>,
    senders: Senders,
) {
    service.jobs().run_cursors(supervisor);
    service.jobs().run_handovers(supervisor);
    service.jobs().run_schedules(supervisor);
    service.jobs().run_idle_deletion(supervisor);
    service.rollout().run_guards(supervisor);
    service.rollout().run_changes(supervisor);
    service.catalog().run_version_release(supervisor);
    service.rollout().run_redos(supervisor);
    service.observe().run_alarms(supervisor);

    let (pusher, notifications, links) = senders;
    pusher.run(supervisor);
    notifications.run(supervisor);
    links.run(supervisor);

    let reports =
        |(service, nodes): (Service, _)| async move { service.observe().run_reports(nodes).await };
    supervisor.spawn("node_reports", (service.clone(), nodes), reports);
    let samples = |service: Service| async move { service.observe().run_field_samples().await };
    supervisor.spawn("field_samples", service.clone(), samples);
    let renewal = |service: Service| async move { service.auth().run_lease_renewal().await };
    supervisor.spawn("access_lease", service.clone(), renewal);
    if systemd::is_listening() {
        supervisor.spawn("systemd", service.clone(), systemd::follow);
    }
}

/// Reloads certificates, tokens and identity providers whenever their files change.
fn run_reloads(
    supervisor: &Supervisor,
    service: &Service,
    certificates: Certificates,
    tokens: Option<Arc<Tokens>>,
    providers: Option<Arc<Providers>>,
) {
    let reload = |(certificates, service)| Certificates::follow(certificates, service);
    supervisor.spawn("certificates", (certificates, service.clone()), reload);
    if let Some(tokens) = tokens {
        supervisor.spawn("tokens", (tokens, service.clone()), tokens::follow);
    }
    if let Some(providers) = providers {
        let reload = |providers: Arc<Providers>| providers.follow(tokens::log_providers_reload);
        supervisor.spawn("providers", providers, reload);
    }
}

fn options(config: &Config, certificates: &Certificates) -> anyhow::Result<ClusterOptions> {
    let mut options = ClusterOptions::new(&config.data, config.node);
    options.usage = process::usage;
    options.test_clock = test_host::clock();
    options.members = config.cluster.addresses().clone();
    options.data_groups = config.groups;
    options.balance = config.balance;
    options.hold = config.hold;
    options.log.reports_ideal_disk = test_host::has_ideal_disk();

    let cores = crate::runtime::cores();
    options.groups_led = u32::try_from(cores / 2).unwrap_or(1).max(1);
    options.join = config.join.as_ref().map(ToString::to_string);
    options.shared_settings = Some(super::shared_settings::of(config));
    options.zone.clone_from(&config.zone);

    options.peer_listen = resolve("peer_listen", &config.peer_listen)?;
    options.encryption = certificates.encryption(config.allow_plaintext_peers);
    options.certificates = Some(Arc::new(certificates.clone()));
    if !options.members.is_empty() {
        options.check_encryption().map_err(Usage::new)?;
    }

    if let Some(max) = config.format_version_max {
        options.format_version_max = FormatVersion(max);
    }
    Ok(options)
}

/// Creates the plugin host. It compiles plugins with this executable, and caches them beside the
/// log and the tables.
fn sandbox(
    components: Arc<StoredComponents>,
    config: &Config,
    log: Arc<LogRing>,
    scores: Arc<ScoreBoard>,
) -> anyhow::Result<Arc<Host>> {
    let (shared_folder, sharing) = match std::env::var_os(plugin_cache::VARIABLE) {
        Some(folder) => (Some(PathBuf::from(folder)), Sharing::All),
        None => (user_cache(&config.data), Sharing::Shipped),
    };
    let compilation = Compilation {
        program: millrace_platform::own_executable()?,
        arguments: vec![COMPILE_PLUGIN.to_owned()],
        folder: config.data.join("compiled"),
        shared_folder,
        sharing,
        cores: crate::runtime::cores(),
    };
    let threads = crate::runtime::workers(config.threads);
    let limits = Limits::for_node(threads, config.plugin_memory_bytes_max);
    let host = Host::new(limits, components, &compilation, log, scores)?;
    Ok(Arc::new(host))
}

/// Returns the per-user cache directory for shipped plugins, or `None` if it is unusable.
fn user_cache(data: &Path) -> Option<PathBuf> {
    plugin_cache::for_broker(data).unwrap_or_else(|error| {
        tracing::info!(%error, "compiled plugins are not shared");
        None
    })
}

/// The sources of client authentication, and whether the broker listens only on loopback addresses.
type Authenticators<'c> = (
    &'c Certificates,
    Option<Arc<Tokens>>,
    Option<Arc<Providers>>,
    bool,
);

/// The components that send requests themselves.
type Senders = (Pusher, NotificationSender, Links);

/// The registry for the metrics of all components, with those that belong to none.
fn registry(spans: Arc<SpanCounts>, data: &Path) -> Registry {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(process::Process));
    registry.register_collector(Box::new(Filesystem::inspect(data)));
    registry.register_collector(Box::new(spans::Spans(spans)));
    registry
}

/// Makes the service, the gateway in front of it, and the components that send requests themselves.
/// All of them add their metrics to `registry`.
fn build_service(
    (cluster, host, watcher, backtests): (&Arc<Cluster>, &Arc<Host>, &Arc<Watcher>, Arc<Backtests>),
    (config, mailer, outgoing, push_status): (&Config, Option<Mailer>, Outgoing, Arc<PushStatus>),
    (certificates, tokens, providers, is_local): Authenticators<'_>,
    plugin_keys: Option<Arc<PluginKeys>>,
    mut registry: Registry,
) -> (Service, Gateway, Supervisor, Senders) {
    cluster.register_metrics(&mut registry);
    host.register_metrics(&mut registry);
    certificates.register_metrics(&mut registry);
    history::register_metrics(watcher, &mut registry);

    let service = Service::new(
        Ports {
            log: Arc::clone(cluster) as _,
            admin: Arc::clone(cluster) as _,
            reports: Arc::clone(cluster) as _,
            router: Arc::clone(host) as _,
            shipped: shipped::plugins,
            watch: Arc::clone(watcher) as _,
            backtests,
        },
        service_clock(cluster),
        Entropy::system(),
        millrace_service::Limits::default(),
        &mut registry,
    );

    let notifications = NotificationSender::new(
        &service,
        &outgoing,
        mailer,
        config.notifications(),
        &mut registry,
    );
    let links = Links::new(&service, outgoing.route(), Arc::clone(&push_status));
    let pusher = Pusher::new(&service, &outgoing, push_status, &mut registry);
    let supervisor = Supervisor::new(service.context(), &mut registry);

    let defaults = GatewayConfig::default();
    let ports = if config.other_apis_listen.is_some() {
        2
    } else {
        1
    };
    let settings = GatewayConfig {
        // The log and the tables need files, too.
        connections_max: defaults
            .connections_max
            .min(files::raise_limit() / 4 * 3 / ports),
        idle_max: Duration::from_secs(config.idle_timeout_seconds),
        cors_origins: config.cors_origins.clone(),
        public_url: config.public_url.clone(),
        ce_headers: config.ce_headers.into(),
        has_console: !config.no_console,
        docs: (!config.no_docs).then_some(docs as Docs),
        tls: certificates.clients.clone(),
        tokens,
        providers,
        plugin_keys,
        is_local,
        ..defaults
    };

    let router = millrace_admin::router();
    let gateway = Gateway::new(
        router,
        service.clone(),
        settings,
        registry,
        adapters(config),
    );
    (service, gateway, supervisor, (pusher, notifications, links))
}

/// Reserves the account ID by which AWS SDKs know the default account.
fn reserve_default_account(config: &Config, service: &Service) -> Result<(), Usage> {
    let alias = config.aws_account.parse().unwrap_or_default();
    let called = service.auth().call_default_account(alias);
    called.map_err(|denied| Usage::new(format!("aws_account: {denied}")))
}

fn docs(name: &str) -> Option<DocsFile> {
    let file = millrace_site::file(name)?;
    Some(DocsFile {
        name: file.name,
        bytes: file.bytes,
        digest: file.digest,
    })
}

/// The adapters for the APIs of other services, unless they are disabled.
fn adapters(config: &Config) -> Vec<Arc<dyn ProtocolAdapter>> {
    let settings = Settings {
        account: config.aws_account.clone(),
        public_url: config.public_url.clone(),
        is_strict: config.aws_strict,
        ..Settings::default()
    };
    match config.other_apis {
        true => vec![Arc::new(CompatAdapter::new(settings))],
        false => Vec::new(),
    }
}

/// A node with a wrong clock still gets requests, and must serve them by the majority's time.
fn service_clock(cluster: &Arc<Cluster>) -> Clock {
    let cluster = Arc::clone(cluster);
    test_host::clock().map_or_else(|| Clock::new(move || cluster.time_of_day()), Clock::new)
}

//! Compiled plugins outlive the process that compiled them.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, Setting};
use serde_json::json;

use crate::scene::{drain, padded, publish, queue, shipped, subscribe, topic, upload_version};

/// More than may wait for the compiler as uploads.
const VERSIONS: u8 = 11;

/// The largest component, in bytes.
const LARGEST: usize = 64 << 20;

/// A topic whose events go through so many versions of a plugin into the queue `q`.
fn many_versions(client: &Client) {
    topic(client, "t");
    queue(client, "q");
    for number in 0..VERSIONS {
        // The smallest one, since each version is compiled twice.
        let mut component = shipped("country");
        // A custom section makes it another component.
        component.extend_from_slice(&[0, 3, 1, b'v', number]);
        let version = format!("1.0.{number}");
        upload_version(client, "p", &version, &component).expect(201);
        let plugin = json!({"name": "p", "version": version});
        let to = json!({"destinations": {"other": {"queue": "q"}}});
        subscribe(
            client,
            "t",
            &format!("s{number}"),
            &json!({"plugin": plugin, "to": to}),
        );
    }
}

fn compilations(client: &Client) -> u64 {
    client.metric(r#"millrace_plugin_compilations_total{result="compiled"}"#)
}

#[test]
#[ignore = "needs time for 22 compilations; run by tests/run integration"]
fn many_plugin_versions_run_at_once_after_a_restart_or_when_they_are_compiled_again() {
    let mut broker = Broker::start();
    many_versions(&broker.client());
    assert_eq!(compilations(&broker.client()), u64::from(VERSIONS));
    let client = broker.kill_and_restart();
    let loaded = format!("millrace_plugin_cache_loads_total{{result=\"loaded\"}} {VERSIONS}\n");
    let metrics = client.metrics();
    assert!(
        metrics.contains(&loaded),
        "ready before all are loaded: {metrics}"
    );
    publish(&client, "t", &json!({"country": "fr"}));
    assert_eq!(drain(&client, "q").len(), usize::from(VERSIONS));
    assert_eq!(compilations(&client), 0);
    compiles_before_it_is_ready(&mut broker);
}

/// A node that has lost its compiled plugins says what it waits for.
fn compiles_before_it_is_ready(broker: &mut Broker) {
    broker.kill();
    fs::remove_dir_all(broker.data().join("compiled")).expect("it is there");
    broker.skip_plugin_cache();
    broker.spawn();
    broker.try_listen().expect("it starts");
    let client = broker.client();
    let reasons = loop {
        let answer = client.get("/readyz");
        assert_eq!(answer.status, 503, "{}", answer.text());
        let text = answer.text();
        if text.contains("is being loaded") {
            break text;
        }
        std::thread::sleep(Duration::from_millis(2));
    };
    assert!(reasons.contains("the plugin p@1.0."), "{reasons}");
    broker.get_ready();
    publish(&client, "t", &json!({"country": "fr"}));
    assert_eq!(drain(&client, "q").len(), usize::from(VERSIONS));
    assert_eq!(compilations(&client), u64::from(VERSIONS));
}

#[test]
#[ignore = "needs time for 64 MiB; run by tests/run integration"]
fn the_largest_component_is_taken_while_events_go_on_and_serves_after_a_restart() {
    let mut broker = Broker::start();
    let client = broker.client();
    ["calm", "t"].iter().for_each(|name| topic(&client, name));
    queue(&client, "q");
    let component = padded(LARGEST);
    let catalog_entries = || client.metric(r#"millrace_group_applied_index{group="0"}"#);
    let entries_before = catalog_entries();
    let published = std::thread::scope(|scope| {
        // The compiler has a low priority, and other tests keep the cores busy.
        let patient = Client::patient(broker.url(), Duration::from_secs(300));
        let component = &component;
        let upload = scope.spawn(move || upload_version(&patient, "p", "1.0.0", component));
        let mut published = 0;
        while !upload.is_finished() {
            publish(&client, "calm", &json!(1));
            published += usize::from(!upload.is_finished());
        }
        upload.join().expect("a response").expect(201);
        published
    });
    assert!(published > 0, "the upload held up all publishes");
    // A publish waits for the log entry that is being written, so none may exceed 4 MiB. The metric
    // can lack the last entry.
    let entries = catalog_entries() - entries_before + 1;
    assert!(entries >= LARGEST as u64 >> 22, "{entries} log entries");
    let path = "/v1/plugins/p/versions/1.0.0?format=wasm";
    assert!(client.get(path).with(200).body == component, "other bytes");
    upload_version(&client, "p", "1.0.1", &padded(LARGEST + 1)).refused(413, "component_too_large");
    let plugin = json!({"name": "p", "version": "1.0.0", "config": {"rules": [{"to": ["q"]}]}});
    let to = json!({"destinations": {"q": {"queue": "q"}}});
    subscribe(&client, "t", "s", &json!({"plugin": plugin, "to": to}));
    broker.kill_and_restart();
    publish(&broker.client(), "t", &json!(1));
    assert_eq!(drain(&broker.client(), "q").len(), 1);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_change_waits_for_every_node_to_compile_its_plugin_or_reports_the_timeout() {
    // Each node must compile for itself.
    let caches = tempfile::tempdir().expect("a folder");
    let mut setting = Setting::default();
    for node in 1..=3 {
        let folder = caches.path().join(node.to_string()).display().to_string();
        let variable = ("MILLRACE_COMPILED_PLUGINS".to_owned(), folder);
        setting.environment.insert(node, vec![variable]);
    }

    let mut cluster = Cluster::start_on(3, setting);
    let client = cluster.client(1);
    topic(&client, "t");
    queue(&client, "q");
    let mut component = shipped("country");
    component.extend_from_slice(&[0, 3, 1, b'w', 0]);
    upload_version(&client, "p", "1", &component).expect(201);
    let config = json!({
        "plugin": {"name": "p", "version": "1"}, "to": {"destinations": {"other": {"queue": "q"}}},
    });
    subscribe(&client, "t", "s", &config);
    let compiled = Vec::from_iter(
        cluster
            .numbers()
            .into_iter()
            .map(|it| compilations(&cluster.client(it))),
    );
    // The wait is bounded, and the compiler has a low priority.
    let gave_up = cluster
        .node(1)
        .log()
        .contains("before every node has compiled");
    assert!(compiled == [1; 3] || gave_up, "{compiled:?}");
}

/// Starts a broker as a user does, with this cache directory.
fn start_with_user_cache(cache: &Path) -> Broker {
    Broker::start_with(|broker| {
        broker.skip_plugin_cache();
        broker.set("XDG_CACHE_HOME", cache.to_str().unwrap());
    })
}

fn use_shipped_plugin(broker: &Broker) {
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let rules = json!({"rules": [{"action": "remove", "paths": ["/card"]}]});
    let plugin = json!({"name": "field-redactor", "version": "1.0.0", "config": rules});
    let config = json!({"plugin": plugin, "to": {"queue": "q"}});
    subscribe(&client, "t", "s", &config);
}

/// Returns the compiled components in the user's cache, with the times of their last use.
fn cached_components(cache: &Path) -> Vec<std::time::SystemTime> {
    let entries = fs::read_dir(cache.join("millrace/compiled")).unwrap();
    let mut entries = Vec::from_iter(entries.flatten());
    entries.retain(|entry| entry.file_name().to_string_lossy().ends_with(".cwasm"));
    let used_at = |entry: &fs::DirEntry| entry.metadata().unwrap().modified().unwrap();
    entries.iter().map(used_at).collect()
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn brokers_of_one_user_share_only_shipped_plugins_and_only_in_a_private_folder() {
    let cache = tempfile::tempdir().unwrap();
    let first = start_with_user_cache(cache.path());
    use_shipped_plugin(&first);
    upload_version(&first.client(), "p", "1", &shipped("country")).expect(201);
    let stored = cached_components(cache.path());
    assert_eq!(stored.len(), 1);

    use_shipped_plugin(&start_with_user_cache(cache.path()));
    let reused = cached_components(cache.path());
    assert!(reused.len() == 1 && reused > stored);

    let folder = cache.path().join("millrace/compiled");
    fs::set_permissions(folder, fs::Permissions::from_mode(0o777)).unwrap();
    use_shipped_plugin(&start_with_user_cache(cache.path()));
    assert_eq!(cached_components(cache.path()), reused);
}

#[test]
fn a_home_inside_the_data_directory_gets_no_cache() {
    let top = tempfile::tempdir().unwrap();
    let data = top.path().join("data");
    let home = top.path().join("home");
    std::os::unix::fs::symlink(&data, &home).unwrap();

    let _broker = Broker::start_with(|broker| {
        broker.keep_data_in(data.clone());
        broker.skip_plugin_cache();
        broker.set("XDG_CACHE_HOME", home.join(".cache").to_str().unwrap());
    });
    assert!(data.join("compiled").exists() && !data.join(".cache").exists());
}

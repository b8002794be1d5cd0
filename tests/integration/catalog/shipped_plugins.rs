//! The plugins in the binary work without an upload, and are stored at their first use.

mod commands;

use std::time::Duration;
use std::{env, fs, thread};

use millrace_tests::{Broker, Client, Cluster, cli, repository};
use serde_json::{Value, json};

use crate::auth::accounts::{Person, root};
use crate::scene::{SHOP, drain, publish, queue, shipped, subscribe, topic, upload, wait_for_job};
use crate::{docs::pages, plugins::hostile};

const ROUTER: &str = "/v1/plugins/content-router/versions/1.0.0";
const ROUTE: &str = "/v1/topics/t/subscriptions/s";

/// The components in `plugins/guests/dist` that are examples.
const NOT_SHIPPED: [&str; 1] = ["country"];

/// A client that outlasts a first compilation on a busy machine.
fn patient(url: &str) -> Client {
    Client::patient(url, Duration::from_secs(900))
}

fn router() -> Value {
    json!({"name": "content-router", "version": "1.0.0", "config": {"rules": [{"to": ["q"]}]}})
}

fn route(plugin: &Value, queue: &str) -> Value {
    json!({"plugin": plugin, "to": {"destinations": {"q": {"queue": queue}}}})
}

/// The names of the stored plugins.
fn stored(client: &Client) -> Vec<String> {
    let page = client.read("/v1/plugins");
    let items = page["items"].as_array().unwrap().iter();
    items
        .map(|it| it["name"].as_str().unwrap().into())
        .collect()
}

/// The entry of `content-router` among the shipped plugins.
fn listed(client: &Client) -> Value {
    client.read("/v1/plugins?prefix=content")["shipped"][0].clone()
}

/// The shipped components: name, version and bytes, sorted by name and with older ones first.
fn components() -> Vec<(String, String, Vec<u8>)> {
    let files = ["released", "dist"].into_iter().flat_map(|folder| {
        let files = fs::read_dir(repository().join("plugins/guests").join(folder)).unwrap();
        let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
        files.sort();
        files
    });
    let components = files.filter_map(|path| {
        let file = path.file_name()?.to_str()?.strip_suffix(".wasm")?;
        let newest = if file == "jq" { "1.3.0" } else { "1.0.0" };
        let (name, version) = file.split_once('@').unwrap_or((file, newest));
        Some((
            name.to_owned(),
            version.to_owned(),
            fs::read(&path).unwrap(),
        ))
    });
    let mut all: Vec<_> = components
        .filter(|it| !NOT_SHIPPED.contains(&&*it.0))
        .collect();
    all.sort_by(|one, other| one.0.cmp(&other.0));
    all
}

/// Compiles each component and compares it with `plugins/shipped.json`, which `UPDATE=1` rewrites.
/// The example of the README runs on the same broker, so that its plugin is compiled only once.
#[test]
fn the_manifest_describes_the_components_and_the_readme_example_runs() {
    let reader = pages::Reader::new();
    let client = patient(reader.broker.url());
    let (mut entries, mut checks) = (Vec::new(), Vec::new());
    for (name, version, component) in components() {
        let checked = client.post_as("/v1/plugins/check", "application/wasm", &component);
        let mut checked = checked.with(200).json();
        let fields = checked.as_object_mut().unwrap();
        fields.retain(|field, _| !matches!(field.as_str(), "name" | "version"));
        let mut description = fields.clone();
        description.retain(|field, _| !matches!(field.as_str(), "digest" | "bytes"));
        entries.push(json!({
            "name": name, "version": version, "digest": fields["digest"], "description": description,
        }));
        checks.push((name, version, fields.clone()));
    }
    let manifest = repository().join("plugins/shipped.json");
    if env::var_os("UPDATE").is_some() {
        return fs::write(manifest, format!("{:#}\n", json!(entries))).unwrap();
    }
    let present: Value = serde_json::from_slice(&fs::read(manifest).unwrap()).unwrap();
    assert_eq!(present, json!(entries), "run UPDATE=1 cargo test manifest");
    for (name, version, checked) in checks {
        let shown = client.read(&format!("/v1/plugins/{name}/versions/{version}"));
        for (field, value) in checked {
            assert_eq!(shown[&field], value, "{field} of {name}");
        }
    }
    reader.follow_readme();
    assert_eq!(stored(&client), ["jq"]);
}

#[test]
fn shipped_plugins_are_listed_and_downloaded_without_being_compiled_or_stored() {
    let broker = Broker::start_with(Broker::skip_plugin_cache);
    let client = broker.client();
    let page = client.read("/v1/plugins");
    let all = page["shipped"].as_array().unwrap();
    let names: Vec<_> = all.iter().map(|it| it["name"].as_str().unwrap()).collect();
    assert_eq!(
        names,
        Vec::from_iter(components().into_iter().map(|it| it.0))
    );
    assert!(all.iter().all(|it| it["is_stored"] == false), "{page}");
    assert_eq!(listed(&client)["world"], "router");
    let later = client.read("/v1/plugins?after=a");
    assert_eq!(later, json!({"items": [], "shipped": []}));
    let plugin = client.read("/v1/plugins/content-router");
    assert_eq!(plugin["versions"][0]["is_stored"], false);
    let download = client.get(&format!("{ROUTER}?format=wasm")).with(200);
    assert!(download.body == shipped("content-router"), "other bytes");
    client.delete(ROUTER).refused(404, "plugin_not_found");
    for (wanted, is_near) in [
        ("content-router/versions/1", true),
        ("Content_Ruoter/versions/1.0.0", true),
        ("router", true),
        ("order-router/versions/1.0.0", false),
    ] {
        let missing = client.get(&format!("/v1/plugins/{wanted}"));
        let problem = missing.refused(404, "plugin_not_found").to_string();
        let suggests = problem.contains("ships with content-router@1.0.0");
        assert_eq!(suggests, is_near, "{problem}");
    }
    assert!(stored(&client).is_empty());
    let compiled = fs::read_dir(broker.data().join("compiled")).unwrap();
    assert_eq!(compiled.count(), 1, "only the secret");
}

/// One broker, because each compiles the plugins anew.
#[test]
fn a_version_is_stored_by_its_first_successful_use_only() {
    let mut broker = Broker::start();
    let client = patient(broker.url());
    topic(&client, "t");
    queue(&client, "q");
    trials_dry_runs_and_refusals_store_nothing(&client);
    concurrent_first_uses_succeed(&client);
    an_account_stores_its_own_copy_without_the_right_to_upload(&broker);
    commands::a_bare_name_and_an_export_need_no_upload(&broker);
    broker.kill_and_restart();
    let client = patient(broker.url());
    publish(&client, "t", &json!(2));
    assert_eq!(drain(&client, "q"), [2]);
    each_kind_of_rollout_stores_a_deleted_version_again(&client);
    an_upload_before_the_first_use_wins(&client);
}

fn trials_dry_runs_and_refusals_store_nothing(client: &Client) {
    let trial = json!({"config": router()["config"], "cases": [{"event": {"data": 1}}]});
    let tried = client.post(&format!("{ROUTER}/try"), &trial).with(200);
    assert_eq!(tried.json()["results"][0]["answer"], json!({"to": ["q"]}));
    let put = |path| json!({"method": "PUT", "path": path, "body": route(&router(), "q")});
    let requests = [put(ROUTE), put("/v1/topics/t/subscriptions/other")];
    let dry = client.invoke("/v1/dry-run", &json!({ "requests": requests }));
    for result in dry["results"].as_array().unwrap() {
        assert!(
            result["problem"].is_null() && result["changed"] == true,
            "{dry}"
        );
    }
    let refused = client.put(ROUTE, &route(&router(), "missing"));
    refused.refused(404, "queue_not_found");
    let mut plugin = router();
    plugin["config"]["rules"][0]["to"] = json!(["mars"]);
    let refused = client.put(ROUTE, &route(&plugin, "q"));
    refused.refused(422, "plugin_refused_config");
    let counter = json!({"name": "event-counter", "version": "1.0.0", "config": {"by": "id"}});
    let refused = client.put(ROUTE, &json!({"plugin": counter, "to": {"queue": "q"}}));
    assert_eq!(refused.with(422).json()["pointer"], "/run");
    assert!(stored(client).is_empty());
}

fn concurrent_first_uses_succeed(client: &Client) {
    let names = ["s", "a", "b", "c"];
    thread::scope(|scope| {
        for name in names {
            scope.spawn(move || subscribe(client, "t", name, &route(&router(), "q")));
        }
    });
    publish(client, "t", &json!(1));
    assert_eq!(drain(client, "q"), [1; 4]);
    assert_eq!(stored(client), ["content-router"]);
    assert_eq!(listed(client)["is_stored"], true);
    upload(client, "content-router", &shipped("content-router")).expect(200);
    upload(client, "content-router", &hostile::moody()).refused(409, "already_exists");
    for name in &names[1..] {
        let path = format!("/v1/topics/t/subscriptions/{name}");
        client.delete(&path).expect(204);
    }
}

fn an_account_stores_its_own_copy_without_the_right_to_upload(broker: &Broker) {
    let shop = root(broker, SHOP);
    let statements = json!([
        {"effect": "allow", "actions": ["*"], "resources": ["*"]},
        {"effect": "deny", "actions": ["plugin:put"], "resources": ["*"]},
    ]);
    shop.run(&format!("policy create most --statements {statements}"));
    shop.run("user create ann --policy most");
    let key = shop.shown("key create ann");
    let token = key["token"].as_str().map(str::to_owned);
    let ann = Person { broker, token };
    assert_eq!(ann.shown("plugin list")["items"], json!([]));
    ann.run(&format!(
        "subscription create t s --create-missing --plugin content-router@1.0.0 --plugin-config \
         {} --destination q=q",
        router()["config"]
    ));
    assert_eq!(
        ann.shown("plugin list")["items"][0]["name"],
        "content-router"
    );
    ann.run("publish t 7");
    assert_eq!(ann.shown("receive q")["messages"][0]["event"]["data"], 7);
    let audit = broker.client().read("/v1/audit");
    let mut records = audit["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(Value::to_string);
    let words = ["plugin:put", "ann", "first use of a shipped plugin"];
    let is_recorded = records.any(|record| words.iter().all(|word| record.contains(word)));
    assert!(is_recorded, "{audit}");
}

fn each_kind_of_rollout_stores_a_deleted_version_again(client: &Client) {
    let without_plugin = json!({"to": {"queue": "q"}});
    let mut plugin = router();
    plugin["config"] = json!({"rules": [{"to": ["default"]}]});
    let canary = json!({"plugin": plugin, "mode": "canary"});
    for (path, body, status) in [
        ("backtests", json!({ "plugin": plugin }), 202),
        (
            "redo",
            json!({"from": {"sequence": 1}, "with": plugin}),
            202,
        ),
        ("deployments", json!({ "plugin": plugin }), 201),
        ("deployments", canary, 201),
    ] {
        client.update(ROUTE, &without_plugin);
        client.delete(ROUTER).expect(204);
        assert_eq!(listed(client)["is_stored"], false);
        let path = format!("{ROUTE}/{path}");
        let mut job = client.post(&path, &body).with(status).json();
        assert_eq!(stored(client), ["content-router"], "{path}");
        if status == 202 {
            let place = match path.ends_with("redo") {
                true => path,
                false => format!("{path}/{}", job["id"]),
            };
            job = wait_for_job(client, &place, Duration::from_secs(600));
            assert_eq!(job["state"], "done", "{job}");
        }
    }
    client.delete(ROUTE).expect(204);
    client.delete(ROUTER).expect(204);
}

fn an_upload_before_the_first_use_wins(client: &Client) {
    let own = upload(client, "content-router", &hostile::moody()).with(201);
    assert_eq!(listed(client), Value::Null);
    // The shipped version would refuse the empty configuration.
    let plugin = json!({"name": "content-router", "version": "1.0.0"});
    subscribe(client, "t", "s", &route(&plugin, "q"));
    let shown = client.read(ROUTER);
    assert_eq!(shown["digest"], own.json()["digest"]);
}

#[test]
fn a_first_use_through_one_node_admits_events_through_all() {
    let cluster = Cluster::start(3);
    let config = json!({"attributes": {"subject": "/order"}});
    let plugin = json!({"name": "attribute-filler", "version": "1.0.0", "config": config});
    let admitted = json!({"admission": {"plugin": plugin}});
    // Compiling can cause an election on a busy machine, which this client waits for.
    cluster.client(2).create("/v1/topics/t", &admitted);
    for node in cluster.numbers() {
        assert_eq!(stored(&cluster.client(node)), ["attribute-filler"]);
        // The command waits for a node that is still compiling, but not for an election.
        let errors = cluster.wait("a leader", |cluster| {
            let publish = cli("publish t {}").env("MILLRACE_SERVER", cluster.url(node));
            let errors = publish.run().stderr;
            (!errors.contains("no_quorum")).then_some(errors)
        });
        assert!(errors.contains("missing_value"), "{errors}");
    }
}

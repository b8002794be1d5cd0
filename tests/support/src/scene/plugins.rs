//! Plugins, and a topic that uses one.

use serde_json::{Value, json};

use super::{publish, queue, subscribe, topic};
use crate::{Client, TestResponse, repository};

/// A plugin that ships with the broker, as `plugins/build` made it.
pub fn shipped(name: &str) -> Vec<u8> {
    let path = repository().join(format!("plugins/guests/dist/{name}.wasm"));
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Uploads a component as NAME 1.0.0.
#[track_caller]
pub fn upload(client: &Client, name: &str, component: &[u8]) -> TestResponse {
    upload_version(client, name, "1.0.0", component)
}

/// Uploads a component.
#[track_caller]
pub fn upload_version(
    client: &Client,
    name: &str,
    version: &str,
    component: &[u8],
) -> TestResponse {
    let path = format!("/v1/plugins/{name}/versions/{version}");
    client.send(
        "PUT",
        &path,
        &[("content-type", "application/wasm")],
        component,
    )
}

/// The text of a file in `plugins/host/tests/host/fixtures`.
fn fixture(name: &str) -> String {
    let folder = repository().join("plugins/host/tests/host/fixtures");
    std::fs::read_to_string(folder.join(name)).expect("a fixture")
}

/// The source of a router plugin that does what the first letter of an event's type says.
pub fn moody_text() -> String {
    fixture("shell.wat").replace("{{core module}}", &fixture("moody.wat"))
}

/// The source of a router plugin whose costs depend on the first letter of an event's type.
pub fn lazy_text() -> String {
    fixture("shell.wat").replace("{{core module}}", &fixture("lazy.wat"))
}

/// The source of an admission plugin that refuses the events whose type starts with `letter`. It
/// traps on `t`, and replaces the data for `c`.
pub fn gate_text(letter: char) -> String {
    let letter = format!("(i32.const {})", u32::from(letter));
    fixture("gate.wat").replace("(i32.const 114)", &letter)
}

/// The router, made so large by a section that nobody reads.
pub fn padded(bytes: usize) -> Vec<u8> {
    let mut component = shipped("content-router");
    // The section has a number, its length in four groups of seven bits, and zeros.
    let length = bytes - component.len() - 5;
    component.push(0);
    component.extend((0..4).map(|group| {
        let bits = (length >> (7 * group) & 0x7f) as u8;
        if group < 3 { bits | 0x80 } else { bits }
    }));
    component.resize(bytes, 0);
    component
}

/// A stage that runs the shipped `jq` plugin with this expression.
pub fn jq(expression: &str) -> Value {
    json!({"name": "jq", "version": "1.1.0", "config": {"expression": expression}})
}

/// Rules that send orders of these countries to `eu`, and all others to `rest`.
pub fn rules(countries: &[&str]) -> Value {
    let rule = |country: &&str| json!({"data": {"/country": country}, "to": ["eu"]});
    let rules: Vec<Value> = countries.iter().map(rule).collect();
    json!({"rules": rules, "default": ["rest"]})
}

/// The body of a batch of so many orders of France.
pub fn french(count: u32) -> String {
    let order = json!({"country": "fr"});
    let event = |id: u32| {
        let id = id.to_string();
        json!({"specversion": "1.0", "id": id, "source": "/t", "type": "a", "data": order})
    };
    json!((0..count).map(event).collect::<Vec<_>>()).to_string()
}

/// A topic whose events a plugin sends to the queues `eu` and `rest`: five orders, of which the
/// filter takes four.
pub fn orders(client: &Client) {
    topic(client, "orders");
    ["eu", "rest"].iter().for_each(|name| queue(client, name));
    for version in ["1.0.0", "1.1.0"] {
        upload_version(client, "router", version, &shipped("content-router")).expect(201);
    }
    let config = json!({
        "filter": {"match": {"country": [{"anything-but": ["xx"]}]}, "scope": "data"},
        "plugin": {"name": "router", "version": "1.0.0", "config": rules(&["fr", "de"])},
        "to": {"destinations": {"eu": {"queue": "eu"}, "rest": {"queue": "rest"}}},
    });
    subscribe(client, "orders", "route", &config);
    for country in ["fr", "us", "xx", "de", "de"] {
        publish(client, "orders", &json!({"country": country}));
    }
}

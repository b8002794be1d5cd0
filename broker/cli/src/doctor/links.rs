//! Reports failing links with their causes, before their alarms fire.

use serde_json::Value;

use super::finding::{Finding, Severity};
use crate::client::{Client, Endpoint};
use crate::response::{Page, decode};

pub(super) async fn look(client: &mut Client) -> Vec<Finding> {
    let list = Endpoint::of(["v1", "links"])
        .query("usage", Some(true))
        .query("limit", Some(1_000));
    // An older broker, or a user who may not see links, still gets the other findings.
    let page = client
        .get(list)
        .await
        .and_then(|it| decode::<Page<Value>>(&it));
    page.iter()
        .flat_map(|it| &it.items)
        .filter_map(failure)
        .collect()
}

fn failure(link: &Value) -> Option<Finding> {
    let (name, counters) = (link["name"].as_str()?, &link["counters"]);
    let (code, detail) = (
        counters["error"]["code"].as_str()?,
        counters["error"]["detail"].as_str()?,
    );
    let text = format!("link {name} fails with {code}: {detail}");
    let fix = format!("Run `millrace link show {name}`. The link retries by itself.");
    (counters["state"] == "failing").then(|| Finding::new(Severity::Warn, "link_fails", text, fix))
}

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
        .flat_map(|it| [failure(it), expiry(it)])
        .flatten()
        .collect()
}

fn failure(link: &Value) -> Option<Finding> {
    let (name, counters) = (link["name"].as_str()?, &link["counters"]);
    let code = counters["error"]["code"].as_str()?;
    // A quote in parentheses can contain an event, and findings go into bundles.
    let detail = counters["error"]["detail"].as_str()?.split(" (").next()?;
    let text = format!("link {name} fails with {code}: {detail}");
    let fix = format!("Run `millrace link show {name}`. The link retries by itself.");
    (counters["state"] == "failing").then(|| Finding::new(Severity::Warn, "link_fails", text, fix))
}

fn expiry(link: &Value) -> Option<Finding> {
    let (name, incidents) = (
        link["name"].as_str()?,
        link["counters"]["incidents"].as_array()?,
    );
    incidents
        .iter()
        .find(|it| it["code"] == "credentials_expiring")?;
    let at = link["remote"]["credentials_expire_at"].as_str()?;
    let text = format!("the credentials of link {name} are valid until {at}");
    let fix = format!("Run `millrace link update {name} --credentials-from-env` with new ones.");
    Some(Finding::new(
        Severity::Warn,
        "link_credentials_expiring",
        text,
        fix,
    ))
}

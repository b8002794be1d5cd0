//! `/metrics` agrees with `broker/docs/reference/metrics.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use millrace_tests::{Broker, Client, repository};
use serde_json::json;

use crate::docs::markdown::{quoted, tables};
use crate::scene::{BATCH, counter, publish, queue, receive, shipped, subscribe, topic, upload};

/// The media type of OpenMetrics, as Prometheus asks for it.
const OPENMETRICS: &str = "application/openmetrics-text;version=1.0.0;q=0.6,text/plain;q=0.3";

/// What is told of a family: type, help, and labels as far as it has samples.
#[derive(Debug, Default, PartialEq, Eq)]
struct Family {
    kind: String,
    help: String,
    labels: BTreeSet<String>,
}

/// Lets a broker count: a publish, a plugin that runs and fails, refusals, a receive.
fn used(client: &Client) {
    topic(client, "t");
    queue(client, "q");
    upload(client, "redactor", &shipped("field-redactor")).expect(201);
    let rules = json!([{"action": "mask", "paths": ["/card"]}]);
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": {"rules": rules}});
    let config = json!({"plugin": plugin, "to": {"queue": "q"}});
    subscribe(client, "t", "s", &config);
    publish(client, "t", &json!({"card": 1}));
    client
        .post_as("/v1/topics/t/messages", "text/plain", b"no JSON")
        .expect(200);
    assert_eq!(receive(client, "q", 1).len(), 1);
    assert_eq!(counter(client, "q", "leased"), 1);
    client.get("/v1/queues/none").expect(404);
    let hook = json!({"webhook": {"scheme": "github"}});
    client.create("/v1/topics/hook", &hook);
    client
        .post("/v1/topics/hook/webhook", &json!({}))
        .expect(401);
    client
        .post_as("/v1/topics/t/messages", BATCH, b"[17]")
        .expect(400);
}

fn scrape(client: &Client, accept: &str) -> String {
    let headers = [("accept", accept)];
    let answer = client.call("GET", "/metrics", &headers, None);
    answer.expect("an answer").with(200).text()
}

#[test]
fn the_document_names_every_family_with_its_type_its_labels_and_its_help() {
    // Two data groups: between them there are families that one alone does not have.
    let broker = Broker::start_with_flags(&["--groups", "2"]);
    used(&broker.client());
    let served = families(&scrape(&broker.client(), "*/*"));
    let documented = documented();
    let names = |of: &BTreeMap<String, Family>| of.keys().cloned().collect::<BTreeSet<_>>();
    assert_eq!(names(&documented), names(&served), "left: the document");
    for (name, family) in &served {
        let shown = &documented[name];
        assert_eq!(shown.kind, family.kind, "{name}");
        let same = shown.labels == family.labels || family.labels.is_empty();
        assert!(same, "{name}: {shown:?} {family:?}");
        assert!(shown.help.starts_with(&family.help), "{name}: {family:?}");
    }
}

#[test]
fn both_formats_show_the_same_samples() {
    let broker = Broker::start();
    let client = broker.client();
    used(&client);
    let series = |accept| {
        let text = scrape(&client, accept);
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let names = lines.filter_map(|line| line.rsplit_once(' '));
        names
            .map(|(name, _)| name.to_owned())
            .collect::<BTreeSet<_>>()
    };
    // The first scrape makes the route of the scrape itself appear.
    series("*/*");
    assert_eq!(series("*/*"), series(OPENMETRICS));
}

/// The families of a text in the format 0.0.4.
fn families(text: &str) -> BTreeMap<String, Family> {
    let mut families = BTreeMap::<String, Family>::new();
    for line in text.lines() {
        let parts: Vec<_> = line.splitn(4, ' ').collect();
        match parts[..] {
            ["#", "HELP", name, help] => family(&mut families, name).help = help.to_owned(),
            ["#", "TYPE", name, kind] => family(&mut families, name).kind = kind.to_owned(),
            _ => {
                let (name, labels) = sample(line);
                let ends = ["_bucket", "_sum", "_count"];
                let base = ends.iter().find_map(|end| name.strip_suffix(end));
                let base = base.filter(|base| families.contains_key(*base));
                let family = families.get_mut(base.unwrap_or(name));
                let family = family.unwrap_or_else(|| panic!("{line} has no family"));
                family.labels.extend(labels);
            }
        }
    }
    families
}

fn family<'a>(families: &'a mut BTreeMap<String, Family>, name: &str) -> &'a mut Family {
    families.entry(name.to_owned()).or_default()
}

/// Name and labels of a sample; `le` belongs to every histogram. No label of ours has a comma in
/// its value.
fn sample(line: &str) -> (&str, Vec<String>) {
    let (name, rest) = line.split_at(line.find(['{', ' ']).expect("a value"));
    let labels = rest
        .strip_prefix('{')
        .and_then(|rest| rest.split_once("} "));
    let labels = labels.map_or("", |(labels, _)| labels).split(',');
    let names = labels.filter_map(|label| Some(label.split_once('=')?.0.to_owned()));
    (name, names.filter(|name| name != "le").collect())
}

/// The families of the document.
fn documented() -> BTreeMap<String, Family> {
    let page = repository().join("broker/docs/reference/metrics.md");
    let page = fs::read_to_string(page).expect("the document");
    let tables = tables(&page).into_iter();
    let tables = tables.filter(|table| table.header[0] == "family");
    let row = |row: Vec<String>| {
        let family = Family {
            kind: row[1].clone(),
            help: row[3].clone(),
            labels: quoted(&row[2]).into_iter().collect(),
        };
        (quoted(&row[0]).remove(0), family)
    };
    tables.flat_map(|table| table.rows).map(row).collect()
}

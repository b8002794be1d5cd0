//! Nothing in the interface of a release disappears or changes type.
//!
//! Each part of the interface is reduced to a set of facts, such as "this field has this type". The
//! present broker must have every fact of each release, and may have more.

mod cli;
mod openapi;
mod wit;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use millrace_tests::{Broker, Client, repository};
use serde_json::{Value, json};

use super::{read, releases};
use crate::docs::markdown::{quoted, tables};
use crate::scene::{queue, subscribe, topic};

type Facts = BTreeSet<String>;

#[test]
fn the_http_api_of_each_release_remains() {
    let document = Broker::start().client().read("/openapi.json");
    for release in releases() {
        let released = serde_json::from_str(&read(&release, "openapi.json")).unwrap();
        assert_kept(
            &release,
            &openapi::facts(&released),
            &openapi::facts(&document),
        );
    }
}

#[test]
fn the_plugin_contract_of_each_release_remains() {
    let present = wit::facts(&read(repository(), "sdk-wit/wit/plugin.wit"));
    for release in releases() {
        assert_kept(
            &release,
            &wit::facts(&read(&release, "plugin.wit")),
            &present,
        );
    }
}

#[test]
fn the_commands_settings_error_codes_and_metrics_of_each_release_remain() {
    let mut present = listed_facts(repository(), &Broker::start().client());
    // An option that has gained a form, as in `<SEQUENCE|TIME>`, still takes the earlier ones.
    for fact in present.clone().iter().filter(|it| it.ends_with('>')) {
        present.extend(
            fact.match_indices('|')
                .map(|(at, _)| format!("{}>", &fact[..at])),
        );
    }
    for release in releases() {
        let released = read(&release, "interface.txt");
        let released: Facts = released.lines().map(str::to_owned).collect();
        for part in ["command ", "setting ", "error ", "metric ", "series "] {
            assert!(released.iter().any(|it| it.starts_with(part)), "no {part}");
        }
        assert_kept(&release, &released, &present);
    }
}

#[test]
fn a_removed_error_code_and_another_status_are_found() {
    let page = "## 404 Not Found\n\n### `gone`\n\n## 409 Conflict\n\n### `in_use`\n";
    let lost = |changed: &str| lost(&error_codes(page), &error_codes(changed));
    assert!(lost(&format!("{page}\n### `new`\n")).is_empty());
    assert_eq!(lost(&page.replace("### `gone`", "")), ["error gone: 404"]);
    assert_eq!(lost(&page.replace("409", "422")), ["error in_use: 409"]);
}

#[test]
fn a_removed_metric_or_label_and_another_type_are_found() {
    let page =
        "| family | type | labels | meaning |\n|---|---|---|---|\n| `up` | gauge | `node` | x |\n";
    let lost = |from, to| lost(&metrics(page), &metrics(&page.replace(from, to)));
    assert!(lost("`node`", "`group`, `node`").is_empty());
    assert_eq!(lost("gauge", "counter"), ["metric up: gauge"]);
    assert_eq!(lost("`node`", ""), ["metric up: label node"]);
    assert_eq!(lost("`up`", "`alive`").len(), 2);
}

/// Writes the snapshot of the broker under test, whose sources are in `source`.
pub(super) fn record(source: &Path, release: &Path) {
    let broker = Broker::start_with_one_group();
    let document = broker.client().read("/openapi.json");
    fs::write(release.join("openapi.json"), format!("{document}\n")).unwrap();
    fs::copy(
        source.join("sdk-wit/wit/plugin.wit"),
        release.join("plugin.wit"),
    )
    .unwrap();
    let facts = listed_facts(source, &broker.client());
    let lines: String = facts.into_iter().map(|fact| fact + "\n").collect();
    fs::write(release.join("interface.txt"), lines).unwrap();
}

fn lost(released: &Facts, present: &Facts) -> Vec<String> {
    released.difference(present).cloned().collect()
}

#[track_caller]
fn assert_kept(release: &Path, released: &Facts, present: &Facts) {
    assert!(!released.is_empty(), "{release:?} has an empty snapshot");
    let lost = lost(released, present);
    assert!(
        lost.is_empty(),
        "gone or changed since {release:?}: {lost:#?}"
    );
}

/// The facts of `interface.txt`. Other tests keep the pages below `source` equal to the program.
fn listed_facts(source: &Path, client: &Client) -> Facts {
    // Release 0.1.0 has all its pages in one folder.
    let docs = ["broker/docs/reference", "broker/docs"].map(|folder| source.join(folder));
    let folder = docs.iter().find(|folder| folder.is_dir()).expect("docs");
    let page = |name| read(folder, name);
    let mut facts = cli::commands(&page("commands.md"));
    facts.extend(cli::settings());
    facts.extend(error_codes(&page("errors.md")));
    facts.extend(metrics(&page("metrics.md")));
    facts.extend(object_metrics(client));
    facts
}

/// Each code with its status, or with `no status` if only parked events or commands have it.
fn error_codes(page: &str) -> Facts {
    let (mut facts, mut status) = (Facts::new(), "");
    for line in page.lines() {
        if let Some(heading) = line.strip_prefix("## ") {
            let number = heading.get(..3).filter(|it| it.parse::<u16>().is_ok());
            status = number.unwrap_or("no status");
        } else if let Some(code) = line.strip_prefix("### ") {
            facts.insert(format!("error {}: {status}", code.trim_matches('`')));
        }
    }
    facts
}

fn metrics(page: &str) -> Facts {
    let tables = tables(page)
        .into_iter()
        .filter(|it| it.header[0] == "family");
    let mut facts = Facts::new();
    for row in tables.flat_map(|table| table.rows) {
        let name = row[0].trim_matches('`');
        facts.insert(format!("metric {name}: {}", row[1]));
        let labels = quoted(&row[2]).into_iter();
        facts.extend(labels.map(|label| format!("metric {name}: label {label}")));
    }
    facts
}

/// The series of the history, and the families of `/metrics/objects`.
fn object_metrics(client: &Client) -> Facts {
    topic(client, "t");
    queue(client, "q");
    subscribe(client, "t", "s", &json!({"to": {"queue": "q"}}));
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let (mut facts, mut kinds) = (Facts::new(), BTreeSet::new());
    for series in client.read("/v1/series")["items"].as_array().unwrap() {
        let [object, name, kind, unit] =
            ["object", "name", "kind", "unit"].map(|it| text(&series[it]));
        facts.insert(format!("series {object}.{name}: {kind}, {unit}"));
        kinds.insert(object);
    }
    for kind in kinds {
        let served = client
            .get(&format!("/metrics/objects?kind={kind}"))
            .with(200)
            .text();
        let types = served
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE "));
        facts.extend(types.map(|line| format!("metric {}", line.replacen(' ', ": ", 1))));
    }
    facts
}

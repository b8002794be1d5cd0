//! `broker/docs/reference/api.md` lists exactly what the broker serves.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use millrace_tests::{Broker, repository};
use serde_json::Value;

use crate::docs::markdown::{Table, quoted, tables};

#[test]
fn every_request_and_its_parameters_are_on_the_page() {
    let rows = rows("request").into_iter();
    let of_row = |row: Vec<String>| {
        let request = quoted(&row[0]).remove(0);
        (request, quoted(&row[1]).into_iter().collect())
    };
    let shown: BTreeMap<String, BTreeSet<String>> = rows.map(of_row).collect();
    assert_eq!(
        shown,
        served_requests(),
        "left: the page, right: the broker"
    );
}

#[test]
fn every_error_code_is_returned_somewhere() {
    let rooms = [
        "broker/admin/src",
        "broker/event/src",
        "broker/gateway/src",
        "broker/model/src",
        "broker/server/src",
        "broker/service/src",
        "plugins/host/src",
        "sdk-wit/rust/src",
    ];
    let text: String = rooms
        .iter()
        .flat_map(|room| rust_files(&repository().join(room)))
        .filter(|file| !file.ends_with("problem/codes.rs"))
        .map(|file| fs::read_to_string(file).expect("text"))
        .collect();
    // The page has all codes of codes.rs: a test of the program compares them.
    let page = repository().join("broker/docs/reference/errors.md");
    let page = fs::read_to_string(page).expect("the codes");
    let codes = page.lines().filter_map(|line| line.strip_prefix("### "));
    let codes: Vec<_> = codes.flat_map(quoted).collect();
    assert!(codes.len() > 100, "{codes:?}");
    for code in codes {
        // Alone, or before the sentence that explains the code.
        let is_used = ["\"", ": "].map(|end| format!("\"{code}{end}"));
        let is_used = is_used.iter().any(|quoted| text.contains(quoted));
        assert!(is_used, "nothing answers {code}: take it out of codes.rs");
    }
}

#[test]
fn every_field_of_a_configuration_is_on_the_page() {
    let page = page();
    let mut found = 0;
    for table in &page {
        let Some(schema) = table.header[0].strip_prefix("field of ") else {
            continue;
        };
        let schema = quoted(schema).remove(0);
        let shown: BTreeSet<_> = table.rows.iter().flat_map(|row| quoted(&row[0])).collect();
        let properties = &document()["components"]["schemas"][&schema]["properties"];
        let properties = properties.as_object();
        let properties = properties.unwrap_or_else(|| panic!("no schema {schema}"));
        let served: BTreeSet<_> = properties.keys().cloned().collect();
        assert_eq!(shown, served, "{schema}: left: the page, right: the broker");
        found += 1;
    }
    assert!(found >= 4, "the tables of fields were found");
}

/// All sources below a folder, its tests left out.
fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let of_path = |path: PathBuf| match path.extension() {
        Some(end) if end == "rs" => vec![path],
        _ if path.is_dir() && !path.ends_with("tests") => rust_files(&path),
        _ => Vec::new(),
    };
    paths.flat_map(of_path).collect()
}

/// The tables of the page.
fn page() -> Vec<Table> {
    let page = repository().join("broker/docs/reference/api.md");
    tables(&fs::read_to_string(page).expect("the contract"))
}

/// The rows of all tables whose first column is called so.
fn rows(column: &str) -> Vec<Vec<String>> {
    let tables = page().into_iter();
    let tables = tables.filter(|table| table.header[0] == column);
    let rows: Vec<_> = tables.flat_map(|table| table.rows).collect();
    assert!(!rows.is_empty(), "there is a table of {column}");
    rows
}

/// What the broker serves as its description.
fn document() -> &'static Value {
    static DOCUMENT: OnceLock<Value> = OnceLock::new();
    DOCUMENT.get_or_init(|| {
        let broker = Broker::start();
        broker.client().read("/openapi.json")
    })
}

/// `METHOD /path` of every operation, with its query parameters.
fn served_requests() -> BTreeMap<String, BTreeSet<String>> {
    let mut requests = BTreeMap::new();
    let paths = document()["paths"].as_object().expect("paths");
    for (path, item) in paths {
        for (method, operation) in item.as_object().expect("operations") {
            let request = format!("{} {path}", method.to_uppercase());
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let query = parameters.filter(|parameter| parameter["in"] == "query");
            let names = query.filter_map(|parameter| parameter["name"].as_str());
            requests.insert(request, names.map(str::to_owned).collect());
        }
    }
    requests
}

//! The commands and routes that an operator uses during an incident.

mod commands;
mod dead_letters;
mod diagnosis;
mod failover;
mod offline_backups;
mod pushes;
mod search;
mod terminal;

use std::time::Duration;

use millrace_tests::{Cli, Client};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(120);

/// The output of a command, as an error if it has failed.
fn cli(server: &str, args: &[&str]) -> Result<String, String> {
    let finished = Cli::new(args).env("MILLRACE_SERVER", server).run();
    let text = finished.text();
    if finished.is_ok() {
        Ok(text)
    } else {
        Err(text)
    }
}

/// All responses of a scan.
fn scan(client: &Client, path: &str, mut body: Value) -> Vec<Value> {
    let mut pages = Vec::new();
    loop {
        let page = client.invoke(&format!("/v1/{path}"), &body);
        body["after"] = page["next"].clone();
        pages.push(page);
        if body["after"].is_null() {
            return pages;
        }
    }
}

fn items(pages: &[Value]) -> Vec<Value> {
    pages
        .iter()
        .flat_map(|it| it["items"].as_array().unwrap().clone())
        .collect()
}

fn sum(pages: &[Value], field: &str) -> u64 {
    pages.iter().map(|it| it[field].as_u64().unwrap()).sum()
}

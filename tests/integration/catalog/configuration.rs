//! Configuration files: dry runs, exports of several accounts, and `serve --apply`.

mod dry_run;
mod export;
mod startup;

use std::fs;

use millrace_tests::{Broker, Cli, Finished};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::scene::{BANK, SHOP};

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn run(url: &str, arguments: &[&str], token: Option<&str>) -> Finished {
    let command = Cli::new(arguments).server(url).token(token);
    command.line("--output json").run()
}

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    file
}

fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().unwrap()
}

fn apply(broker: &Broker, text: &str, flags: &[&str]) -> Finished {
    let file = file(text);
    let arguments = [&["config", "apply", path(&file)], flags].concat();
    run(broker.url(), &arguments, None)
}

fn export(broker: &Broker) -> Value {
    run(broker.url(), &["config", "export"], None).json()
}

/// Resources of three accounts, which depend on each other against the order of the file.
fn three_accounts(endpoint: &str) -> Value {
    let from_shop = json!({"statements": [
        {"principals": [format!("topic/{SHOP}:orders")], "actions": ["queue:send"]}
    ]});
    let push = json!({
        "url": endpoint,
        "paused": true,
        "secrets": [SECRET],
        "headers": {"authorization": "Bearer hidden"},
    });
    json!({
        "accounts": {SHOP: {}, BANK: {}},
        "queues": {
            "a": {"dead_letter": {"queue": "b", "max_receives": 3}},
            "b": {"dead_letter": {"queue": "c", "max_receives": 3}},
            "c": {},
        },
        "users": {"ann": {"policies": ["viewer"]}},
        "account_resources": {
            SHOP: {
                "topics": {"orders": {}},
                "subscriptions": {"orders/pay": {"to": {"queue": format!("{BANK}:pay")}}},
                "users": {"root": {}},
            },
            BANK: {
                "queues": {"pay": {}, "hook": {"push": push}},
                "queue_policies": {"pay": from_shop},
            },
        },
    })
}

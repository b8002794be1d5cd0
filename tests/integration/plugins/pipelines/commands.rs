//! Pipelines on the command line and in configuration files.

use std::fs;

use millrace_tests::{Broker, assert_contains_all};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{Scene, rename, splits};
use crate::auth::accounts::Person;

pub(super) fn commands_take_stages_in_order(broker: &Broker) {
    let (client, token) = (broker.client(), None);
    let (scene, user) = (Scene::new(&client, "cli"), Person { broker, token });
    let redact = rename("x", "y");
    let create = format!(
        "subscription create cli s --to cli-a --plugin splits@1 --plugin field-redactor@1.0.0 \
         --plugin-config {}",
        redact["config"]
    );
    user.run(&create);
    assert!(user.run(&create).contains("already exists"));
    assert_eq!(scene.get("")["plugins"], json!([splits(), redact]));
    let label = "splits@1 | field-redactor@1.0.0";
    assert!(user.run("subscription list cli").contains(label));
    let shown = user.run("subscription show cli s");
    let config = redact["config"].to_string();
    assert_contains_all(&shown, &["stage 2", &config]);
    user.run("subscription update cli s --on-failure skip");
    let deployed = user.run("plugin deploy field-redactor@1.0.0 splits@1 --on cli/s");
    assert!(deployed.contains("(field-redactor@1.0.0 | splits@1) is deployed"));
    assert_eq!(scene.get("")["plugins"], json!([redact, splits()]));
    assert!(user.run("plugin history cli/s").contains(label));

    let file = NamedTempFile::new().expect("a file");
    let path = file.path().display();
    let apply = |plugins: Value| {
        let subscription = json!({"to": {"queue": "cli-a"}, "plugins": plugins});
        let document = json!({"subscriptions": {"cli/s": subscription}});
        fs::write(&file, document.to_string()).expect("a file");
        user.shown(&format!("config apply {path}"))["changes"].take()
    };
    let short = json!({"name": "splits", "version": "1"});
    for plugins in [json!([short, short]), json!([short]), json!([])] {
        assert_eq!(apply(plugins.clone())[0]["change"], "change", "{plugins}");
        assert_eq!(apply(plugins), json!([]));
    }

    user.run("subscription update cli s --plugin splits@1 --plugin splits@1");
    user.run("subscription update cli s --unset plugin");
    assert_eq!(scene.get("").get("plugins"), None);
    user.run("plugin rollback cli/s");
    let removed = user.run("plugin deploy --no-plugin --on cli/s");
    assert!(removed.starts_with("the plugin is removed"), "{removed}");
    assert!(user.run("plugin history cli/s").contains("no plugin"));
}

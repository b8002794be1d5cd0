//! A plan shows what `$file` puts into a plugin's configuration only by the file's name.

use millrace_tests::{Broker, assert_contains, assert_contains_all};
use serde_json::json;

use super::{Checkout, change_by_hand};

const RULE: &str = "{action: mask, paths: [/email], with: {$file: key.txt}}";

fn redactor(config: &str) -> String {
    format!("{{name: field-redactor, version: 1.0.0, config: {config}}}")
}

fn file(stages: &str) -> String {
    format!(
        "project: p\nrollout: switch\ntopics: {{t: {{}}}}\nqueues: {{q: {{}}}}
subscriptions: {{t/s: {{plugins: [{stages}], to: {{queue: q}}}}}}"
    )
}

/// Checks that no form of the plan, and no apply, prints a key. Returns the output of the apply.
#[track_caller]
fn apply_discreetly(project: &Checkout, exit: i32) -> String {
    let mut output = String::new();
    for line in ["plan --output json", "plan --output markdown", "apply"] {
        output = project.run(line).exits(exit).text();
        assert!(!output.contains("hunter"), "{line}: {output}");
    }
    output
}

#[test]
fn a_key_stays_hidden_when_it_is_added_rotated_moved_changed_by_hand_and_removed() {
    let stage = redactor(&format!("{{rules: [{RULE}]}}"));
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), &file(&format!("{{jq: '.'}}, {stage}")));
    let path = "/v1/topics/t/subscriptions/s";
    project.write("key.txt", "hunter1\n");
    assert_contains_all(&apply_discreetly(&project, 0), &["<key.txt>", "/email"]);
    project.assert_in_sync();

    project.write("key.txt", "hunter2\n");
    assert_contains(&apply_discreetly(&project, 0), "<hidden, not key.txt>");

    project.write("key.txt", "hunter3\n");
    project.write("rule.jq", "del(.visible)");
    project.edit(&file(&format!("{stage}, {{jq: {{$file: rule.jq}}}}")));
    assert_contains(&apply_discreetly(&project, 0), "del(.visible)");

    let applied = broker.client().read(path)["plugins"].take();
    assert_eq!(applied[0]["config"]["rules"][0]["with"], "hunter3");
    let mut edited = applied.clone();
    edited[0]["config"]["rules"][0]["with"] = json!("hunter4");
    change_by_hand(&broker.client(), path, &json!({ "plugins": edited }));
    assert_contains(&apply_discreetly(&project, 0), "drift");
    change_by_hand(&broker.client(), path, &json!({ "plugins": applied }));

    project.edit(&file("{jq: '.'}"));
    assert_contains_all(&apply_discreetly(&project, 0), &["<hidden>", "/email"]);
    project.assert_in_sync();
}

#[test]
fn a_parsed_file_is_hidden_in_an_admission() {
    let stage = redactor("{$file: rules.yaml}");
    let broker = Broker::start();
    let text = format!("project: p\ntopics: {{t: {{admission: {stage}}}}}");
    let project = Checkout::new(broker.url(), &text);

    for key in ["hunter1", "hunter2"] {
        let rules = format!("rules: [{{action: mask, paths: [/a], with: {key}}}]");
        project.write("rules.yaml", rules);
        assert_contains(&apply_discreetly(&project, 0), "<rules.yaml>");
    }
}

#[test]
fn a_refusal_that_quotes_a_file_is_withheld() {
    let config = "{rules: [{to: [{$file: key.txt}]}]}";
    let stage = format!("{{name: content-router, version: 1.0.0, config: {config}}}");
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), &file(&stage));
    project.write("key.txt", "hunter1");

    assert_contains(&apply_discreetly(&project, 1), "may quote key.txt");
    let refusal = project.run("config apply --dry-run millrace.yaml").failed();
    assert_contains(&refusal, "hunter1");
}

//! A file as people save it gives the result of a clean one, or an error at its line.

use millrace_tests::{Broker, assert_contains, assert_contains_all};

use super::{Checkout, shop, writes};

#[test]
fn encodings_and_line_endings_do_not_change_the_plan() {
    let file = shop("100").replace("jq: 'to", "jq: |\n      # by size\n      to");
    let file = file
        .replace("end)'", "end)")
        .replace("small: {}", "small: {labels: {nz: no}}");
    let (broker, project) = Checkout::applied(&file);
    assert_eq!(
        broker.client().get("/v1/queues/small").json()["labels"]["nz"],
        "no"
    );
    let marked = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    project.edit(&marked);
    project.assert_in_sync();
    project.write(
        "millrace.yaml",
        Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes)),
    );
    project.assert_in_sync();
}

#[test]
fn each_mistake_is_located_and_nothing_is_written() {
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), "");
    let outside = tempfile::NamedTempFile::new().unwrap();
    std::os::unix::fs::symlink(outside.path(), project.dir.path().join("link.jq")).unwrap();
    project.write("empty.secret", "\n");
    let to = "subscriptions:\n  t/s:\n    to: {queue: good}\n   ";
    let hook = |secret: &str| {
        format!("  q:\n    push:\n      url: https://hook.invalid\n      secrets: [{secret}]")
    };
    for (rest, place, cause) in [
        ("  good: {}".to_owned(), "5:3", "appears twice"),
        ("  q:\n\tpaused: true".to_owned(), "6:", "tab"),
        ("  q: x\n\ty".to_owned(), "6:", "tab"),
        ("  q: {paused: no}".to_owned(), "5:7", "true or false"),
        (
            "  q:\n    visibility_secs: 5".to_owned(),
            "6:5",
            "visibility_secs",
        ),
        (
            "  q: {max_bytes: 123456789012345678901}".to_owned(),
            "5:18",
            "rounded",
        ),
        (
            "  q: {max_bytes: {$var: size}}".to_owned(),
            "5:25",
            "has no value",
        ),
        (
            "  q: {labels: {a: {$env: HOME}}}".to_owned(),
            "5:19",
            "only for secrets",
        ),
        ("  q:".to_owned(), "5:3", "must be a mapping"),
        ("queus: {}".to_owned(), "5:1", "unknown key"),
        (format!("{to} jq: .a # b"), "8:9", "quotes"),
        (
            format!("{to} plugin: {{name: jq, version: 1.10}}"),
            "8:24",
            "string",
        ),
        (format!("{to} jq: {{$file: link.jq}}"), "8:17", "outside"),
        (format!("{to} wasm: ../p.wasm"), "8:11", "p.wasm"),
        (format!("{to} canary: {{}}"), "8:5", "no trials"),
        (hook("{$env: NO_SUCH_SECRET}"), "8:17", "is not set"),
        (hook("{$file: empty.secret}"), "8:17", "is empty"),
        (hook("hunter2"), "8:17", "must not be in the file"),
    ] {
        project.edit(&format!(
            "project: p\ntopics: {{t: {{}}}}\nqueues:\n  good: {{}}\n{rest}\n"
        ));
        let refused = project.run("apply").exits(2);
        assert_contains_all(&refused.stderr, &[&format!("millrace.yaml:{place}"), cause]);
        assert!(!refused.text().contains("hunter2"));
    }
    project.edit(&shop("(("));
    assert_contains(&project.run("apply").failed(), "millrace.yaml:9:5");
    assert_eq!(writes(&broker.client()), 0);
}

#[test]
fn values_come_from_environments_and_files() {
    let broker = Broker::start();
    let file = shop("100").replace("orders: {}", "orders: {schema: {$file: order.json}}");
    let file = file.replace("small: {}", "small: {max_entries: {$var: entries}}")
        + "environments: {dev: {entries: 5}, prod: {entries: 500}}\n";
    let project = Checkout::new(broker.url(), &file);
    project.write(
        "order.json",
        "\u{feff}{\r\n\t\"required\": [\"total\"]\r\n}",
    );
    assert_contains(&project.run("plan").exits(2).stderr, "dev, prod");
    assert_contains(&project.run("plan --env qa").exits(2).stderr, "\"qa\"");
    project.run("apply --env prod").ok();
    let client = broker.client();
    assert_eq!(client.get("/v1/queues/small").json()["max_entries"], 500);
    assert_eq!(
        client.get("/v1/topics/orders").json()["schema"]["required"][0],
        "total"
    );
    assert_contains(&project.run("plan --env dev").ok(), "max_entries: 500 -> 5");
}

/// A file whose only subscription takes the events with one of these values.
fn filtering(values: &str) -> String {
    format!(
        "project: p
topics: {{t: {{}}}}
queues: {{q: {{}}}}
subscriptions:
  t/s: {{to: {{queue: q}}, filter: {{scope: data, match: {{paid: {values}}}}}}}
"
    )
}

#[test]
fn likely_mistakes_are_applied_with_a_warning() {
    let broker = Broker::start();
    let file = filtering("[True, 'False', {$file: more.yaml}]") + "rollout: {guard: {second: 5}}";
    let project = Checkout::new(broker.url(), &file);
    project.write("more.yaml", "\nNULL");

    for command in ["plan", "apply --wait 5", "config apply millrace.yaml"] {
        let warnings = project.run(command).exits(0).stderr;
        let expected = [
            "millrace.yaml:5:62: True is read as text",
            "more.yaml:2:1: NULL",
            "millrace.yaml:6:19: unknown key",
        ];
        assert_contains_all(&warnings, &expected);
        assert!(!warnings.contains("False"), "{warnings}");
    }
    let stored = broker.client().read("/v1/topics/t/subscriptions/s");
    assert_eq!(stored["filter"]["match"]["paid"][0], "True");
}

#[test]
fn oversized_files_are_refused_before_they_are_parsed() {
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), &"]".repeat((16 << 20) + 1));
    assert_contains(&project.run("plan").exits(2).stderr, "larger than 16 MiB");

    project.write("part.json", "]".repeat(1 << 20));
    project.edit(&filtering(&format!(
        "[{}]",
        "{$file: part.json},".repeat(129)
    )));
    assert_contains(&project.run("plan").exits(2).stderr, "more than 128 MiB");
}

//! Lookups in project files: tables, secrets, external lookups and their tests.

use std::fmt::Write as _;

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all, cli};
use serde_json::{Value, json};

use super::{Checkout, publish_orders, viewer};

pub(super) const DEFINITION: &str = "lookups: {customers: {file: customers.csv, key: id}}\n";

/// Two unconnected topics, whose stages pin the same table.
pub(super) const ROUTING: &str = r#"project: shop
topics: {orders: {}, refunds: {}}
queues: {pro: {}, free: {}, refunds: {}}
subscriptions:
  orders/route:
    lookups: [customers]
    jq: 'to(lookup("customers"; .customer).plan // "free")'
    destinations: {pro: pro, free: free}
  refunds/enrich:
    plugins: [{jq: '.'}, {jq: '.plan = lookup("customers"; .customer).plan', lookups: [customers]}]
    to: {queue: refunds}
"#;

/// A table of so many customers on the plan `pro`.
pub(super) fn customers(count: u32) -> String {
    let mut csv = "id,plan\n".to_owned();
    for number in 0..count {
        writeln!(csv, "client{number},pro").unwrap();
    }
    csv
}

/// Publishes one order for each of 20 customers.
pub(super) fn publish(client: &Client) {
    let orders = (0..20).map(|number| json!({ "customer": format!("client{number}") }));
    publish_orders(client, orders);
}

/// The versions that the stages have in force, without repeats.
pub(super) fn in_force(client: &Client, name: &str) -> Vec<String> {
    let lookup = client.read(&format!("/v1/lookups/{name}"));
    let users = lookup["users"].as_array().unwrap().iter();
    let current = users.filter(|user| user["role"] == "current");

    let mut versions =
        Vec::from_iter(current.map(|user| user["version"].as_str().unwrap().to_owned()));
    versions.sort();
    versions.dedup();
    versions
}

/// A broker with [`ROUTING`] and a table of 20 customers, which the file defines.
pub(super) fn with_table() -> (Broker, Checkout) {
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), &format!("{ROUTING}{DEFINITION}"));
    project.write("customers.csv", customers(20));
    project.run("apply").ok();
    (broker, project)
}

#[test]
fn a_new_table_is_one_change_whose_plan_counts_rows_and_posts_none() {
    let (broker, project) = with_table();
    let client = broker.client();
    project.assert_in_sync();
    publish(&client);
    let before = in_force(&client, "customers");

    project.write(
        "customers.csv",
        customers(18).replace("client0,pro", "client0,free") + "new,pro\n",
    );
    let counts = "from 20 to 19 rows: 1 added, 1 changed, 2 removed";
    assert_contains_all(&project.run("plan").ok(), &[counts, "plan --upload"]);

    let token = viewer(
        &client,
        "plain",
        &json!([{"actions": ["queue:get"], "resources": ["*"]}]),
    );
    let restricted = project.command("plan").token(Some(&token)).run().ok();
    assert_contains(&restricted, "from 20 to 19 rows. Comparing the rows needs");

    let text = project.run("plan --upload").ok();
    assert_contains(&text, r#"first row "client0": {"plan":"free"}"#);
    assert!(!text.contains("client19"), "{text}");
    for form in ["json", "markdown"] {
        let plan = project.run(&format!("plan --upload --output {form}")).ok();
        assert!(
            !plan.contains("client0") && !plan.contains("client19"),
            "{plan}"
        );
    }
    assert_contains(&project.run("apply").ok(), "3 move from pro to free");
    assert_eq!(client.read("/v1/changes/2")["member_count"], 2);
    project.assert_in_sync();

    assert_contains(
        &project.run("rollback").ok(),
        "lookup customers goes back too",
    );
    assert_eq!(in_force(&client, "customers"), before);

    project.write("customers.csv", customers(10));
    let refused = project.run("apply").exits(3).text();
    assert_contains_all(
        &refused,
        &["would lose 10 of its 20 rows", "10 move from pro to free"],
    );
    assert_eq!(in_force(&client, "customers"), before);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_pushed_table_is_drift_until_the_file_leaves_the_lookup_to_the_broker() {
    let (broker, project) = with_table();
    let client = broker.client();
    let own = in_force(&client, "customers");
    let push = |version: &str, count: u32| {
        project.write("export.csv", customers(count));
        project
            .run(&format!(
                "lookup push customers export.csv --version {version} --deploy"
            ))
            .ok();
    };

    push("monday", 21);
    assert_contains(
        &project.run("plan --check").exits(5).stdout,
        "lookup customers has drift",
    );
    let added = "  orders/added: {jq: '.', lookups: [customers], to: {queue: free}}\n";
    project.edit(&format!("{ROUTING}{added}{DEFINITION}"));
    assert_contains(&project.run("plan").ok(), "several versions in force");

    project.edit(&format!("{ROUTING}{DEFINITION}"));
    project.run("apply --overwrite lookup/customers").ok();
    assert_eq!(in_force(&client, "customers"), own);

    // The same edit makes the lookup external, and changes a stage.
    project.edit(&ROUTING.replace("\"free\")", "\"pro\")"));
    project.run("apply").ok();
    push("tuesday", 22);
    project.assert_in_sync();

    project.write("export.csv", customers(3));
    project
        .run("lookup push customers export.csv --version unused")
        .ok();
    project.edit(&format!("{ROUTING}{added}"));
    project.run("apply").ok();
    assert_eq!(in_force(&client, "customers"), ["tuesday"]);

    project.edit(&project.run("config export --project shop").ok());
    project.assert_in_sync();

    project.edit(&format!(
        "{ROUTING}{}",
        added.replace("lookups: [customers]", "jq_version: 1.2.0")
    ));
    project.run("apply").ok();
    let stage = client.read("/v1/topics/orders/subscriptions/added")["plugin"].take();
    assert_eq!(stage["lookups"], Value::Null);
    project.assert_in_sync();
}

fn pseudonyms(version: &str, secret: &str) -> String {
    format!(
        r#"project: shop
rollout: {{mode: canary, share_percent: 10}}
lookups: {{keys: {{version: {version}, secrets: {{email: {secret}}}}}}}
topics: {{orders: {{}}}}
queues: {{hashed: {{}}}}
subscriptions:
  orders/hash: {{jq: '.customer |= hmac("keys"; "email")', lookups: [keys], to: {{queue: hashed}}}}
"#
    )
}

#[test]
fn a_secret_switches_at_once_and_is_never_shown() {
    let broker = Broker::start();
    let client = broker.client();
    let project = Checkout::new(broker.url(), &pseudonyms("one", "{$env: KEY}"));
    let run = |line: &str, key: &str, exit: i32| {
        let output = project
            .command(line)
            .env("KEY", key)
            .run()
            .exits(exit)
            .text();
        assert!(
            !output.contains("hunter") && !output.contains("90817"),
            "{line}: {output}"
        );
        output
    };

    assert_contains(
        &project.run("plan --upload").ok(),
        "secret lookup keys@one will be uploaded",
    );
    assert_contains(&project.run("apply").exits(2).stderr, "KEY is not set");
    run("apply", "hunter1", 0);
    publish(&client);
    assert_contains(&run("apply", "hunter2", 1), "a new `version`");

    project.edit(&pseudonyms("two", "{$env: KEY}"));
    for line in [
        "plan --output json",
        "plan --output markdown",
        "config export --project shop",
    ] {
        run(line, "hunter2", 0);
    }
    assert_contains(&run("apply --wait 5", "hunter2", 0), "two pseudonyms");
    assert_eq!(in_force(&client, "keys"), ["two"]);

    for literal in ["hunter3", "[hunter3", "908172635445362718091234567"] {
        project.edit(&pseudonyms("three", literal));
        assert_contains(&run("plan", "", 2), "millrace.yaml:3:");
    }
}

#[test]
fn tests_take_their_own_rows_the_files_table_and_stand_ins_for_secrets() {
    let secrets = r#"  refunds/hash:
    lookups: [keys]
    jq: '{is_dummy: ("a" | hmac("keys"; "email") == hmac("keys"; "other"))}'
    to: {queue: free}
lookups:
  keys: {version: one, secrets: {email: {$env: UNSET}, other: {$file: missing}}}
"#;
    let table = "  customers: {file: customers.csv}\n";
    let tests = "tests:
  - lookups: {customers: {rows: {'007': {plan: pro}}}, keys: {secrets: {email: dummy}}}
    publish: [{topic: refunds, data: {customer: '007'}}]
    expect: {refunds: [{data: {customer: '007', plan: pro}}], free: [{data: {is_dummy: false}}]}
  - publish: [{topic: orders, data: {customer: client1}}, {topic: refunds, data: {customer: '007'}}]
    expect: {pro: [{}], refunds: [{data: {customer: '007', plan: null}}], free: [{}]}
";
    let project = Checkout::new("", &format!("{ROUTING}{secrets}{table}{tests}"));
    project.write("customers.csv", customers(2));
    let run_tests = || cli("test").dir(project.dir.path()).run();
    assert_contains(&run_tests().ok(), "2 passed, 0 failed");

    project.edit(&format!("{ROUTING}{secrets}{tests}"));
    let error = run_tests().exits(2).stderr;
    assert_contains_all(
        &error,
        &["millrace.yaml:22:", "lookup customers", "does not define"],
    );
}

#[test]
fn an_expression_that_uses_a_lookup_must_pin_it() {
    let rule = r#"orders/s: {jq: 'lookup( "customers" ; .id)', to: {queue: a}}"#;
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), &super::routed(&[rule]));
    let advice = ["add `lookups: [customers]`", "needs a pinned lookup"];
    assert_contains_all(&project.run("plan").failed(), &advice);
}

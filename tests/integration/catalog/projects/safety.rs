//! What `apply` leaves alone, and what it asks before.

use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all, eventually};
use serde_json::json;

use super::{BY_SIZE, Checkout, change_by_hand, shop, writes};
use crate::scene::{SHOP, queue, send, subscribe};

#[test]
fn an_unrelated_apply_keeps_a_trial_a_pause_and_more_partitions() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let client = broker.client();
    project
        .run("plugin deploy --on orders/by-size --jq to(\"small\") --mode canary")
        .ok();
    project.run("queue pause small").ok();
    change_by_hand(&client, "/v1/queues/large", &json!({"partitions": 2}));
    let unrelated = |limit| {
        shop(limit).replace("small: {}", "small: {visibility_seconds: 5}") + "    on_failure: skip"
    };
    project.edit(&unrelated("1000"));
    let applied = project.run("apply").ok();
    assert_contains_all(
        &applied,
        &[
            "an open canary at 10 %",
            "+ paused: true",
            "+ partitions: 2",
            "2 to change",
        ],
    );
    let (small, subscription) = (client.read("/v1/queues/small"), client.read(BY_SIZE));
    assert_eq!(
        (&small["paused"], &small["visibility_seconds"]),
        (&json!(true), &json!(5))
    );
    assert_eq!(
        (
            &subscription["canary"]["share_percent"],
            &subscription["on_failure"]
        ),
        (&json!(10), &json!("skip"))
    );
    project.edit(&unrelated("100").replace("seconds: 5", "seconds: 6"));
    let before = writes(&client);
    assert_contains_all(
        &project.run("apply").exits(3).text(),
        &["conflict", "--overwrite subscription/orders/by-size"],
    );
    assert_eq!(writes(&client), before);
    project
        .run("apply --overwrite subscription/orders/by-size")
        .ok();
    assert_eq!(client.read(BY_SIZE).get("canary"), None);
}

#[test]
fn data_is_destroyed_only_by_name() {
    let file = |queues: &str| format!("project: p\nqueues: {{{queues}}}");
    let (broker, project) = Checkout::applied(&file("empty: {}, full: {}, shorter: {}"));
    let client = broker.client();
    for name in ["full", "shorter"] {
        send(&client, name, &json!(1));
    }
    project.edit(&file("shorter: {retention_seconds: 60}"));
    assert_contains_all(
        &project.run("plan").ok(),
        &[
            "the deletion can destroy 1 message",
            "the lower `retention_seconds`",
        ],
    );
    let before = writes(&client);
    assert_contains(
        &project.run("apply --destroy queue/full").exits(3).stderr,
        "--destroy queue/shorter",
    );
    assert_eq!(writes(&client), before);
    project
        .run("apply --destroy queue/full --destroy queue/shorter")
        .ok();
    assert_eq!(
        client.read("/v1/queues")["items"].as_array().unwrap().len(),
        1
    );
}

#[test]
fn the_resources_of_others_are_neither_taken_nor_deleted() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let client = broker.client();
    queue(&client, "by-hand");
    let other = Checkout::new(broker.url(), "project: other\nqueues: {small: {}}");
    assert_contains(
        &other.run("apply").exits(3).stderr,
        "belongs to project shop",
    );
    other.run("apply --overwrite queue/small").ok();
    subscribe(
        &client,
        "orders",
        "theirs",
        &json!({"to": {"queue": "by-hand"}}),
    );
    project.edit("project: shop");
    let before = writes(&client);
    assert_contains_all(
        &project.run("apply").exits(1).stderr,
        &["topic orders", "in_use"],
    );
    assert_eq!(writes(&client), before);
    client
        .delete("/v1/topics/orders/subscriptions/theirs")
        .expect(204);
    project.run("apply").ok();
    let queues = client.read("/v1/queues")["items"].take();
    assert_eq!(
        Vec::from_iter(queues.as_array().unwrap().iter().map(|it| &it["name"])),
        ["by-hand", "small"]
    );
}

/// A project with many resources, whose queues have this visibility.
fn large(visibility: u32) -> String {
    let queues = (0..150).map(|at| format!("  q{at}: {{visibility_seconds: {visibility}}}\n"));
    shop(&visibility.to_string()).replace(
        "queues:\n",
        &format!("queues:\n{}", queues.collect::<String>()),
    )
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_repeat_completes_an_apply_that_lost_its_broker_or_raced_another() {
    let mut broker = Broker::start();
    let mut project = Checkout::new(broker.url(), &large(1));
    let mut first = project.command("apply").spawn();
    let client = Client::new(broker.url());
    eventually("the first writes", Duration::from_secs(60), || {
        writes(&client) > 0
    });
    broker.kill();
    first.wait().unwrap();
    broker.restart();
    project.url = broker.url().to_owned();
    project.run("apply").ok();
    project.assert_in_sync();

    let other = Checkout::new(broker.url(), &large(2));
    project.edit(&large(3));
    thread::scope(|scope| {
        for checkout in [&project, &other] {
            scope.spawn(|| {
                let raced = checkout.run("apply");
                assert!(
                    raced.is_ok() || raced.stderr.contains("precondition_failed"),
                    "{}",
                    raced.text()
                );
            });
        }
    });
    project.run("apply").ok();
    project.assert_in_sync();
}

#[test]
fn another_environment_replaces_no_endpoint_or_secret() {
    let broker = Broker::start();
    let file = "project: p\nqueues: {q: {push: {url: {$var: url}, paused: true}}}
environments: {dev: {url: 'https://dev.invalid'}, prod: {url: 'https://prod.invalid'}}";
    let project = Checkout::new(broker.url(), file);
    assert_contains(&project.run("apply --env prod").ok(), "Project p (prod)");
    let refused = project.run("apply --env dev").exits(3).stderr;
    assert_contains(&refused, "last applied in the environment prod, not dev");
    project.run("apply --env dev --overwrite queue/q").ok();

    project.edit(&file.replace(
        "{$var: url}",
        "'https://a.invalid', headers: {a: {$env: KEY}}",
    ));
    let apply = |environment: &str| {
        let apply = project.command(&format!("apply --env {environment}"));
        apply.env("KEY", environment).run()
    };
    apply("dev").ok();
    assert_contains(&apply("prod").exits(3).stdout, "its secrets change");
}

#[test]
fn a_deletion_names_what_it_takes_along_and_spares_other_projects() {
    let (broker, project) = Checkout::applied("project: p\nqueues: {old: {}}");
    let policy = "{statements: [{principals: [user/ann], actions: ['queue:send']}]}";
    let file = format!("project: o\nusers: {{ann: {{}}}}\nqueue_policies: {{old: {policy}}}");
    let other = Checkout::new(broker.url(), &file);
    other.run("apply").ok();
    project.run("queue pause old").ok();
    project.edit("project: p\nqueues: {new: {}}");
    let expected = [
        "belongs to project o",
        "it is paused",
        "if this is a rename",
    ];
    assert_contains_all(&project.run("apply").exits(1).stdout, &expected);
    other.run("key create ann").exits(0);
    other.edit("project: o");
    assert_contains_all(
        &other.run("apply").exits(3).text(),
        &["1 key", "--destroy user/ann"],
    );
}

#[test]
fn the_empty_section_of_an_account_deletes_its_resources() {
    let broker = Broker::start();
    let account = format!("/v1/accounts/{SHOP}");
    broker.client().create(&account, &json!({}));
    let file = |section: &str| format!("project: p\naccount_resources: {{'{SHOP}': {section}}}");
    let project = Checkout::new(broker.url(), &file("{queues: {q: {}}}"));
    project.run("apply").ok();
    project.edit(&file("{}"));
    assert_contains(&project.run("apply").ok(), "deleted queue");
}

#[test]
fn a_project_inside_a_selected_account_owns_no_accounts() {
    let broker = Broker::start();
    let file = format!("project: p\naccounts: {{'{SHOP}': {{}}}}");
    let project = Checkout::new(broker.url(), &file);
    project.run("apply").ok();
    let in_shop = |line: &str| project.run(&format!("{line} --account {SHOP}"));
    assert_contains(&in_shop("apply").failed(), "select no account");

    in_shop("queue create q").ok();
    project.edit(&in_shop("config export --project p").ok());
    in_shop("apply").ok();
    assert_contains(&in_shop("plan --check").ok(), " 0 to delete");
}

#[test]
fn a_topic_with_foreign_subscriptions_is_refused_by_its_condition() {
    let (broker, project) = Checkout::applied("project: p\nqueues: {q: {}}\ntopics: {t: {}}");
    let client = broker.client();
    client.create(
        "/v1/topics/t/subscriptions/s",
        &json!({"to": {"queue": "q"}}),
    );
    assert_eq!(
        client.delete("/v1/topics/t").json()["condition"],
        "has_subscriptions"
    );

    project.edit("project: p\nqueues: {q: {}}");
    assert_contains(&project.run("plan").failed(), "delete them first");
}

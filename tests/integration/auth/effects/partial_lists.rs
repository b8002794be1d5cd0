//! With `visible=true`, a list has exactly the names that the caller may list.

use millrace_tests::{Broker, eventually};
use serde_json::{Value, json};

use super::SOON;
use super::caller::{Caller, allow, deny};

const NAMES: [&str; 9] = [
    "bill",
    "bill-a",
    "bill-prod",
    "shop",
    "shop-a",
    "shop-a-secret",
    "shop-b",
    "shop-prod",
    "zoo",
];

/// A broker with a queue, and a topic with the subscriptions `a` and `b`, under each of [`NAMES`].
fn populated() -> (Broker, Caller) {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    for name in NAMES {
        operator.create(&format!("/v1/queues/{name}"), &json!({}));
        operator.create(&format!("/v1/topics/{name}"), &json!({}));
        for subscription in ["a", "b"] {
            let path = format!("/v1/topics/{name}/subscriptions/{subscription}");
            operator.create(&path, &json!({"to": {"queue": name}}));
        }
    }
    (broker, operator)
}

/// Reads a list with one item per page, and returns its names, separated by spaces.
#[track_caller]
fn names(user: &Caller, list: &str) -> String {
    let mut names = Vec::new();
    let mut after = String::new();
    loop {
        let page = user.read(&format!("{list}&visible=true&limit=1&after={after}"));
        names.extend(page["items"].as_array().unwrap().iter().map(name_of));
        let Some(next) = page["next"].as_str() else {
            return names.join(" ");
        };
        assert_eq!(Some(next), names.last().map(String::as_str));
        next.clone_into(&mut after);
    }
}

fn name_of(item: &Value) -> String {
    let name = item["name"].as_str().unwrap();
    match item["topic"].as_str() {
        Some(topic) => format!("{topic}/{name}"),
        None => name.to_owned(),
    }
}

#[test]
fn a_partial_list_has_the_allowed_names_on_every_page() {
    let (_broker, operator) = populated();
    let cases = [
        ("shop-*", "none", "shop-a shop-a-secret shop-b shop-prod"),
        ("shop-*", "*-secret", "shop-a shop-b shop-prod"),
        ("*", "shop*", "bill bill-a bill-prod zoo"),
        ("*-prod", "none", "bill-prod shop-prod"),
        ("shop", "none", "shop"),
        ("nobody-*", "none", ""),
    ];

    for (index, (allowed, denied, expected)) in cases.into_iter().enumerate() {
        let statements = [
            allow("*", &format!("queue/{allowed} topic/{allowed}")),
            deny("*:list", &format!("queue/{denied} topic/{denied}")),
        ];
        let user = operator.user(&format!("user{index}"), &statements);
        for list in ["/v1/queues", "/v1/topics"] {
            user.get(list).refused(403, "forbidden");
            assert_eq!(names(&user, &format!("{list}?usage=true")), expected);

            let with_o = expected.split(' ').filter(|name| name.contains('o'));
            let searched = names(&user, &format!("{list}?contains=o"));
            assert_eq!(searched, Vec::from_iter(with_o).join(" "));
        }
    }
}

#[test]
fn a_partial_list_of_subscriptions_goes_by_topic_and_name() {
    let (_broker, operator) = populated();
    let statements = [
        allow("*", "subscription/shop-a* subscription/zoo/b"),
        deny("*", "subscription/shop-a-secret/a"),
    ];
    let user = operator.user("ann", &statements);

    let listed = names(&user, "/v1/subscriptions?usage=true");
    assert_eq!(listed, "shop-a/a shop-a/b shop-a-secret/b zoo/b");
    assert_eq!(names(&user, "/v1/subscriptions?prefix=z"), "zoo/b");
    assert_eq!(names(&user, "/v1/topics/zoo/subscriptions?usage=true"), "b");
    for topic in ["bill", "missing"] {
        let path = format!("/v1/topics/{topic}/subscriptions?visible=true");
        user.get(&path).refused(403, "forbidden");
    }
}

#[test]
fn a_partial_list_needs_a_right_on_some_name() {
    let (_broker, operator) = populated();
    let own = allow("*", "queue/shop-*");
    let without_right = [
        vec![allow("*", "topic/*")],
        vec![allow("queue:get", "*")],
        vec![own.clone(), deny("queue:list", "*")],
    ];
    for (index, statements) in without_right.iter().enumerate() {
        let user = operator.user(&format!("user{index}"), statements);
        user.get("/v1/queues?visible=true")
            .refused(403, "forbidden");
    }

    let ann = operator.user("ann", &[own]);
    ann.get("/v1/queues?visible=true&prefix=bill")
        .refused(403, "forbidden");
    assert!(
        ann.sqs("ListQueues", &json!({}))
            .text()
            .contains("AccessDenied")
    );

    // A restricted key sees no more than its restriction allows.
    let restriction = json!({"statements": [allow("*", "queue/*-prod")]});
    let key = operator.post("/v1/users/ann/keys", &json!({ "restriction": restriction }));
    let mut restricted = ann;
    restricted.token = key.with(201).json()["token"].as_str().map(str::to_owned);
    assert_eq!(names(&restricted, "/v1/queues?usage=true"), "shop-prod");
}

#[test]
fn a_partial_list_counts_and_ranks_only_what_the_caller_may_read() {
    let (_broker, operator) = populated();
    for (name, count) in [("bill", 4), ("shop-prod", 3), ("shop-b", 1)] {
        for _ in 0..count {
            let path = format!("/v1/queues/{name}/messages");
            operator.post(&path, &json!(1)).expect(200);
        }
    }
    let statements = [
        allow("*", "queue/shop-*"),
        deny("queue:get", "queue/shop-prod"),
    ];
    let user = operator.user("ann", &statements);

    let ready = |caller: &Caller| {
        caller.read("/v1/live?watch=queues")["objects"]["queues"]["ready"].as_u64()
    };
    eventually("the sum of all", SOON, || ready(&operator) == Some(8));
    assert_eq!(ready(&user), Some(1));

    let ranked = || {
        let page = user.read("/v1/queues?visible=true&usage=true&sort=ready");
        let items = page["items"].as_array().unwrap().iter();
        Value::from_iter(items.map(|item| json!([item["name"], item["counters"]["ready"]])))
    };
    let expected = json!([
        ["shop-b", 1],
        ["shop-a", 0],
        ["shop-a-secret", 0],
        ["shop-prod", null]
    ]);
    eventually("the order", SOON, || ranked() == expected);
}

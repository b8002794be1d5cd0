//! Users, their keys and their policies, on one broker and in a cluster.

use std::fs;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client, Cluster, TestResponse, assert_contains_all, cli};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::scene::create_token;

/// Runs a command on a broker with a token, or without one.
fn run(broker: &Broker, token: Option<&str>, line: &str) -> (bool, String) {
    let finished = cli(line).server(broker.url()).token(token).run();
    (finished.is_ok(), finished.text())
}

/// `?*` stands for each action of a service by its name.
#[test]
fn policies_of_other_clouds_are_converted_to_ones_that_the_broker_takes() {
    let broker = Broker::start();
    let all = ["sqs", "sns", "cmqqueue", "cmqtopic"].map(|service| format!("{service}:?*"));
    let statement = json!({"Effect": "Allow", "Action": all, "Resource": "*"});
    let document = json!({"Statement": statement}).to_string().replace(' ', "");
    let (is_done, statements) = run(&broker, None, &format!("policy convert {document}"));
    assert!(is_done, "{statements}");
    let compact = serde_json::from_str::<Value>(&statements).expect("JSON");
    let (is_done, text) = run(
        &broker,
        None,
        &format!("policy create all --statements {compact}"),
    );
    assert!(is_done, "{text}");
    let refused = run(
        &broker,
        None,
        r#"policy convert {"Statement":{"NotAction":"*"}}"#,
    );
    assert!(
        !refused.0 && refused.1.contains("NotAction is not supported"),
        "{}",
        refused.1
    );
}

#[test]
fn the_commands_set_the_policy_of_a_queue_or_topic() {
    let broker = Broker::start();
    let done = |line: &str| {
        let (is_done, text) = run(&broker, None, line);
        assert!(is_done, "{line}: {text}");
        text
    };
    done("queue create orders");
    done("topic create news");
    done("user create ann");
    done("queue policy set orders --allow queue:send,queue:get --to user/ann,topic/news");
    done("user can ann queue:send queue/orders");
    let shown = done("queue policy show orders --output json");
    let shown: Value = serde_json::from_str(&shown).expect("JSON");
    let statement = json!({
        "effect": "allow",
        "principals": ["user/ann", "topic/news"],
        "actions": ["queue:send", "queue:get"],
    });
    assert_eq!(shown["statements"], json!([statement]));
    done("topic policy set news --deny * --to *");
    assert!(!run(&broker, None, "user can ann topic:get topic/news").0);
    done("queue policy delete orders");
    assert!(!run(&broker, None, "user can ann queue:send queue/orders").0);
    let audit = done("audit");
    assert!(audit.contains("queue:put_policy"), "{audit}");
}

#[test]
fn the_commands_create_a_user_under_its_policies() {
    let broker = Broker::start();
    let done = |line: &str| {
        let (is_done, text) = run(&broker, None, line);
        assert!(is_done, "{line}: {text}");
        text
    };
    done("queue create billing-eu");
    done("queue create orders");
    done("policy create billing --allow queue:receive,queue:ack --on queue/billing-*");
    done("user create billing --policy billing");
    done("user can billing queue:receive queue/billing-eu");
    let (may, text) = run(
        &broker,
        None,
        "user can billing queue:purge queue/billing-eu",
    );
    assert!(
        !may && text.contains("billing may not queue:purge"),
        "{text}"
    );
    let key = done("key create billing --days 90 --output json");
    let key: Value = serde_json::from_str(&key).expect("JSON");
    let token = key["token"].as_str().expect("a token");
    let as_user = |line: &str| run(&broker, Some(token), line);
    assert!(as_user("receive billing-eu --wait 0").0);
    let (is_done, text) = as_user("receive orders --wait 0");
    assert!(
        !is_done && text.contains("queue:receive on queue/orders"),
        "{text}"
    );
    assert!(as_user("user show").1.contains("billing"));
    let trail = done("audit --limit 3");
    assert_contains_all(&trail, &["user:create_key", "127.0.0.1"]);
    done(&format!("key delete billing {}", key["id"]));
    assert!(as_user("user show").1.contains("the token is invalid"));
    done("user delete billing");
    done("policy delete billing");
    assert!(
        !broker
            .log()
            .contains(token.rsplit('_').next().expect("a secret"))
    );
}

fn ask(client: &Client, token: &str, method: &str, path: &str, body: &[u8]) -> TestResponse {
    let headers = [("content-type", "application/json")];
    client.with_token(token).send(method, path, &headers, body)
}

#[test]
fn a_revoked_permission_holds_on_no_node_after_the_response() {
    let mut cluster = Cluster::start(3);
    let clients: Vec<_> = (1..=3).map(|node| cluster.client(node)).collect();
    let consumer = json!({"policies": ["consumer"]});
    clients[0].create("/v1/queues/work", &json!({}));
    clients[0].create("/v1/users/ann", &consumer);
    let token = create_token(&clients[0], "ann");
    // A token is good everywhere at once.
    for client in &clients {
        ask(client, &token, "GET", "/v1/me", b"").expect(200);
    }
    let waits = std::thread::spawn({
        let (client, token) = (cluster.client(3), token.clone());
        let wait = br#"{"wait_seconds": 15}"#;
        move || ask(&client, &token, "POST", "/v1/queues/work/receive", wait)
    });
    std::thread::sleep(Duration::from_millis(300));
    clients[1].update("/v1/users/ann", &json!({}));
    let event = json!({"specversion": "1.0", "id": "1", "source": "/t", "type": "t"});
    let sent = clients[0].post_event("/v1/queues/work/messages", &event);
    sent.expect(200);
    for client in &clients {
        let path = "/v1/queues/work/receive";
        ask(client, &token, "POST", path, b"{}").refused(403, "forbidden");
    }
    // On a slow machine it may have begun too late.
    let waited = waits.join().expect("an answer");
    let text = waited.text();
    assert!(
        waited.status == 403 || text == r#"{"messages":[]}"#,
        "{text}"
    );

    // A node that is cut off cannot know who was shut out, and lets no user in.
    clients[1].update("/v1/users/ann", &consumer);
    ask(&clients[2], &token, "GET", "/v1/me", b"").expect(200);
    let api = clients[2].read("/openapi.json");
    assert!(api["paths"]["/v1/me"]["get"]["responses"]["503"].is_object());
    cluster.node(1).kill();
    cluster.node(2).kill();
    let (began, cut_off) = (Instant::now(), cluster.node(3).client());
    loop {
        // Taken before the request, so that a slow response does not count.
        let is_overdue = began.elapsed() >= Duration::from_secs(4);
        if ask(&cut_off, &token, "GET", "/v1/me", b"").status == 503 {
            break;
        }
        assert!(!is_overdue, "it lets users in");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// A node that is cut off goes by its copy of the rights for 3 seconds.
#[test]
fn changes_that_can_shut_out_others_than_users_wait_for_all_nodes() {
    let cluster = Cluster::start(3);
    let client = cluster.client(1);
    let policy = |effect: &str| {
        let statement = json!({"effect": effect, "actions": ["*"], "resources": ["*"]});
        json!({ "statements": [statement] })
    };
    client.create("/v1/policies/old", &policy("allow"));
    let account = "/v1/accounts/123456789012";
    client.create(account, &json!({}));
    let (guest, denying) = ("/v1/collaborators/123456789012:ann", policy("deny"));
    let disabled = json!({"disabled": true});
    std::thread::scope(|scope| {
        scope.spawn(|| waits(201, || client.put(guest, &disabled)));
        scope.spawn(|| waits(201, || client.put("/v1/policies/new", &denying)));
        scope.spawn(|| waits(204, || client.delete("/v1/policies/old")));
    });
}

/// The change is answered with this status, and not before old rights have ended.
#[track_caller]
fn waits(status: u16, change: impl FnOnce() -> TestResponse) {
    let began = Instant::now();
    change().expect(status);
    assert!(began.elapsed() >= Duration::from_secs(3), "too early");
}

#[test]
fn changes_are_saved_elsewhere_and_whoever_edits_them_is_found() {
    let broker = Broker::start();
    let folder = TempDir::new().expect("a temporary folder");
    let file = folder.path().join("changes");
    let name = file.to_str().expect("text");
    let save = || run(&broker, None, &format!("audit --save {name}"));
    let check = || cli("check").arg(name).run().is_ok();
    for (queue, lines) in [("a", 1), ("b", 2)] {
        assert!(run(&broker, None, &format!("queue create {queue}")).0);
        let (is_saved, said) = save();
        assert!(is_saved && said.ends_with("changes: 1\n"), "{said}");
        let text = fs::read_to_string(&file).expect("there");
        assert_eq!((text.lines().count(), check()), (lines, true), "{text}");
    }
    let whole = fs::read_to_string(&file).expect("there");
    let (first, second) = whole.split_once('\n').expect("two lines");
    for forged in [
        whole.replace("queue/a", "queue/c"),
        format!("{second}{first}\n"),
        format!("{first}\n{}", second.replace("queue:put", "queue:get")),
    ] {
        fs::write(&file, forged).expect("written");
        assert!(!check());
    }
    fs::write(&file, second.replace("queue/b", "queue/c")).expect("written");
    let (is_saved, said) = save();
    assert!(!is_saved && said.contains("change 2 in "), "{said}");
}

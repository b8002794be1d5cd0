//! A converted policy never allows more than its document.

use millrace_tests::{Broker, TestResponse, assert_contains};
use serde_json::{Value, json};

use super::caller::{Caller, allow};
use crate::scene::{BANK, SHOP};

fn statement(effect: &str, action: &str, resource: &str) -> Value {
    let actions: Vec<_> = action.split(' ').collect();
    let resources: Vec<_> = resource.split(' ').collect();
    json!({"Effect": effect, "Action": actions, "Resource": resources})
}

fn convert(caller: &Caller, statements: &[Value]) -> TestResponse {
    let document = json!({ "Statement": statements });
    caller.post("/v1/policies/convert", &json!({ "document": document }))
}

fn converted(caller: &Caller, statements: &[Value]) -> Vec<Value> {
    let policy = convert(caller, statements).with(200).json();
    policy["statements"].as_array().unwrap().clone()
}

/// Whether the user may do each action on the resource.
fn may(operator: &Caller, user: &str, actions: &str, resource: &str) -> Vec<bool> {
    let ask = |action| {
        let path = format!("/v1/users/{user}/access?action={action}&resource={resource}");
        operator.read(&path)["allowed"] == true
    };
    actions.split(' ').map(ask).collect()
}

#[test]
fn a_wildcard_allows_only_what_the_cloud_has_and_a_deny_covers_its_equivalents() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    let native = "queue:peek queue:reject queue:nack";
    for (name, action) in [("ann", "sqs:* sns:*"), ("bob", "*")] {
        let all = converted(&operator, &[statement("Allow", action, "*")]);
        operator.user(name, &all);
        let own = "queue:receive queue:ack queue:put";
        assert_eq!(may(&operator, name, own, "queue/q"), [true; 3]);
        assert_eq!(may(&operator, name, native, "queue/q"), [false; 3]);
        let topic = "topic:publish topic:peek";
        assert_eq!(may(&operator, name, topic, "topic/t"), [true, false]);
    }
    let actions = "sqs:ReceiveMessage sqs:DeleteMessage sqs:ChangeMessageVisibility";
    let denied = converted(&operator, &[statement("Deny", actions, "*")]);
    operator.user("eve", &[vec![allow("*", "*")], denied].concat());
    assert_eq!(may(&operator, "eve", native, "queue/q"), [false; 3]);
    assert_eq!(may(&operator, "eve", "queue:send", "queue/q"), [true]);
}

#[test]
fn an_action_that_is_a_part_of_a_right_does_not_allow_the_whole() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    for action in ["sqs:TagQueue", "sns:Untag*", "sqs:RemovePermission"] {
        let problem = convert(&operator, &[statement("Allow", action, "*")]);
        let problem = problem.refused(400, "invalid_value");
        assert_contains(
            &problem["detail"].to_string(),
            "is not supported on its own",
        );
        convert(&operator, &[statement("Deny", action, "*")]).expect(200);
    }
    let both = statement("Allow", "sqs:TagQueue sqs:SetQueueAttributes", "*");
    assert_eq!(
        converted(&operator, &[both])[0]["actions"],
        json!(["queue:put"])
    );
}

#[test]
fn the_policy_of_a_queue_is_converted_in_the_same_way() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/q", &json!({}));
    let ann = operator.user("ann", &[allow("topic:list", "*")]);
    let mut statements = [
        statement("Allow", "sqs:*", "*"),
        statement("Deny", "sqs:ReceiveMessage", "*"),
    ];
    for statement in &mut statements {
        statement["Principal"] = json!("*");
    }
    let document = json!({ "Statement": statements }).to_string();
    let set = json!({"QueueUrl": "q", "Attributes": {"Policy": document}});
    operator.sqs("SetQueueAttributes", &set).expect(200);
    ann.post("/v1/queues/q/messages", &json!(1)).expect(200);
    ann.get("/v1/queues/q/messages").refused(403, "forbidden");

    let shown = || {
        let asked = json!({"QueueUrl": "q", "AttributeNames": ["Policy"]});
        operator.sqs("GetQueueAttributes", &asked).json()["Attributes"]["Policy"].take()
    };
    assert_eq!(shown(), document);
    // Release 0.1.0 stored these statements for the document.
    let mut stored = json!({"document": document, "statements": [
        {"principals": ["*"], "actions": ["queue:*"]},
        {"effect": "deny", "principals": ["*"], "actions": ["queue:receive"]},
    ]});
    operator.put("/v1/queues/q/policy", &stored).expect(200);
    assert_eq!(shown(), document);
    stored["statements"][1]["actions"] = json!(["queue:purge"]);
    operator.put("/v1/queues/q/policy", &stored).expect(200);
    assert_eq!(shown(), Value::Null);
}

#[test]
fn the_resources_of_another_account_keep_their_account() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    let shop = operator.new_account(SHOP, &json!({}));
    operator.new_account(BANK, &json!({}));
    let sending = |accounts: &[&str]| {
        let arns = accounts.iter().map(|it| format!("arn:aws:sqs:x:{it}:pay"));
        statement(
            "Allow",
            "sqs:SendMessage",
            &arns.collect::<Vec<_>>().join(" "),
        )
    };
    let resources =
        |accounts: &[&str]| converted(&shop, &[sending(accounts)])[0]["resources"].take();
    let both = json!(["queue/222222222222:pay", "queue/pay"]);
    assert_eq!(resources(&[BANK]), json!(["queue/222222222222:pay"]));
    assert_eq!(resources(&[SHOP, BANK]), both);
    // A number that the broker does not know is the one that the account had in the cloud.
    let (old, partner) = ("999999999999", "888888888888");
    assert_eq!(resources(&[old, BANK]), both);
    convert(&shop, &[sending(&[old, partner])]).refused(400, "invalid_value");

    let document = json!({"Statement": sending(&[partner])});
    let asked = json!({"document": document, "own_account": old});
    let policy = shop.post("/v1/policies/convert", &asked).with(200).json();
    let resources = &policy["statements"][0]["resources"];
    assert_eq!(*resources, json!(["queue/888888888888:pay"]));
}

//! Imports from SQS, SNS and CMQ. The compatible APIs of another broker are the source.

mod faults;

use millrace_tests::{Broker, Cli, Endpoint, assert_contains, assert_contains_all, eventually};
use serde_json::{Value, json};

use super::TIMEOUT;
use crate::scene::{TOKEN, await_counter, file_of_tokens};

const FLAGS: [&str; 2] = ["--aws-account=123456789012", "--push-allow=127.0.0.0/8"];
const QUEUE: &str = "arn:aws:sqs:us-east-1:123456789012";
const TOPIC: &str = "arn:aws:sns:us-east-1:123456789012";

fn started() -> Broker {
    Broker::start_with_flags(&FLAGS)
}

fn with_credentials(args: &[&str]) -> Cli {
    Cli::new(args).envs([
        ("AWS_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "AKIDhidden"),
        ("AWS_SECRET_ACCESS_KEY", "hidden"),
        ("TENCENTCLOUD_REGION", "ap-guangzhou"),
        ("TENCENTCLOUD_SECRET_ID", "AKIDhidden"),
        ("TENCENTCLOUD_SECRET_KEY", "hidden"),
    ])
}

fn import(cloud: &str, url: &str) -> Cli {
    let command = with_credentials(&["import", "--from", cloud, "--endpoint", url]);
    match cloud {
        "cmq" => command.args(["--data-endpoint", url]),
        _ => command,
    }
}

/// The file and the findings.
#[track_caller]
fn converted(command: Cli, code: i32) -> (Value, String) {
    let import = command.run().exits(code);
    let (file, findings) = (import.stdout, import.stderr);
    assert!(
        !file.contains("hidden") && !file.contains("Token="),
        "{file}"
    );
    (serde_json::from_str(&file).unwrap(), findings)
}

#[track_caller]
fn run(broker: &Broker, arguments: &[&str]) -> String {
    with_credentials(arguments).server(broker.url()).ok()
}

fn apply(broker: &Broker, file: &Value) {
    let saved = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&saved, file.to_string()).unwrap();
    run(broker, &["config", "apply", saved.path().to_str().unwrap()]);
}

#[track_caller]
fn assert_same_resources(source: &Broker, target: &Broker) {
    let token = regex::Regex::new("&Token=[^\"]*").unwrap();
    let [source, target] = [source, target].map(|broker| {
        let text = run(broker, &["config", "export"]).replace(broker.url(), "BROKER");
        serde_json::from_str::<Value>(&token.replace_all(&text, "")).unwrap()
    });
    for kind in names(&source).into_iter().filter(|it| *it != "links") {
        assert_eq!(source[kind], target[kind], "{kind}");
    }
}

fn assert_link_moves_a_message(source: &Broker, target: &Broker) {
    run(source, &["send", "orders", "hello"]);
    run(
        target,
        &["link", "resume", "--all", "--credentials-from-env"],
    );
    await_counter(&target.client(), "orders", "ready", 1, TIMEOUT);
}

fn names(resources: &Value) -> Vec<&str> {
    let names = resources.as_object().unwrap().keys();
    names.map(String::as_str).collect()
}

fn post(broker: &Broker, headers: &[(&str, &str)], body: &str) {
    let response = broker.client().send("POST", "/", headers, body.as_bytes());
    let text = response.with(200).text();
    assert!(!text.contains("\"Error\""), "{text}");
}

fn create_queue(broker: &Broker, name: &str, attributes: &Value) {
    let headers = [
        ("content-type", "application/x-amz-json-1.0"),
        ("x-amz-target", "AmazonSQS.CreateQueue"),
    ];
    let input = json!({"QueueName": name, "Attributes": attributes, "tags": {"team": "shop"}});
    post(broker, &headers, &input.to_string());
}

fn sns(broker: &Broker, action: &str, attributes: &[(&str, &str)]) {
    let mut form = vec![format!("Version=2010-03-31&Action={action}")];
    for (number, (key, value)) in (1..).zip(attributes) {
        form.push(format!("Attributes.entry.{number}.key={key}"));
        form.push(format!("Attributes.entry.{number}.value={value}"));
    }
    let headers = [("content-type", "application/x-www-form-urlencoded")];
    post(broker, &headers, &form.join("&"));
}

fn subscribe(broker: &Broker, topic: &str, endpoint: &str, attributes: &[(&str, &str)]) {
    let protocol = endpoint.split_once("://").map_or("sqs", |it| it.0);
    let to = format!("TopicArn={TOPIC}:{topic}&Protocol={protocol}&Endpoint={endpoint}");
    sns(broker, &format!("Subscribe&{to}"), attributes);
}

fn tdmq(broker: &Broker, action: &str, input: &Value) {
    let headers = [
        ("content-type", "application/json"),
        ("x-tc-action", action),
        ("x-tc-version", "2020-02-17"),
    ];
    post(broker, &headers, &input.to_string());
}

/// What an application runs at startup.
fn declare_aws(broker: &Broker) {
    let (orders, dead) = (format!("{QUEUE}:orders"), format!("{QUEUE}:dead"));
    let allow = json!({"redrivePermission": "byQueue", "sourceQueueArns": [orders]});
    create_queue(
        broker,
        "dead",
        &json!({"RedriveAllowPolicy": allow.to_string()}),
    );
    let policy = json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": {"Service": ["s3.amazonaws.com", "sns.amazonaws.com"]},
        "Action": "sqs:SendMessage", "Resource": orders,
    }]});
    let attributes = json!({
        "RedrivePolicy": json!({"deadLetterTargetArn": dead, "maxReceiveCount": 4}).to_string(),
        "Policy": policy.to_string(), "VisibilityTimeout": "0", "MaximumMessageSize": "2048",
        "KmsMasterKeyId": "alias/shop", "KmsDataKeyReusePeriodSeconds": "600",
    });
    create_queue(broker, "orders", &attributes);
    let attributes = json!({
        "FifoQueue": "true", "ContentBasedDeduplication": "true", "DelaySeconds": "5",
        "DeduplicationScope": "messageGroup", "MessageRetentionPeriod": "600",
    });
    create_queue(broker, "ledger.fifo", &attributes);
    let tagged = "CreateTopic&Name=sales&Tags.member.1.Key=team&Tags.member.1.Value=shop";
    sns(broker, tagged, &[("DisplayName", "<订单> %26 more")]);
    let fifo = [("FifoTopic", "true"), ("ContentBasedDeduplication", "true")];
    sns(broker, "CreateTopic&Name=books.fifo", &fifo);
    let redrive = json!({"deadLetterTargetArn": dead}).to_string();
    let filtered = [
        ("FilterPolicy", r#"{"order":{"sum":[{"numeric":[">",5]}]}}"#),
        ("FilterPolicyScope", "MessageBody"),
        ("RedrivePolicy", &redrive),
    ];
    subscribe(broker, "sales", &orders, &filtered);
    let raw = [("RawMessageDelivery", "true")];
    subscribe(broker, "books.fifo", &format!("{QUEUE}:ledger.fifo"), &raw);
}

#[test]
fn sqs_and_sns_resources_equal_those_created_through_their_apis() {
    let (source, target) = (started(), started());
    declare_aws(&source);
    let (file, findings) = converted(
        import("aws", source.url()).args(["--server", target.url()]),
        0,
    );
    let expected = [
        "3 queues, 2 topics, 2 subscriptions and 3 links",
        "queue orders, KmsMasterKeyId: no effect",
        "the principal s3.amazonaws.com",
        "--aws-account 123456789012",
    ];
    assert_contains_all(&findings, &expected);
    let url = format!("{}/123456789012/orders", source.url());
    let link = json!({
        "direction": "inbound", "local": {"queue": "orders"}, "paused": true,
        "remote": {"kind": "sqs", "urls": [url], "region": "us-east-1"},
    });
    assert_eq!(file["links"]["sqs-orders"], link);
    apply(&target, &file);
    assert_same_resources(&source, &target);
    assert_link_moves_a_message(&source, &target);
    // Above all, this must not add a second subscription.
    declare_aws(&target);
    assert_same_resources(&source, &target);
}

#[test]
fn a_selection_includes_referenced_queues_without_links() {
    let source = started();
    declare_aws(&source);
    let select =
        |cloud, prefix| converted(import(cloud, source.url()).args(["--prefix", prefix]), 0);
    let (file, findings) = select("sqs", "ord");
    assert_eq!(names(&file["queues"]), ["dead", "orders"]);
    assert_eq!(names(&file["links"]), ["sqs-orders"]);
    assert_contains(&findings, "queue dead: no link");
    let (file, _) = select("sns", "books");
    assert_eq!(names(&file), ["queues", "subscriptions", "topics"]);
    assert_eq!(names(&file["queues"]), ["ledger.fifo"]);
    let (file, findings) = select("aws", "nothing");
    assert_eq!(file, json!({}));
    assert_contains(&findings, "check the region");
}

#[test]
fn subscriptions_that_cannot_move_are_listed_and_not_contacted() {
    let (source, hook) = (started(), Endpoint::answering(200));
    sns(&source, "CreateTopic&Name=sales", &[]);
    subscribe(&source, "sales", &format!("{}?hidden", hook.url()), &[]);
    subscribe(
        &source,
        "sales",
        "arn:aws:sqs:eu-west-1:123456789012:far",
        &[],
    );
    eventually("the source's request", TIMEOUT, || hook.posted().len() == 1);
    let (file, findings) = converted(import("sns", source.url()), 0);
    assert_eq!(names(&file), ["topics"]);
    assert_contains_all(
        &findings,
        &["/hook to sales: the endpoint must", "another region"],
    );
    assert_eq!(hook.posted().len(), 1);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn cmq_resources_equal_those_created_through_its_api() {
    let (source, target, hook) = (started(), started(), Endpoint::answering(200));
    // More than one page.
    let plain = (0..51).map(|number| json!({"QueueName": format!("q{number}")}));
    for queue in plain.chain([
        json!({
            "QueueName": "orders", "VisibilityTimeout": 7, "MsgRetentionSeconds": 900_000,
            "RewindSeconds": 800_000, "DeadLetterQueueName": "q9", "Policy": 0, "Trace": true,
            "MaxReceiveCount": 3, "Tags": [{"TagKey": "team", "TagValue": "shop"}],
        }),
        json!({"QueueName": "a", "DeadLetterQueueName": "q9", "Policy": 1, "MaxTimeToLive": 300}),
        json!({"QueueName": "b", "Transaction": 1, "FirstQueryInterval": 9, "MaxQueryCount": 2}),
    ]) {
        tdmq(&source, "CreateCmqQueue", &queue);
    }
    for input in [
        json!({
            "TopicName": "order-keys", "FilterType": 2, "SubscriptionName": "eu",
            "Protocol": "queue", "Endpoint": "q1", "BindingKey": ["eu.#"],
        }),
        json!({
            "TopicName": "tags", "MaxMsgSize": 2048, "SubscriptionName": "hook", "Protocol": "http",
            "Endpoint": hook.url(), "FilterTag": ["a", "b"], "NotifyStrategy": "BACKOFF_RETRY",
        }),
    ] {
        tdmq(&source, "CreateCmqTopic", &input);
        tdmq(&source, "CreateCmqSubscribe", &input);
    }
    let (part, _) = converted(import("cmq", source.url()).arg("--prefix=order"), 0);
    assert_eq!(names(&part["queues"]), ["orders", "q1", "q9"]);
    assert_eq!(names(&part["links"]), ["cmq-orders"]);
    let (file, findings) = converted(import("cmq", source.url()), 0);
    assert_contains_all(
        &findings,
        &["54 links", "queue b, Transaction", "--push-allow"],
    );
    apply(&target, &file);
    assert_same_resources(&source, &target);
    assert_link_moves_a_message(&source, &target);
    assert!(hook.posted().is_empty());
}

#[test]
fn profiles_give_the_credentials_and_the_region() {
    let home = tempfile::TempDir::new().unwrap();
    let printed = r#"{"Version": 1, "AccessKeyId": "AKIDprocess", "SecretAccessKey": "s"}"#;
    let config = format!(
        "[profile keys]\nregion = eu-west-1\ns3 =\n  region = r\n[profile process]\nregion = eu-west-1\n\
         credential_process = /bin/echo '{printed}'\n[profile sso]\nregion = r\nsso_session = s\n"
    );
    let keys = "[keys]\naws_access_key_id = AKIDkeys\naws_secret_access_key = s\n";
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    std::fs::write(home.path().join(".aws/config"), config).unwrap();
    std::fs::write(home.path().join(".aws/credentials"), keys).unwrap();
    let source = millrace_tests::Endpoint::writing(|_, mut stream| {
        std::io::Write::write_all(
            &mut stream,
            b"HTTP/1.1 200 -\r\ncontent-length: 2\r\n\r\n{}",
        )
    });
    let run = |profile: &str| {
        let command = import("sqs", source.url());
        let variables = ["AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
        let command = variables.into_iter().fold(command, Cli::env_remove);
        let command = command.env("HOME", home.path());
        command.env("AWS_PROFILE", profile).run()
    };
    for profile in ["keys", "process"] {
        run(profile).ok();
        let signed = &source.posted().pop().unwrap().headers["authorization"];
        assert!(signed.contains(&format!("AKID{profile}/")) && signed.contains("/eu-west-1/"));
    }
    assert!(run("sso").stderr.contains("credential_process"));
}

#[test]
fn a_rewind_period_of_tdmq_raises_the_retention() {
    let source = millrace_tests::Endpoint::writing(|request, mut stream| {
        let queue =
            json!({"QueueName": "jobs", "MsgRetentionSeconds": 30, "RewindSeconds": 86_400});
        let queues = Vec::from_iter(
            (request.headers["x-tc-action"] == "DescribeCmqQueues").then_some(queue),
        );
        let body =
            json!({"Response": {"TotalCount": queues.len(), "QueueList": queues, "TopicList": []}});
        let response = format!(
            "HTTP/1.1 200 -\r\ncontent-length: {}\r\n\r\n{body}",
            body.to_string().len()
        );
        std::io::Write::write_all(&mut stream, response.as_bytes())
    });
    let command = with_credentials(&["import", "--from", "cmq", "--endpoint", source.url()]);
    let (file, findings) = converted(command.args(["--data-endpoint", "https://cmq.invalid"]), 0);
    assert_eq!(file["queues"]["jobs"]["rewind_seconds"], 86_400);
    assert_contains(&findings, "raised to 86400 s");
}

#[test]
fn requests_are_signed_and_need_only_read_access() {
    let (_folder, tokens) = file_of_tokens(TOKEN);
    let tokens = tokens.to_str().unwrap();
    let source = Broker::start_with_flags(&["--operator-tokens", tokens]);
    let operator = |line: &str| {
        let words = line.split(' ').chain(["--token-file", tokens]);
        run(&source, &words.collect::<Vec<_>>())
    };
    operator("queue create orders");
    operator("topic create sales");
    operator("user create mover --policy viewer");
    let key = operator("key create mover --access-key --output json");
    let key: Value = serde_json::from_str(&key).unwrap();
    for (cloud, id, secret, code) in [
        (
            "aws",
            "AWS_ACCESS_KEY_ID",
            "AWS_SECRET_ACCESS_KEY",
            "UnrecognizedClient",
        ),
        (
            "cmq",
            "TENCENTCLOUD_SECRET_ID",
            "TENCENTCLOUD_SECRET_KEY",
            "AuthFailure",
        ),
    ] {
        let with_id =
            || import(cloud, source.url()).env(id, key["access_key_id"].as_str().unwrap());
        assert_contains(&with_id().run().exits(1).stderr, code);
        let signed = with_id().env(secret, key["secret_access_key"].as_str().unwrap());
        assert_contains(&converted(signed, 0).1, "1 queue, 1 topic");
    }
}

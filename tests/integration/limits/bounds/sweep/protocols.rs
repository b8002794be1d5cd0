//! Requests for the actions of SQS, SNS, CMQ and Event Grid. The actions are read from the tables
//! in the source, so that new ones are covered.

use millrace_tests::repository;
use serde_json::{Value, json};

use super::{Fill, HOLE, Route, Template};

const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:t";
const FORM: &str = "application/x-www-form-urlencoded";

/// Parameters, by a word in the names of the actions that take them. A dot goes one level down.
type Places = &'static [(&'static str, &'static str)];

const SQS: Places = &[
    ("", "QueueUrl"),
    (
        "CreateQueue",
        "QueueName tags Attributes Attributes.Policy Attributes.RedrivePolicy",
    ),
    (
        "SetQueue",
        "Attributes Attributes.Policy Attributes.RedrivePolicy Attributes.RedriveAllowPolicy Attributes.DelaySeconds",
    ),
    ("Get", "QueueName AttributeNames"),
    ("List", "QueueNamePrefix NextToken"),
    (
        "Batch",
        "Entries Entries.0.Id Entries.0.MessageBody Entries.0.ReceiptHandle",
    ),
    (
        "Send",
        "MessageBody MessageGroupId MessageAttributes MessageAttributes.a.StringValue",
    ),
    ("Receive", "MessageAttributeNames ReceiveRequestAttemptId"),
    ("Message", "ReceiptHandle"),
    ("Task", "SourceArn TaskHandle"),
    ("agQueue", "Tags TagKeys"),
    ("Permission", "Label Actions AWSAccountIds"),
];

const SNS: Places = &[
    ("", "TopicArn"),
    (
        "CreateTopic",
        "Name Attributes.entry.1.key=Policy&Attributes.entry.1.value",
    ),
    (
        "SetTopic",
        "AttributeName AttributeName=Policy&AttributeValue AttributeName=DeliveryPolicy&AttributeValue AttributeName=DisplayName&AttributeValue",
    ),
    ("Subscription", "SubscriptionArn Token NextToken"),
    (
        "SetSubscription",
        "AttributeName=FilterPolicy&AttributeValue AttributeName=RedrivePolicy&AttributeValue AttributeName=DeliveryPolicy&AttributeValue",
    ),
    (
        "Subscribe",
        "Protocol Attributes.entry.1.key=FilterPolicy&Attributes.entry.1.value Attributes.entry.1.key=RedrivePolicy&Attributes.entry.1.value Attributes.entry.1.key=DeliveryPolicy&Attributes.entry.1.value",
    ),
    (
        "Publish",
        "Message Subject MessageStructure=json&Message MessageAttributes.entry.1.Name=a&MessageAttributes.entry.1.Value.DataType=String.Array&MessageAttributes.entry.1.Value.StringValue",
    ),
    (
        "Batch",
        "PublishBatchRequestEntries.member.1.Id=a&PublishBatchRequestEntries.member.1.Message",
    ),
    ("Resource", "ResourceArn Tags.member.1.Key TagKeys.member.1"),
    (
        "Permission",
        "Label ActionName.member.1 AWSAccountId.member.1",
    ),
];

const CMQ: Places = &[
    (
        "Queue",
        "queueName searchWord deadLetterQueueName maxMsgSize",
    ),
    ("Topic", "topicName searchWord filterType"),
    (
        "ubscri",
        "subscriptionName protocol filterTag.1 bindingKey.1",
    ),
    (
        "Message",
        "queueName msgBody msgBody.1 msgTag.1 routingKey receiptHandle receiptHandle.1",
    ),
    ("Msg", "msgContent msgTag.1"),
];

/// The routes of all protocols. `listener` is the URL of the test's own server.
pub(super) fn routes(listener: &str) -> Vec<Route> {
    let mut routes = Vec::new();
    let mut add =
        |protocol: &str, actions: Vec<String>, templates: &dyn Fn(&str) -> Vec<Template>| {
            assert!(
                actions.len() > 5,
                "the actions of {protocol} were not found"
            );
            routes.extend(actions.iter().map(|action| Route {
                name: format!("{protocol} {action}"),
                templates: templates(action),
            }));
        };
    add("SQS", actions("sqs.rs", "const ACTIONS"), &sqs);
    add("SNS", actions("sns.rs", "const ACTIONS"), &|it| {
        sns(it, listener)
    });
    add("CMQ", actions("cmq.rs", "const V2"), &|it| {
        old_cmq(it, listener)
    });
    add("CMQ 3", actions("cmq.rs", "const CMQ"), &|it| {
        cmq(it, "2019-03-04", listener)
    });
    add("TDMQ", actions("cmq.rs", "const TDMQ"), &|it| {
        cmq(it, "2020-02-17", listener)
    });
    add(
        "Event Grid",
        actions("event_grid.rs", "const ACTIONS"),
        &event_grid,
    );
    routes
}

/// The first string of each row of a table.
fn actions(file: &str, table: &str) -> Vec<String> {
    let source = std::fs::read_to_string(repository().join("broker/compat/src").join(file));
    let source = source.expect("the source of a protocol");
    let rows = source
        .lines()
        .skip_while(|line| !line.contains(table))
        .skip(1);
    let rows = rows.take_while(|line| line.starts_with(' '));
    rows.filter_map(|row| Some(row.split('"').nth(1)?.to_owned()))
        .collect()
}

fn places(all: Places, action: &str) -> impl Iterator<Item = &'static str> {
    let own = all.iter().filter(move |(word, _)| action.contains(word));
    own.flat_map(|(_, places)| places.split(' '))
}

fn post(target: &str, headers: &[(&'static str, &str)], body: String, fill: Fill) -> Template {
    Template {
        method: "POST".to_owned(),
        target: target.to_owned(),
        headers: headers
            .iter()
            .map(|(name, it)| (*name, (*it).to_owned()))
            .collect(),
        body,
        fill,
        is_stream: false,
    }
}

/// The JSON text of `body` with a hole at `place`.
fn with_hole(mut body: Value, place: &str) -> String {
    let mut slot = &mut body;
    for name in place.split('.').filter(|name| !name.is_empty()) {
        slot = if name.parse::<usize>().is_ok() {
            *slot = json!([null]);
            &mut slot[0]
        } else {
            &mut slot[name]
        };
    }
    *slot = json!(HOLE);
    body.to_string().replace(&format!("\"{HOLE}\""), HOLE)
}

/// Forms with the parameters `base`: one with a hole for each of `places`, and one for more pairs.
fn forms(target: &str, base: &str, places: impl Iterator<Item = &'static str>) -> Vec<Template> {
    let form = |body, fill| post(target, &[("content-type", FORM)], body, fill);
    let mut templates = vec![form(format!("{base}&{HOLE}"), Fill::FormPairs)];
    templates.extend(places.map(|place| {
        let others = base
            .split('&')
            .filter(|pair| pair.split('=').next() != place.rsplit('&').next());
        let others = others.collect::<Vec<_>>().join("&");
        form(format!("{others}&{place}={HOLE}"), Fill::FormValue)
    }));
    templates
}

fn sqs(action: &str) -> Vec<Template> {
    let target = format!("AmazonSQS.{action}");
    let headers = [
        ("x-amz-target", &*target),
        ("content-type", "application/x-amz-json-1.0"),
    ];
    let base = json!({"QueueUrl": "q", "QueueName": "q", "MessageBody": "m", "Label": "l"});
    let query = format!("Version=2012-11-05&Action={action}&QueueUrl=q");
    let mut templates = forms("/", &query, ["QueueUrl"].into_iter());
    for place in places(SQS, action).chain([""]) {
        let body = with_hole(base.clone(), place);
        templates
            .extend([Fill::Json, Fill::Quoted].map(|fill| post("/", &headers, body.clone(), fill)));
    }
    templates
}

fn sns(action: &str, listener: &str) -> Vec<Template> {
    let base = format!(
        "Version=2010-03-31&Action={action}&TopicArn={TOPIC}&ResourceArn={TOPIC}&Name=t&Message=m\
         &SubscriptionArn={TOPIC}:s&Protocol=http&Endpoint={listener}/"
    );
    let mut templates = forms("/", &base, places(SNS, action));
    if action == "Subscribe" {
        templates.push(post(
            "/",
            &[("content-type", FORM)],
            base + HOLE,
            Fill::UrlPath,
        ));
    }
    templates
}

fn old_cmq(action: &str, listener: &str) -> Vec<Template> {
    let base = format!(
        "Action={action}&queueName=q&topicName=t&subscriptionName=c&msgBody=m&pollingWaitSeconds=0\
         &protocol=http&endpoint={listener}/"
    );
    let mut templates = forms("/v2/index.php", &base, places(CMQ, action));
    if action == "Subscribe" {
        templates.push(post(
            "/v2/index.php",
            &[("content-type", FORM)],
            base + HOLE,
            Fill::UrlPath,
        ));
    }
    templates
}

fn cmq(action: &str, version: &str, listener: &str) -> Vec<Template> {
    let headers = [
        ("x-tc-action", action),
        ("x-tc-version", version),
        ("content-type", "application/json"),
    ];
    let base = json!({"QueueName": "q", "TopicName": "t", "SubscriptionName": "c", "Protocol": "http", "Endpoint": listener});
    let capitals = places(CMQ, action).map(|place| place[..1].to_uppercase() + &place[1..]);
    let bodies = capitals
        .chain([String::new()])
        .map(|place| with_hole(base.clone(), &place));
    bodies
        .map(|body| post("/", &headers, body, Fill::Json))
        .collect()
}

fn event_grid(action: &str) -> Vec<Template> {
    let (_, verb) = action.split_once(':').expect("a protocol and a verb");
    let (place, base, places) = match verb {
        "publish" => {
            let event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t"});
            ("t", event, &["", "data", "id", "extension"][..])
        }
        _ => (
            "t/eventsubscriptions/s",
            json!({}),
            &["", "lockTokens", "lockTokens.0"][..],
        ),
    };
    let headers = [("content-type", "application/cloudevents+json")];
    let target = format!("/topics/{place}:{verb}");
    let in_head = |target: String| post(&target, &headers, String::new(), Fill::Head);
    let mut templates = vec![
        in_head(format!("/topics/{HOLE}{place}:{verb}")),
        in_head(format!("{target}?maxEvents={HOLE}")),
    ];
    // A receive reads no body, and would wait for events.
    let places = places.iter().filter(|_| verb != "receive");
    templates.extend(places.map(|place| {
        post(
            &target,
            &headers,
            with_hole(base.clone(), place),
            Fill::Json,
        )
    }));
    templates
}

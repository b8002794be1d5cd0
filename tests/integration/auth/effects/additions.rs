//! Every route and setting that was added since 0.1.0, with the rights for what it can achieve. A new
//! one fails the first test until it has a row.

use std::collections::BTreeSet;

use millrace_tests::{Broker, Endpoint, eventually};
use serde_json::{Value, json};

use super::caller::{Caller, allow, deny};
use crate::jobs::push;
use crate::scene::gate_text;

/// What an addition can do beyond the action of its route, which the gateway's matrix checks.
enum Reach {
    /// Nothing, for this reason.
    Own(&'static str),
    /// What this action allows. The request must be refused to a user who is denied only that.
    Needs(&'static str, &'static str, &'static str, fn(&str) -> Value),
}

use Reach::{Needs, Own};

const IN: &str = "/v1/links/in";
const OUT: &str = "/v1/links/out";
const NEW: &str = "/v1/links/new";

fn inbound(url: &str, more: &Value) -> Value {
    let config = json!({"direction": "inbound", "local": {"queue": "pay"}, "paused": true,
        "remote": {"urls": [url], "queue": "far"}});
    with(config, more)
}

fn outbound(url: &str, more: &Value) -> Value {
    let config = json!({"direction": "outbound", "local": {"topic": "t"}, "paused": true,
        "remote": {"urls": [url], "topic": "far"}});
    with(config, more)
}

fn with(mut config: Value, more: &Value) -> Value {
    let fields = more.as_object().cloned().unwrap_or_default();
    config.as_object_mut().unwrap().extend(fields);
    config
}

fn jq() -> Value {
    json!([{"name": "jq", "version": "1.1.0", "config": {"expression": "."}}])
}

fn letter(queue: &str) -> Value {
    let letter = json!({"queue": queue, "sequence": 1, "reason": "rejected", "receives": 1,
        "dead_at": "2026-01-01T00:00:00Z"});
    let event = json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t"});
    json!({"origin": "o", "items": [{"sequence": 1, "event": event, "dead_letter": letter}]})
}

/// The names are those of operations, and of fields as `Schema.field`.
#[rustfmt::skip]
const ADDITIONS: &[(&str, Reach)] = &[
    ("diagnose_all", Own("it leaves out the resources that the caller may not read")),
    ("QueueConfig.paused QueueConfig.max_leased QueueConfig.max_leased_per_key", Own("they delay the deliveries of the queue, as `delay_seconds` does")),
    ("CloudEvent.deduplicationid CloudEvent.deliverat CloudEvent.expirytime CloudEvent.partitionkey CloudEvent.priority CloudEvent.routingkey CloudEvent.tags CloudEvent.traceparent CloudEvent.tracestate", Own("0.1.0 accepted these attributes without listing them")),
    ("ReceiveBody.max_per_key NackBody.reason",
        Own("they narrow a receive, and describe a failure")),
    ("ReceiveBody.untried", Own("it narrows a receive")),
    ("put_link LinkConfig.direction LinkConfig.local", Needs("queue:send", "PUT", NEW, |it| inbound(it, &json!({})))),
    ("LinkConfig.remote LinkConfig.start", Needs("topic:peek", "PUT", NEW, |it| outbound(it, &json!({"start": {"sequence": 1}})))),
    ("put_link", Needs("subscription:put", "PUT", NEW, |it| outbound(it, &json!({})))),
    ("LinkConfig.dead_letter", Needs("queue:receive", "PUT", IN, |it| inbound(it, &json!({"dead_letter": "mine"})))),
    ("LinkConfig.dead_letter", Needs("queue:send", "PUT", OUT, |it| outbound(it, &json!({"dead_letter": "mine"})))),
    ("LinkConfig.plugins", Needs("topic:publish", "PUT", OUT, |it| outbound(it, &json!({"plugins": jq()})))),
    ("LinkConfig.plugins", Needs("plugin:use", "PUT", NEW, |it| outbound(it, &json!({"plugins": jq()})))),
    ("LinkConfig.filter", Needs("topic:publish", "PUT", OUT, |it| outbound(it, &json!({"filter": {"tags": ["a"]}})))),
    ("RedoBody.plugins", Needs("plugin:use", "POST", "/v1/topics/t/subscriptions/s/redo", |_| json!({"from": {"sequence": 1}, "plugins": jq(), "dry_run": true}))),
    ("LinkConfig.dead_letter", Needs("queue:receive", "PUT", "/v1/queues/fed", |_| json!({"max_message_bytes": 1}))),
    ("LinkConfig.dead_letter", Needs("topic:peek", "PUT", "/v1/topics/fed", |_| json!({"schema": false}))),
    ("LinkConfig.on_failure", Needs("topic:peek", "GET", "/v1/topics/t/subscriptions/link.out/parked", |_| Value::Null)),
    ("ImportedLetter.queue", Needs("topic:publish", "POST", "/v1/queues/pay/import", |_| letter("link.out"))),
    ("search_queue", Needs("topic:peek", "POST", "/v1/queues/link.out/search", |_| json!({}))),
    ("SubscriptionConfig.plugins", Needs("plugin:use", "PUT", "/v1/topics/t/subscriptions/new", |_| json!({"to": {"queue": "mine"}, "plugins": jq()}))),
    ("Canary.plugins", Needs("plugin:use", "PUT", "/v1/topics/t/subscriptions/s", |_| json!({"to": {"queue": "mine"}, "canary": {"plugins": jq(), "share_percent": 5}}))),
    ("Deploy.plugins", Needs("plugin:use", "POST", "/v1/topics/t/subscriptions/s/deployments", |_| json!({"plugins": jq()}))),
    ("Backtest.plugins", Needs("plugin:use", "POST", "/v1/topics/t/subscriptions/s/backtests", |_| json!({"plugins": jq()}))),
    ("Canary.to", Needs("queue:send", "PUT", "/v1/topics/t/subscriptions/s", |_| json!({"to": {"topic": "fed"}, "canary": {"plugins": jq(), "to": {"queue": "pay"}, "share_percent": 5}}))),
    ("Deploy.to", Needs("topic:publish", "POST", "/v1/topics/t/subscriptions/s/deployments", |_| json!({"plugins": jq(), "to": {"topic": "fed"}}))),
    ("Backtest.to", Needs("topic:publish", "POST", "/v1/topics/t/subscriptions/s/backtests", |_| json!({"plugins": jq(), "to": {"topic": "fed"}}))),
    ("redrive_dead_letters LetterRedrive.to", Needs("queue:receive", "POST", "/v1/queues/pay/dead-letters/redrive", |_| json!({"to": "mine"}))),
    ("LetterRedrive.to", Needs("queue:send", "POST", "/v1/queues/pay/dead-letters/redrive", |_| json!({"to": "mine"}))),
    ("import_messages ImportedMessage.dead_letter ImportedLetter.queue", Needs("queue:put", "POST", "/v1/queues/pay/import", |_| letter("mine"))),
    ("import_parked", Needs("topic:publish", "POST", "/v1/topics/t/subscriptions/s/parked/import", |_| json!({"origin": "o", "items": []}))),
    ("PluginStateItem.due_at PluginStateItem.attributes", Needs("queue:send", "POST", "/v1/topics/t/subscriptions/cursor/state", |_| json!({"items": [{"key": "a", "due_at": "2030-01-01T00:00:00Z"}]}))),
    ("PluginStateBody.cancel_timers PluginStateBody.dry_run", Own("it does less than a reset")),
    ("Deploy.use_version", Needs("queue:send", "POST", "/v1/topics/t/subscriptions/two/deployments", |_| json!({"use_version": 1, "mode": "shadow"}))),
    ("Backtest.use_version", Needs("queue:send", "POST", "/v1/topics/t/subscriptions/two/backtests", |_| json!({"use_version": 1}))),
    ("RedoBody.use_version", Needs("queue:send", "POST", "/v1/topics/t/subscriptions/two/redo", |_| json!({"from": {"sequence": 1}, "use_version": 1, "dry_run": true}))),
    ("ReasonBody.use_version", Needs("queue:send", "POST", "/v1/topics/t/subscriptions/two/deployments/latest/rollback", |_| json!({"use_version": 1}))),
    ("Deploy.filter Canary.filter Deploy.adopt_timers ReasonBody.adopt_timers", Own("they need what a `PUT` of the subscription does, which can have the same effect")),
    ("Deploy.fallback Deploy.steps Canary.fallback Canary.steps", Own("they choose between two versions that their author may deploy")),
    ("Backtest.filter Backtest.fire_pending list_redo_consumed", Own("they need `topic:peek`, and deliver nothing")),
    ("RedoBody.to_time RedoBody.waiting_only", Own("they narrow a redo")),
    ("list_versions list_admission_versions", Own("they show configurations, as the history does")),
    ("PluginStateBody.import PluginStateImport.id PluginStateImport.part PluginStateImport.last PluginStateItem.set_by", Own("each part needs what the same items need without them")),
    ("ReceiveBody.ack", Needs("queue:ack", "POST", "/v1/queues/pay/receive", |_| json!({"ack": ["x"], "wait_seconds": 0}))),
    ("LinkRemote.urls LinkRemote.ca LinkRemote.endpoint Push.ca Push.headers", Own("stored secrets do not follow a change")),
    ("LinkRemote.kind LinkRemote.queue LinkRemote.topic", Own("they cannot be changed")),
    ("LinkRemote.credentials LinkRemote.credentials_expire_at LinkRemote.region", Own("they say who the link is at the other end")),
    ("LinkConfig.paused LinkConfig.on_demand LinkConfig.max_per_second LinkConfig.on_failure LinkConfig.deduplication_seconds delete_link", Own("they change when events pass, and not where to")),
    ("FilterConfig.absence", Own("it is part of a filter, and needs what any change of one does")),
    ("LinkConfig.drop_oldest", Own("the link needs `queue:send`, and any send drops messages of such a queue")),
    ("get_link list_links", Own("texts that can quote an event need `peek`, see below")),
    ("link_to_queue link_to_topic LinkBatch.events LinkBatch.head LinkBatchHead.after LinkBatchHead.cluster LinkBatchHead.sequences LinkBatchHead.stream LinkBatchHead.time", Own("they are a send, within its limits")),
    ("release ReleaseBody.receipts", Own("it does less than a nack")),
    ("search_topic count_dead_letters list_push_attempts purge_dead_letters", Own("their actions are `peek` and `purge`")),
    ("QueueSearch.after QueueSearch.dead_letter QueueSearch.filter QueueSearch.from_time QueueSearch.limit QueueSearch.to_time TopicSearch.after TopicSearch.filter TopicSearch.from_time TopicSearch.limit TopicSearch.to_time", Own("they narrow a search")),
    ("LetterSearch.after LetterSearch.dead_letter LetterSearch.filter LetterSearch.from_time LetterSearch.to_time LetterRedrive.after LetterRedrive.dead_letter LetterRedrive.filter LetterRedrive.from_time LetterRedrive.to_time LetterConditions.detail LetterConditions.queue LetterConditions.reason LetterConditions.sequences LetterConditions.to_sequence", Own("a selection needs `peek`")),
    ("MessageImport.items MessageImport.origin ImportedMessage.deliver_at ImportedMessage.event ImportedMessage.leased_until ImportedMessage.sequence ImportedLetter.dead_at ImportedLetter.detail ImportedLetter.first_received_at ImportedLetter.reason ImportedLetter.receives ImportedLetter.sequence", Own("they describe imported messages")),
    ("ParkedImport.items ParkedImport.origin ImportedParked.code ImportedParked.event ImportedParked.parked_at ImportedParked.plugin ImportedParked.reason ImportedParked.sequence", Own("they describe imported events")),
    ("dry_run DryRunBody.requests DryRunRequest.account DryRunRequest.body DryRunRequest.method DryRunRequest.path", Own("each request keeps the caller's rights, and changes nothing")),
    ("DryRunBody.plan", Own("it needs `get` on every resource that a request needs a right for, and reads no event")),
    ("DryRunBody.impact ImpactRequest.topic ImpactRequest.subscription ImpactRequest.last", Own("its backtest needs `topic:peek` and `plugin:use`, as any does")),
    ("deploy_admission promote_admission roll_back_admission TopicConfig.admission_canary get_admission_deployment list_admission_deployments show_admission_permissions", Own("they are the topic's `put` and `get`, with `plugin:use`")),
    ("open_change OpenChangeBody.members MemberBody.topic MemberBody.subscription MemberBody.config", Needs("queue:send", "POST", "/v1/changes", |_| json!({"members": [{"topic": "t", "subscription": "new", "config": {"to": {"queue": "pay"}}}]}))),
    ("OpenChangeBody.after OpenChangeBody.reviewed OpenChangeBody.project OpenChangeBody.reason ChangeReason.reason MemberBody.version MemberBody.record", Own("they are preconditions and labels, as a `PUT` has")),
    ("OpenChangeBody.rollout OpenChangeBody.hand_over CursorName.topic CursorName.subscription ChangeRollout.accept ChangeRollout.mode ChangeRollout.share_percent ChangeRollout.steps ChangeRollout.guard ChangeRollout.fallback ChangeRollout.step_seconds_max", Own("they choose between two sides that their author may write")),
    ("list_routing_changes get_change promote_change roll_back_change close_change", Own("they need rights on the members, see `catalog::projects::changes`")),
    ("Deploy.step_seconds_max Canary.step_seconds_max Canary.accept", Own("they shape the guard of a version that their author may deploy")),
    ("ChangeReason.accept ChangeRollout.urgent", Own("they restore the author's own routing; a trial in the way goes back to its old side, and can be repeated")),
    ("get_change_impact DryRunBody.review ReviewRequest.accept ReviewRequest.last ReviewRequest.members ReviewRequest.now ReviewRequest.project ReviewedMember.removed ReviewedMember.rollout ReviewedMember.subscription ReviewedMember.switch ReviewedMember.topic", Own("events are compared only with `topic:peek` and `plugin:use`, see `catalog::projects::verdicts`")),
    ("RolloutOptions.accept RolloutOptions.adopt_timers RolloutOptions.fallback RolloutOptions.guard RolloutOptions.mode RolloutOptions.reason RolloutOptions.share_percent RolloutOptions.state RolloutOptions.step_seconds_max RolloutOptions.steps", Own("they only shape a verdict")),
    ("redo_change ChangeRedo.after ChangeRedo.dry_run ChangeRedo.from ChangeRedo.include_consumed", Own("it needs the rights of a redo of each affected subscription, see `catalog::projects::redos`")),
    ("redo_subscription ChangeRedo.role ChangeRedo.append ChangeRedo.partial ChangeRedo.limit", Own("they select or order the corrections of a redo, with its rights")),
    ("ChangeRedo.destroy ChangeRedo.admission", Own("they need `queue:purge` and `topic:peek`, see `catalog::projects::redos`")),
    ("list_exits QueueConfig.history", Own("a history has no event data, and names only what its reader may `get`")),
    ("resend ResendRequest.after ResendRequest.dry_run ResendRequest.from_time ResendRequest.to_time ResendRequest.topics ResendRequest.sequence ResendRequest.limit ResendRequest.new_ids ResendRequest.resume", Own("only events that the queue got go there again, as the routing in force sends them")),
    ("ResendRequest.filter ResendRequest.admission ResendRequest.acked_from ResendRequest.acked_to", Own("they need `topic:peek` or `queue:peek`, see `rollout::resends`")),
    ("RewindBody.until RewindBody.dry_run", Own("they narrow a rewind")),
    ("PluginBinding.lookups Candidate.lookups Trial.lookups get_lookup_version", Own("they need `lookup:use`, see `plugins::lookups::rights`")),
    ("get_all_plugin_logs", Own("it needs the same rights as the log of each version")),
    ("get_lookup list_lookups", Own("they show no rows, and only count the users that the caller may not read")),
    ("put_lookup_version delete_lookup_version", Own("they change no version that a stage pins")),
    ("Admission.then", Own("they need `plugin:use`, as a single plugin does")),
    ("Push.oauth PushOAuth.token_url PushOAuth.client_id PushOAuth.client_secret PushOAuth.scope PushOAuth.audience PushOAuth.client_auth PushOAuth.ca", Own("the secret and its tokens do not follow a change of either URL")),
    ("QueueConfig.ignore_unknown_parameters TopicConfig.ignore_unknown_parameters", Own("they change which requests are well-formed, and not who may make them")),
    ("PushOAuth.resource PushOAuth.form", Own("they go to the token URL that the secret is for, as `scope` does")),
    ("Push.topic", Needs("topic:publish", "PUT", "/v1/queues/new", |_| json!({"push": {"topic": "t"}}))),
    ("Push.reply PushReply.topic", Needs("topic:publish", "PUT", "/v1/queues/new", |url| json!({"push": {"url": url, "reply": {"topic": "t"}}}))),
    ("Push.reject_statuses", Own("it makes dead letters sooner, as `max_receives` does")),
    ("retry_now RetryBody.sequence", Own("it ends delays, and moves no message to another queue")),
    ("sync_time", Own("it reveals nothing, and ends no lease or retention")),
    ("get_scrubs order_scrub ScrubBody.now ScrubBody.within_seconds ScrubBody.off", Own("they reveal no data, and remove only bytes that were deleted before")),
    ("erase ErasureRequest.after ErasureRequest.allow_broad ErasureRequest.dry_run ErasureRequest.filter ErasureRequest.from_time ErasureRequest.mentions ErasureRequest.queues ErasureRequest.reference ErasureRequest.sequences ErasureRequest.to_time ErasureRequest.topics", Own("they need `erase` and `peek` at each place, see `messaging::erasure::rights`")),
    ("delete_rewindable", Own("its action is `purge`, and it deletes less than a purge")),
    ("get_lookup_shape", Own("it needs `lookup:use`, as the rows do")),
    ("AccountLimits.lookup_bytes", Own("it only lowers a limit, and accounts are the operator's")),
    ("NotifierConfig.built_in_alarms", Needs("alarm:put", "PUT", "/v1/notifiers/all", |_| json!({"queue": "mine", "built_in_alarms": true}))),
    ("can_stop_member", Own("it shows no more than the status of the cluster")),
    ("list_webhook_refusals", Own("it has counts and error codes, and nothing of a delivery")),
    ("receive_webhook", Own("whoever set its secret may publish")),
    ("TopicConfig.webhook IncomingWebhook.scheme IncomingWebhook.secrets IncomingWebhook.hmac", Needs("topic:publish", "PUT", "/v1/topics/t", |_| json!({"webhook": {"scheme": "github", "secrets": ["s"]}}))),
    ("WebhookHmac.algorithm WebhookHmac.encoding WebhookHmac.header WebhookHmac.id_from WebhookHmac.message WebhookHmac.prefix WebhookHmac.timestamp_header WebhookHmac.type_from WebhookHmac.separator WebhookHmac.timestamp_prefix WebhookHmac.attributes WebhookHmac.challenge HmacChallenge.type HmacChallenge.token_from", Needs("topic:publish", "PUT", "/v1/topics/t", |_| json!({"webhook": {"scheme": "hmac", "hmac": {"header": "h"}}}))),
    ("preview preview_admission start_admission_backtest stop_admission_backtest get_admission_backtest list_admission_backtests", Own("they need `topic:peek`")),
    ("set_balancing drain_member cancel_drain cancel_replica_move end_hold get_cluster_plan BalancingBody.copy_mib_per_second BalancingBody.dead_after_seconds BalancingBody.groups BalancingBody.paused BalancingBody.replicas CancelMoveBody.group MoveBody.partition MoveBody.topic", Own("they change where data is, and not who gets it")),
    ("QueueConfig.fifo QueueConfig.partitions QueueConfig.max_partitions RedoBody.accept RedoBody.ids ConvertBody.own_account", Own("they reveal, send and delete nothing more")),
    ("ResourceStatement.except ResourceStatement.not_from ResourceStatement.tls", Own("they are part of a policy, which needs `put_policy`")),
];

/// The operations of an API description, and the fields of their requests.
fn inputs(api: &Value) -> BTreeSet<String> {
    let (mut names, mut seen, mut open) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    let paths = api["paths"].as_object().unwrap().values();
    for operation in paths.flat_map(|it| it.as_object().unwrap().values()) {
        if let Some(name) = operation["operationId"].as_str() {
            names.insert(name.to_owned());
            open.push((name, &operation["requestBody"]));
        }
    }
    while let Some((owner, node)) = open.pop() {
        if let Some(name) = node["$ref"].as_str().and_then(|it| it.rsplit('/').next()) {
            open.extend(
                seen.insert(name)
                    .then(|| (name, &api["components"]["schemas"][name])),
            );
            continue;
        }
        open.extend(node.as_array().into_iter().flatten().map(|it| (owner, it)));
        for (key, value) in node.as_object().into_iter().flatten() {
            let Some(fields) = value.as_object().filter(|_| key == "properties") else {
                open.push((owner, value));
                continue;
            };
            for (field, schema) in fields.iter().filter(|(_, it)| it["readOnly"] != true) {
                names.insert(format!("{owner}.{field}"));
                open.push((owner, schema));
            }
        }
    }
    names
}

#[test]
fn every_addition_has_a_row() {
    let first = serde_json::from_str(include_str!("../../../release/0.1.0/openapi.json")).unwrap();
    let present = Broker::start().client().get("/openapi.json").json();
    let added = &inputs(&present) - &inputs(&first);
    let is_explained = |it: &&(&str, Reach)| !matches!(it.1, Own(""));
    let listed = ADDITIONS
        .iter()
        .filter(is_explained)
        .flat_map(|it| it.0.split(' '));
    let listed = BTreeSet::from_iter(listed.map(str::to_owned));
    assert_eq!(Vec::from_iter(added.symmetric_difference(&listed)), [""; 0]);
}

fn set_up(operator: &Caller, url: &str) {
    for path in ["queues/pay", "queues/mine", "topics/t"] {
        operator.create(&format!("/v1/{path}"), &json!({}));
    }
    operator.create(
        "/v1/topics/t/subscriptions/s",
        &json!({"to": {"queue": "mine"}}),
    );
    operator.create(
        "/v1/topics/t/subscriptions/cursor",
        &json!({"run": "from_events", "to": {"queue": "mine"}}),
    );
    let two = "/v1/topics/t/subscriptions/two";
    operator.create(two, &json!({"plugins": jq(), "to": {"queue": "mine"}}));
    let second = json!({"plugins": jq(), "to": {"queue": "pay"}});
    operator.put(two, &second).expect(200);
    operator
        .post("/v1/topics/t/messages", &json!(1))
        .expect(200);
    for (path, mut config) in [
        (IN, inbound(url, &json!({}))),
        (OUT, outbound(url, &json!({}))),
    ] {
        config["remote"]["credentials"] = json!({"token": "stored"});
        operator.create(path, &config);
    }
    for kind in ["queue", "topic"] {
        operator.create(&format!("/v1/{kind}s/fed"), &json!({}));
        let more = json!({"local": {kind: "fed"}, "dead_letter": "mine"});
        operator.create(&format!("/v1/links/{kind}"), &inbound(url, &more));
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn no_addition_passes_a_deny() {
    let (broker, endpoint) = (push::broker(), Endpoint::answering(503));
    for (at, (names, reach)) in ADDITIONS.iter().enumerate() {
        let Needs(action, method, path, body) = reach else {
            continue;
        };
        let operator =
            Caller::operator(&broker).new_account(&format!("{:012}", at + 1), &json!({}));
        set_up(&operator, endpoint.url());
        let body = body(endpoint.url());
        let denied = operator.user("denied", &[allow("*", "*"), deny(action, "*")]);
        let response = denied.call(method, path, &body);
        let text = response.text();
        assert!(
            response.status == 403 && text.contains(action),
            "{names}: {text}"
        );
        let response = operator
            .user("allowed", &[allow("*", "*")])
            .call(method, path, &body);
        assert!(response.status < 300, "{names}: {}", response.text());
    }
}

#[test]
fn a_buffer_shows_its_link_only_to_those_who_may_use_the_queue() {
    let (broker, endpoint) = (push::broker(), Endpoint::answering(503));
    let operator = Caller::operator(&broker);
    set_up(&operator, endpoint.url());
    let stranger = operator.user("stranger", &[allow("topic:get", "*")]);
    let path = "/v1/queues/link.out/messages";
    stranger.post(path, &json!(1)).refused(403, "forbidden");
    operator.post(path, &json!(1)).refused(409, "in_use");
}

#[test]
fn the_parked_events_and_log_of_a_link_need_more_than_subscription_permissions() {
    let (broker, endpoint) = (push::broker(), Endpoint::answering(503));
    let operator = Caller::operator(&broker);
    set_up(&operator, endpoint.url());
    let mut plugins = jq();
    plugins[0]["config"]["expression"] = "debug".into();
    let config = outbound(
        endpoint.url(),
        &json!({"paused": false, "plugins": plugins}),
    );
    operator.put(OUT, &config).expect(200);
    let topic = "/v1/topics/t/messages";
    operator.post(topic, &json!("4111 1111")).expect(200);
    let log = "/v1/plugins/jq/versions/1.1.0/logs";
    let shows = |caller: &Caller| caller.read(log).to_string().contains("4111 1111");
    let most = std::time::Duration::from_secs(120);
    eventually("the line", most, || shows(&operator));
    let user = operator.user("user", &[allow("subscription:* plugin:get", "*")]);
    assert!(!shows(&user));
    let user = operator.user("unlinked", &[allow("*", "*"), deny("link:put", "*")]);
    let from = json!({"from": {"sequence": 1}});
    let changes = [
        ("topics/t/subscriptions/link.out/parked/purge", json!({})),
        ("topics/t/subscriptions/link.out/redo", from),
        ("queues/pay/import", letter("link.out")),
        ("queues/pay/import", letter("link.topic")),
        ("queues/pay/import", letter("link.later")),
    ];
    for (path, body) in changes {
        let path = format!("/v1/{path}");
        user.post(&path, &body).refused(403, "forbidden");
        let response = operator.post(&path, &body);
        assert!(response.status < 300, "{path}: {}", response.text());
    }
    let redrive = "/v1/topics/t/subscriptions/link.out/parked/redrive";
    user.post(redrive, &json!({})).expect(200);
    let stranger = operator.user("stranger", &[allow("*:get", "*")]);
    stranger.post(redrive, &json!({})).refused(403, "forbidden");
    let state = "/v1/topics/t/subscriptions/link.out/state";
    let reset = json!({"reset": true});
    user.post(state, &reset).refused(403, "forbidden");
}

#[test]
fn an_operator_replays_the_events_of_a_link_but_skips_none() {
    let (broker, endpoint) = (push::broker(), Endpoint::answering(503));
    let operator = Caller::operator(&broker);
    set_up(&operator, endpoint.url());
    let pause = |paused: bool| {
        let config = outbound(endpoint.url(), &json!({"paused": paused}));
        operator.put(OUT, &config).expect(200);
    };
    let publish = || {
        operator
            .post("/v1/topics/t/messages", &json!(1))
            .expect(200);
    };
    let cursor = || operator.read("/v1/topics/t/subscriptions/link.out/cursor");
    pause(false);
    publish();
    publish();
    let most = std::time::Duration::from_secs(120);
    eventually("both are processed", most, || cursor()["lag"] == 0);
    pause(true);
    publish();
    let next = cursor()["next"].as_u64().unwrap();

    let user = operator.user("unlinked", &[allow("*", "*"), deny("link:put", "*")]);
    let path = "/v1/topics/t/subscriptions/link.out/replay";
    let from = |sequence: u64| json!({"from": {"sequence": sequence}});
    user.post(path, &from(next + 1)).refused(403, "forbidden");
    user.post(path, &from(next - 2)).expect(200);
    // The replay in progress may be the repair of a loss.
    user.post(path, &from(next - 1)).refused(403, "forbidden");
    let shorter = json!({"from": {"sequence": next - 2}, "to": next - 2});
    user.post(path, &shorter).refused(403, "forbidden");
    assert_eq!(cursor()["next"], next - 2);
    operator.post(path, &from(next + 1)).expect(200);
}

#[test]
fn held_and_parked_timers_need_the_permission_to_send() {
    let broker = push::broker();
    let operator = Caller::operator(&broker);
    operator.create("/v1/topics/t", &json!({}));
    operator.create("/v1/queues/q", &json!({}));
    let config = json!({"run": "from_events", "to": {"queue": "q"}});
    operator.create("/v1/topics/t/subscriptions/s", &config);
    let user = operator.user(
        "ann",
        &[allow("subscription:put topic:put topic:publish", "*")],
    );
    let state = "/v1/topics/t/subscriptions/s/state";
    let value = json!({"items": [{"key": "a", "value": "x"}]});
    user.post(state, &value).expect(200);
    let timer = json!({"items": [{"key": "a", "due_at": "2090-01-01T00:00:00Z"}]});
    operator.post(state, &timer).expect(200);
    user.post(state, &value).refused(403, "forbidden");
    let parked = |kind: &str| {
        let event = json!({"specversion": "1.0", "id": "1", "type": kind, "subject": "a",
            "source": "/topics/t/subscriptions/s"});
        json!({"origin": kind, "items": [{"sequence": 1, "event": event, "code": "c",
            "reason": "r", "parked_at": "2026-01-01T00:00:00Z"}]})
    };
    let (import, timer) = (
        "/v1/topics/t/subscriptions/s/parked/import",
        parked("millrace.timer"),
    );
    user.post(import, &parked("order")).expect(200);
    user.post(import, &timer).refused(403, "forbidden");
    operator.post(import, &timer).expect(200);
}

#[test]
fn failures_quote_events_only_to_those_who_may_peek() {
    const CARD: &str = "4111 1111";
    let broker = push::broker();
    let endpoint = Endpoint::writing(|_, mut stream| {
        let response = format!("HTTP/1.1 400 -\r\ncontent-length: 9\r\n\r\n{CARD}");
        std::io::Write::write_all(&mut stream, response.as_bytes())
    });
    let operator = Caller::operator(&broker);
    set_up(&operator, endpoint.url());
    let running = outbound(endpoint.url(), &json!({"paused": false}));
    operator.put(OUT, &running).expect(200);
    let mut plugins = jq();
    plugins[0]["config"]["expression"] = "tonumber".into();
    let config = json!({"to": {"queue": "pay"}, "run": "from_events", "on_failure": "stop",
        "plugins": plugins});
    operator.create("/v1/topics/t/subscriptions/cards", &config);
    operator
        .post("/v1/topics/t/messages", &json!(CARD))
        .expect(200);
    let redo = json!({"from": {"sequence": 2}, "plugins": plugins});
    operator
        .post("/v1/topics/t/subscriptions/s/redo", &redo)
        .expect(202);
    let viewer = operator.user("viewer", &[allow("*:get *:list", "*")]);
    for path in [
        OUT,
        "/v1/topics/t/subscriptions/cards/cursor",
        "/v1/queues/pay/diagnosis",
        "/v1/topics/t/subscriptions/s/redo",
    ] {
        eventually(path, super::SOON, || {
            operator.get(path).text().contains(CARD)
        });
        assert!(!viewer.get(path).with(200).text().contains(CARD), "{path}");
    }
    assert!(!broker.log().contains(CARD));
}

#[test]
fn an_admission_plugin_that_can_make_dead_letters_needs_peek() {
    let (broker, endpoint) = (push::broker(), Endpoint::answering(503));
    let operator = Caller::operator(&broker);
    set_up(&operator, endpoint.url());
    let denied = operator.user("denied", &[allow("*", "*"), deny("topic:peek", "*")]);
    let gate = wat::parse_str(gate_text('r')).unwrap();
    let headers = [("content-type", "application/wasm")];
    operator
        .send("PUT", "/v1/plugins/gate/versions/1", &headers, Some(&gate))
        .expect(201);
    let deployment = json!({"plugin": {"name": "gate", "version": "1", "config": {}}});
    let response = denied.post("/v1/topics/fed/admission/deployments", &deployment);
    assert!(response.with(403).text().contains("topic:peek"));
}

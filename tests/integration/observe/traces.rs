//! Spans of requests, as a collector of traces gets them.

use std::time::Duration;

use millrace_tests::{Broker, Client, Endpoint, closed_address, eventually};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::json;

use crate::scene::{queue, shipped, subscribe, topic, upload};

const SOON: Duration = Duration::from_secs(20);

/// The trace of a producer, and that of a consumer, each with a span.
const PRODUCER: [&str; 2] = ["0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"];
const CONSUMER: [&str; 2] = ["4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"];

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The spans that came.
fn spans(collector: &Endpoint) -> Vec<Span> {
    let batches = collector.posted().into_iter().map(|posted| {
        ExportTraceServiceRequest::decode(&*posted.bytes).expect("what OTLP has for spans")
    });
    let resources = batches.flat_map(|batch| batch.resource_spans);
    let scopes = resources.flat_map(|resource| resource.scope_spans);
    scopes.flat_map(|scope| scope.spans).collect()
}

fn attribute(span: &Span, name: &str) -> Option<Value> {
    let named = span.attributes.iter().find(|it| it.key == name);
    named.and_then(|it| it.value.clone()?.value)
}

fn text(value: &str) -> Option<Value> {
    Some(Value::StringValue(value.to_owned()))
}

/// Sends a request that belongs to a trace.
fn post(client: &Client, path: &str, [trace, span]: [&str; 2], body: &str) -> u16 {
    let parent = format!("00-{trace}-{span}-01");
    let headers = [
        ("traceparent", parent.as_str()),
        ("content-type", "application/json"),
    ];
    client.send("POST", path, &headers, body.as_bytes()).status
}

#[test]
fn a_trace_goes_from_the_producer_through_the_broker_to_the_consumer() {
    let collector = Endpoint::answering(200);
    let broker = Broker::start_with_env(&[
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", collector.url()),
        ("OTEL_BSP_SCHEDULE_DELAY", "100"),
    ]);
    let client = broker.client();
    queue(&client, "q");
    topic(&client, "t");
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let rules = json!([{"action": "mask", "paths": ["/card"]}]);
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": {"rules": rules}});
    let config = json!({"plugin": plugin, "to": {"queue": "q"}});
    subscribe(&client, "t", "s", &config);
    assert_eq!(post(&client, "/v1/topics/t/messages", PRODUCER, "{}"), 200);
    assert_eq!(post(&client, "/v1/queues/q/receive", CONSUMER, "{}"), 200);
    assert_eq!(
        post(&client, "/v1/queues/none/receive", CONSUMER, "{}"),
        404
    );
    let requests = || {
        let all = spans(&collector).into_iter();
        all.filter(|span| !span.name.starts_with(char::is_lowercase))
            .collect::<Vec<_>>()
    };
    eventually("all requests have spans", SOON, || requests().len() >= 3);
    // The others belong to no trace that was to be recorded.
    let [publish, receive, refused] = &requests()[..] else {
        panic!("{:?}", requests());
    };
    assert_eq!(publish.name, "POST /v1/topics/{topic}/messages");
    assert_eq!(
        [hex(&publish.trace_id), hex(&publish.parent_span_id)],
        PRODUCER
    );
    let step = |name| {
        let mut all = spans(&collector).into_iter();
        all.find(|span| span.name == name).expect(name)
    };
    let (plan, run) = (step("plan"), step("run redactor@1.0.0"));
    assert_eq!(plan.parent_span_id, publish.span_id);
    assert_eq!(step("commit").parent_span_id, publish.span_id);
    assert_eq!(run.parent_span_id, plan.span_id);
    let fuel = attribute(&run, "millrace.plugin.fuel");
    assert!(matches!(fuel, Some(Value::IntValue(1..))), "{fuel:?}");
    assert_eq!(hex(&receive.trace_id), CONSUMER[0]);
    let links = receive.links.iter();
    let links = links.map(|link| [hex(&link.trace_id), hex(&link.span_id)]);
    assert_eq!(
        links.collect::<Vec<_>>(),
        [PRODUCER],
        "where the event was made"
    );
    assert_eq!(attribute(refused, "error.type"), text("queue_not_found"));
    let status = attribute(refused, "http.response.status_code");
    assert_eq!(status, Some(Value::IntValue(404)));
    eventually("they are counted", SOON, || counted(&client, "sent") >= 6);
    assert_eq!(counted(&client, "dropped"), 0);
}

/// How many spans had this end.
fn counted(client: &Client, outcome: &str) -> u64 {
    client.metric(&format!(r#"millrace_spans_total{{outcome="{outcome}"}}"#))
}

#[test]
fn an_unreachable_trace_collector_delays_no_request_and_is_logged_once() {
    let mut broker = Broker::with_flags(&[]);
    let collector = format!("http://{}", closed_address());
    broker.set("OTEL_EXPORTER_OTLP_ENDPOINT", &collector);
    broker.set("OTEL_TRACES_SAMPLER", "always_on");
    broker.set("OTEL_BSP_SCHEDULE_DELAY", "50");
    broker.restart();
    queue(&broker.client(), "q");
    let told = || broker.log().matches("cannot send spans").count();
    eventually("that is logged", SOON, || told() == 1);
    queue(&broker.client(), "r");
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(told(), 1);
    // The exporter tries more than once.
    let dropped = || counted(&broker.client(), "dropped") > 0;
    eventually("they are counted", SOON, dropped);
    assert!(broker.stop().success());
}

/// Runs a broker with these variables for one traced request. Returns its log, and the service
/// names of the batches that the collector got.
fn traced_with(variables: &[(&str, &str)]) -> (String, Vec<Option<Value>>) {
    let collector = Endpoint::answering(200);
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
    broker.set("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", collector.url());
    broker.set("OTEL_BSP_SCHEDULE_DELAY", "50");
    for (name, value) in variables {
        broker.set(name, value);
    }
    broker.restart();
    let client = broker.client();
    assert_eq!(
        post(&client, "/v1/queues/none/receive", CONSUMER, "{}"),
        404
    );
    if variables
        .iter()
        .any(|(_, value)| value.contains("service.name"))
    {
        eventually("the span is sent", SOON, || counted(&client, "sent") > 0);
    }
    // Stopping sends the spans that still wait.
    assert!(broker.stop().success());
    let batches = collector.posted().into_iter();
    let batches = batches.map(|it| ExportTraceServiceRequest::decode(&*it.bytes).unwrap());
    let resources = batches.flat_map(|batch| batch.resource_spans);
    let attributes = resources.flat_map(|it| it.resource.unwrap().attributes);
    let names = attributes.filter(|it| it.key == "service.name");
    (broker.log(), names.map(|it| it.value?.value).collect())
}

#[test]
fn standard_variables_turn_tracing_off_and_never_prevent_the_start() {
    for (variable, is_warned) in [
        (("OTEL_SDK_DISABLED", "TRUE"), false),
        (("OTEL_TRACES_EXPORTER", "none"), false),
        (("OTEL_TRACES_EXPORTER", "zipkin"), true),
        (("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"), true),
    ] {
        let (log, batches) = traced_with(&[variable]);
        assert!(batches.is_empty(), "{variable:?}");
        assert_eq!(log.contains("tracing is off"), is_warned, "{log}");
        assert_eq!(log.contains(variable.0), is_warned, "{log}");
    }
}

#[test]
fn the_service_name_comes_from_its_variable_or_else_from_the_resource_attributes() {
    let attributes = ("OTEL_RESOURCE_ATTRIBUTES", "service.name=shop");
    let exporters = ("OTEL_TRACES_EXPORTER", "console, otlp");
    assert_eq!(traced_with(&[attributes, exporters]).1[0], text("shop"));
    let name = ("OTEL_SERVICE_NAME", "bank");
    assert_eq!(traced_with(&[attributes, name]).1[0], text("bank"));
}

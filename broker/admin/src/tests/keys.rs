//! A retry with an `Idempotency-Key` gets the original response, even if its events would now be
//! handled differently.

use millrace_model::GroupId;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::moving::{move_to, with_groups};
use super::plugins::uploaded;
use super::rig::{BATCH, EVENT, Node, TestResponse};

const TOPIC: &str = "/v1/topics/orders/messages";
const QUEUE: &str = "/v1/queues/work/messages";

/// Events of a batch: some are large, some are tagged for the plugin, and one is none.
const EVENTS: usize = 7;

fn event(n: usize) -> Value {
    let padding = "x".repeat(if n.is_multiple_of(3) { 2_000 } else { 0 });
    let tags = if n.is_multiple_of(2) { "eu" } else { "us" };
    json!({
        "specversion": if n == 4 { "0.1" } else { "1.0" },
        "id": n.to_string(), "source": "s", "type": "t", "tags": tags,
        "data": {"n": n, "padding": padding},
    })
}

/// Sends the request once more: one event, or all of them.
async fn attempt(node: &Node, path: &str, single: Option<usize>) -> TestResponse {
    let key = ("idempotency-key", "k-1");
    match single {
        Some(n) => {
            let body = event(n).to_string();
            node.call("POST", path, &[key, EVENT[0]], body).await
        }
        None => {
            let body = Value::from_iter((0..EVENTS).map(event)).to_string();
            node.call("POST", path, &[key, BATCH[0]], body).await
        }
    }
}

/// The first response that accepted an event. Every retry with the same key must repeat it.
#[derive(Default)]
struct First(Option<(u16, Value)>);

impl First {
    fn check(&mut self, answer: &TestResponse) {
        let told = (answer.status, answer.json());
        match &self.0 {
            Some(first) => assert_eq!(told, *first, "a retry gets the first answer"),
            None if answer.status == 200 => self.0 = Some(told),
            None => {}
        }
    }
}

/// The current verdicts of the topic and the plugin on events.
#[derive(Clone, Debug)]
struct Verdicts {
    largest: usize,
    most_bytes: u64,
    plugin: &'static str,
    is_paused: bool,
}

fn verdicts() -> impl Strategy<Value = Verdicts> {
    let plugin = prop_oneof![Just("none"), Just("park"), Just("reject"), Just("defer")];
    let bytes = prop_oneof![Just(1_000_u64), Just(10_000)];
    (0..EVENTS, bytes, plugin, any::<bool>()).prop_map(
        |(largest, most_bytes, plugin, is_paused)| Verdicts {
            largest,
            most_bytes,
            plugin,
            is_paused,
        },
    )
}

impl Verdicts {
    async fn set(&self, node: &Node) {
        let number = json!({"type": "integer", "maximum": self.largest});
        let schema = json!({"type": "object", "properties": {"n": number}});
        let topic = json!({"schema": schema, "max_message_bytes": self.most_bytes});
        node.update("/v1/topics/orders", &topic).await;
        let config = match self.plugin {
            "none" => json!({}),
            plugin => json!({"do": plugin}),
        };
        let subscription = json!({
            "filter": {"tags": ["eu"]},
            "plugin": {"name": "router", "version": "1.2.0", "config": config},
            "paused": self.is_paused,
            "to": {"queue": "work"},
        });
        let path = "/v1/topics/orders/subscriptions/picky";
        let put = node.put(path, &subscription).await;
        assert!(matches!(put.status, 200 | 201), "{put:?}");
    }
}

/// A change to a queue between two attempts.
#[derive(Clone, Copy, Debug)]
enum Turn {
    /// It takes so many entries, and events of so many bytes.
    Limits(u64, u64),
    /// It is to move to a group.
    Move(u32),
    /// It leaves, and nothing of it is handed over.
    Leaves,
    /// Only the beginning of its move is handed over.
    Begins,
    /// All moves end.
    Arrives,
}

fn turn() -> impl Strategy<Value = Turn> {
    let bytes = prop_oneof![Just(1_000_u64), Just(10_000)];
    prop_oneof![
        3 => (1..9_u64, bytes).prop_map(|(most, bytes)| Turn::Limits(most, bytes)),
        2 => (1..3_u32).prop_map(Turn::Move),
        1 => Just(Turn::Leaves),
        1 => Just(Turn::Begins),
        2 => Just(Turn::Arrives),
    ]
}

impl Turn {
    async fn take(self, node: &Node) {
        match self {
            Self::Limits(most, bytes) => {
                let queue = json!({"max_entries": most, "max_message_bytes": bytes});
                node.update("/v1/queues/work", &queue).await;
            }
            Self::Move(to) => {
                node.ledger.hold_moves(true);
                // One that is under way already goes on.
                move_to(node, "work", to).await;
            }
            Self::Leaves => node.ledger.leave_moves(),
            Self::Begins => node.ledger.begin_moves(),
            Self::Arrives => node.ledger.hold_moves(false),
        }
    }
}

/// Runs a test of its own runtime, on a clock that jumps.
fn run(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build();
    runtime.expect("a runtime").block_on(test);
}

proptest! {
// Each case makes many requests, so run a sixteenth of PROPTEST_CASES.
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 16))]

    #[test]
    fn varying_verdicts_never_change_the_response_of_a_retried_publish(
        attempts in vec(verdicts(), 2..6),
        single in prop::option::of(0..EVENTS),
    ) {
        run(async {
            let node = uploaded().await;
            let mut first = First::default();
            for verdicts in attempts {
                verdicts.set(&node).await;
                first.check(&attempt(&node, TOPIC, single).await);
            }
        });
    }

    #[test]
    fn limits_and_moves_never_change_the_response_of_a_retried_send(
        turns in vec(vec(turn(), 1..4), 2..7),
        single in prop::option::of(0..EVENTS),
    ) {
        run(async {
            let node = with_groups().await;
            let mut first = First::default();
            for turns in turns {
                for turn in turns {
                    turn.take(&node).await;
                }
                let answer = attempt(&node, QUEUE, single).await;
// A request for a queue that stays between groups for long gets `queue_moving`.
                if answer.code() != "queue_moving" {
                    first.check(&answer);
                }
            }
        });
    }
}

#[tokio::test]
async fn an_event_that_was_accepted_is_not_refused_when_the_schema_changes() {
    let node = uploaded().await;
    let lax = Verdicts {
        largest: EVENTS,
        most_bytes: 10_000,
        plugin: "none",
        is_paused: false,
    };
    lax.set(&node).await;
    let first = attempt(&node, TOPIC, Some(3)).await.with(200).json();
    let strict = Verdicts {
        largest: 0,
        ..lax.clone()
    };
    strict.set(&node).await;
    let again = attempt(&node, TOPIC, Some(3)).await.with(200).json();
    assert_eq!(first, again);
    node.remove("/v1/topics/orders/subscriptions/picky").await;
    assert_eq!(node.receive().await.len(), 1);
}

#[tokio::test]
async fn a_batch_keeps_who_was_accepted_and_who_was_refused() {
    let node = uploaded().await;
    let verdicts = Verdicts {
        largest: 1,
        most_bytes: 10_000,
        plugin: "reject",
        is_paused: false,
    };
    verdicts.set(&node).await;
    let first = attempt(&node, TOPIC, None).await.with(200).json();
    let codes: Vec<_> = (0..EVENTS)
        .map(|at| first["messages"][at]["error"]["code"].as_str())
        .collect();
    let schema = Some("schema_violation");
    let none = Some("unsupported_specversion");
    let want = [
        Some("rejected_by_plugin"),
        None,
        schema,
        schema,
        none,
        schema,
        schema,
    ];
    assert_eq!(codes, want);
    assert_eq!(
        first["messages"][2]["error"]["errors"][0]["pointer"],
        "/data/n"
    );
    assert_eq!(node.receive().await.len(), 1);
    let lax = Verdicts {
        largest: EVENTS,
        plugin: "none",
        ..verdicts
    };
    lax.set(&node).await;
    let again = attempt(&node, TOPIC, None).await.with(200).json();
    assert_eq!(first, again);
    assert_eq!(
        node.receive().await.len(),
        0,
        "nothing is accepted twice, or late"
    );
}

#[tokio::test]
async fn a_request_of_which_nothing_was_accepted_is_tried_anew() {
    let node = with_groups().await;
    Turn::Limits(9, 1_000).take(&node).await;
    let refused = attempt(&node, QUEUE, Some(0)).await;
    refused.fails(413, "message_too_large");
    Turn::Limits(9, 10_000).take(&node).await;
    attempt(&node, QUEUE, Some(0)).await.expect(200);
    Turn::Limits(9, 1_000).take(&node).await;
    attempt(&node, QUEUE, Some(0)).await.expect(200);
    let queue = node.read("/v1/queues/work").await;
    assert_eq!(queue["group"], GroupId(1).0);
}

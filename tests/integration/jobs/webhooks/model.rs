//! The pusher against a model endpoint whose responses are drawn from a seed.
//!
//! A response depends only on the seed, the events of the request and how often they came, so the
//! timing of a run does not change it. `WEBHOOK_SEED` selects another seed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::sync::{Arc, Mutex};

use millrace_tests::{Client, Endpoint, History, Posted, eventually};
use serde_json::json;

use super::{TIMEOUT, broker_at, event, event_ids, has_bad, put_hook, send_all, stored, text};
use crate::scene::{queue_with, receive};

const EVENTS: usize = 40;
const KEYS: usize = 4;
const ATTEMPTS: usize = 4;

/// A request, and the status of its response; none if the connection was cut.
struct Exchange {
    request: Posted,
    status: Option<u16>,
}

/// An endpoint that records its exchanges.
struct Model {
    endpoint: Endpoint,
    log: Arc<Mutex<Vec<Exchange>>>,
}

impl Model {
    fn start(seed: u64) -> Self {
        let log = Arc::new(Mutex::new(Vec::<Exchange>::new()));
        let shared = Arc::clone(&log);
        let endpoint = Endpoint::writing(move |request, mut stream| {
            let mut log = shared.lock().expect("no thread has failed");
            let ids = event_ids(request);
            let repeats = log
                .iter()
                .filter(|it| event_ids(&it.request) == ids)
                .count();
            let draw = History::digest(format!("{seed} {ids:?} {repeats}").as_bytes());
            let status = respond(request, &mut fastrand::Rng::with_seed(draw));
            let request = request.clone();
            log.push(Exchange { request, status });
            drop(log);
            let status = status.ok_or(io::ErrorKind::ConnectionAborted)?;
            let pause = if status == 429 {
                "retry-after: 1\r\n"
            } else {
                ""
            };
            let head = format!("HTTP/1.1 {status} x\r\ncontent-length: 0\r\n{pause}\r\n");
            stream.write_all(head.as_bytes())
        });
        Self { endpoint, log }
    }

    /// Checks the exchanges of a queue that is empty now against its dead letters.
    fn check(&self, client: &Client, name: &str, ids: &[String]) {
        let log = self.log.lock().expect("no thread has failed");
        let letters = receive(client, &format!("{name}-dead"), 1_000);
        let dead: BTreeSet<_> = letters.iter().map(|it| text(&it["event"]["id"])).collect();
        assert_eq!(
            dead.len(),
            letters.len(),
            "{name}: one dead letter for each event"
        );
        let mut ends = Vec::new();
        for id in ids {
            let carries = |it: &Exchange| event_ids(&it.request).contains(id);
            let own: Vec<_> = log.iter().filter(|it| carries(it)).collect();
            let taken = own.iter().filter(|it| it.status == Some(200)).count();
            let is_dead = dead.contains(id);
            assert_eq!(
                taken + usize::from(is_dead),
                1,
                "{name}: {id} is taken or dead"
            );
            assert!(
                !is_dead || own.len() >= ATTEMPTS,
                "{name}: {id} died too early"
            );
            if name.ends_with("binary") {
                let attempts = own.iter().map(|it| &it.request.headers["millrace-attempt"]);
                let mut attempts: Vec<usize> = attempts.flat_map(|it| it.parse()).collect();
                // A request whose connection is cut is repeated at once, as the same attempt.
                attempts.dedup();
                let count = if is_dead { ATTEMPTS } else { attempts.len() };
                assert!(
                    attempts.iter().copied().eq(1..=count),
                    "{name}: {id} {attempts:?}"
                );
            }
            ends.push(log.iter().rposition(carries).filter(|_| !is_dead));
        }
        for key in (0..KEYS).filter(|_| name.starts_with("fifo")) {
            let of_key = ends.iter().skip(key).step_by(KEYS).flatten();
            assert!(of_key.is_sorted(), "{name}: key {key} is taken in order");
        }
        let (mut by_id, mut by_content) = (BTreeMap::new(), BTreeMap::new());
        for Exchange { request, .. } in log.iter() {
            let (id, content) = (&request.headers["webhook-id"], event_ids(request));
            assert_eq!(
                *by_id.entry(id).or_insert(content.clone()),
                content,
                "{name}"
            );
            assert_eq!(*by_content.entry(content).or_insert(id), id, "{name}");
        }
    }
}

fn respond(request: &Posted, random: &mut fastrand::Rng) -> Option<u16> {
    match random.u32(..100) {
        0..3 => Some(429),
        3..7 => None,
        7..11 => Some(503),
        11..15 => Some(500),
        15..19 => Some(400),
        _ if has_bad(request) => random.choice([400, 422, 500]),
        _ => Some(200),
    }
}

#[test]
fn random_responses_lose_nothing_and_cost_only_real_attempts() {
    let seed = std::env::var("WEBHOOK_SEED").map_or(1, |it| it.parse().expect("a number"));
    let mut random = fastrand::Rng::with_seed(seed);
    let broker = broker_at(2);
    let client = broker.client();
    let mut runs = Vec::new();
    for kind in ["standard", "fifo", "fair", "priority"] {
        for format in ["binary", "batch"] {
            let (name, model) = (format!("{kind}-{format}"), Model::start(random.u64(..)));
            let dead = format!("{name}-dead");
            queue_with(&client, &dead, &json!({"kind": kind}));
            let push = json!({"format": format, "max_in_flight": random.u32(1..=8)});
            let config = json!({"kind": kind, "retry_seconds": [0], "push": push,
                "dead_letter": {"queue": dead, "max_receives": ATTEMPTS}});
            put_hook(&client, &name, &model.endpoint, config);
            let mut prefix = || if random.u32(..12) == 0 { "bad" } else { "good" };
            let ids: Vec<_> = (0..EVENTS).map(|at| format!("{}{at}", prefix())).collect();
            let events = ids.iter().enumerate();
            let events = events.map(|(at, id)| event(id, &(at % KEYS).to_string()));
            for chunk in events.collect::<Vec<_>>().chunks(10) {
                send_all(&client, &name, chunk);
            }
            runs.push((name, model, ids));
        }
    }
    for (name, model, ids) in &runs {
        eventually(name, TIMEOUT, || stored(&client, name) == 0);
        model.check(&client, name, ids);
    }
}

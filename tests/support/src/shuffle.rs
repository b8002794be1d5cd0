//! With `SHUFFLE_SEED` set, a broker's topics and queues move at random while a test writes.
//!
//! Before some writes, a random half of the resources starts to move to group 2. After the write
//! they move back, and the response is returned when everything has arrived. So the write meets
//! moves in every phase, and the test's next read finds what it would find without them.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::Write as _;
use std::time::Duration;

use serde_json::{Value, json};

use crate::client::Client;
use crate::intercept::{self, Installed, Interceptor};
use crate::wait::eventually;

/// A write starts moves with a probability of 1 / (this number + the rounds of moves so far).
const FIRST_ODDS: u32 = 3;
const ROUNDS_MAX: u32 = 12;
const RESOURCES_MAX: usize = 8;
/// About as long as the move of a small resource takes.
const HEAD_START_MS: std::ops::Range<u64> = 0..60;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Refusals after which a request is sent again once the moves have ended: a part of its path, and
/// the error code.
const EXPECTED_REFUSALS: [(&str, &str); 2] = [
    ("/v1/queues/", "move_in_progress"),
    ("/transactions", "topic_moving"),
];

/// Shuffles the broker at `url` if `SHUFFLE_SEED` is set. `tokens` is its file of operator tokens.
pub(crate) fn start(url: &str, tokens: Option<&str>) -> Option<Installed> {
    let mut hasher = DefaultHasher::new();
    let seed = std::env::var("SHUFFLE_SEED").ok()?;
    (seed, std::thread::current().name()).hash(&mut hasher);
    let tokens = tokens.and_then(|it| std::fs::read_to_string(it).ok());
    let token = tokens.iter().flat_map(|it| it.lines()).next_back();
    let mover = Mover {
        client: Client::patient(url, TIMEOUT),
        authorization: token.map(|it| format!("Bearer {}", it.trim())),
        random: fastrand::Rng::with_seed(hasher.finish()),
        rounds: 0,
        moved: Vec::new(),
    };
    Some(intercept::install(url, mover))
}

struct Mover {
    client: Client,
    authorization: Option<String>,
    random: fastrand::Rng,
    rounds: u32,
    /// The requests that started this round's moves.
    moved: Vec<Value>,
}

impl Interceptor for Mover {
    fn before(&mut self, method: &str, path: &str) -> bool {
        // A receive may find nothing during a move, so it starts none. Requests of other protocols
        // start none either, because their paths do not show whether they are receives.
        let is_write = method != "GET"
            && (path.starts_with("/v1/topics/") || path.starts_with("/v1/queues/"))
            && !path.contains("/receive");
        is_write
            && self.rounds < ROUNDS_MAX
            && self.random.u32(..FIRST_ODDS + self.rounds) == 0
            && self.begin()
    }

    fn after(&mut self, path: &str, refusal: Option<&str>) -> bool {
        self.end();
        let is_expected = |(part, code): &(&str, &str)| {
            path.contains(part) && refusal.is_some_and(|it| it.contains(code))
        };
        EXPECTED_REFUSALS.iter().any(is_expected)
    }
}

impl Mover {
    /// Starts moves, and returns whether there are any.
    fn begin(&mut self) -> bool {
        // At format 1 there is no plan, which `end` needs.
        if self.json("/v1/cluster/plan").is_none() {
            return false;
        }
        let mut requests = self.requests(1, 2);
        self.random.shuffle(&mut requests);
        requests.truncate(requests.len().div_ceil(2).min(RESOURCES_MAX));
        requests.retain(|it| self.call("/v1/cluster/move", Some(it)).is_some());
        self.moved = requests;
        if self.moved.is_empty() {
            return false;
        }
        self.rounds += 1;
        std::thread::sleep(Duration::from_millis(self.random.u64(HEAD_START_MS)));
        true
    }

    /// Moves everything back to group 1, and waits for the deliveries between the groups.
    fn end(&self) {
        eventually("the random moves end", TIMEOUT, || {
            // Tests stop brokers, and take their quorum away.
            let Some(plan) = self.json("/v1/cluster/plan") else {
                return true;
            };
            let is_still = plan["moves"] == json!([]);
            let away = self.requests(2, 1);
            for request in away.iter().filter(|_| is_still) {
                self.call("/v1/cluster/move", Some(request));
            }
            is_still && away.is_empty() && self.has_empty_outboxes()
        });
        if let Some(log) = std::env::var_os("SHUFFLE_LOG") {
            let mut log = std::fs::File::options().append(true).open(log).unwrap();
            let lines: String = self.moved.iter().map(|it| format!("{it}\n")).collect();
            log.write_all(lines.as_bytes()).unwrap();
        }
    }

    /// A request to move each resource of group `from`.
    fn requests(&self, from: u32, to: u32) -> Vec<Value> {
        let mut requests = Vec::new();
        for kind in ["topic", "queue"] {
            let there = self.list(kind).into_iter().filter(|it| it["group"] == from);
            requests.extend(there.map(|it| json!({kind: it["name"], "group": to})));
        }
        requests
    }

    fn list(&self, kind: &str) -> Vec<Value> {
        let page = self.json(&format!("/v1/{kind}s")).unwrap_or_default();
        page["items"].as_array().cloned().unwrap_or_default()
    }

    fn has_empty_outboxes(&self) -> bool {
        let metrics = self.call("/metrics", None).unwrap_or_default();
        let mut lines = metrics.lines();
        !lines.any(|it| it.starts_with("millrace_outbox_deliveries{") && !it.ends_with(" 0"))
    }

    fn json(&self, path: &str) -> Option<Value> {
        serde_json::from_str(&self.call(path, None)?).ok()
    }

    /// The body of a successful response.
    fn call(&self, path: &str, body: Option<&Value>) -> Option<String> {
        let mut headers = vec![("content-type", "application/json")];
        headers.extend(
            self.authorization
                .as_deref()
                .map(|it| ("authorization", it)),
        );
        let method = if body.is_some() { "POST" } else { "GET" };
        let body = body.map(Value::to_string);
        let body = body.as_deref().map(str::as_bytes);
        let response = self.client.call(method, path, &headers, body).ok()?;
        (response.status < 300).then(|| response.text())
    }
}

//! Generates expressions of common forms, with valid and invalid events.

use std::sync::LazyLock;

use fastrand::Rng;

use crate::data::DATA_BYTES_MAX;
use crate::tests::differential::grammar::{Generator, Rules, parse_rules};
use crate::value::LEVELS_MAX;

/// The rows of the table `t`.
pub(super) const ROWS: [(&str, &str); 5] = [
    ("a", r#"{"k":"b","n":1.50,"o":{"n": [1]}}"#),
    ("1", "[7]"),
    ("2", r#"{"n":1,"n":2}"#),
    ("escaped", r#"{"\u006e":3}"#),
    ("padded", r#" {"n":4} "#),
];

/// Events for each expression.
const EVENTS: usize = 8;

/// The bytes that damage a document: those that JSON treats specially, and one that is not UTF-8.
const DAMAGE: &[u8] = b"\"\\{}[]:,.-+eE01 \x00\x0c\x1f\x7f\xff";

static RULES: LazyLock<Rules> = LazyLock::new(|| parse_rules(include_str!("grammar.txt")));

pub(super) struct Case {
    pub(super) expression: String,
    pub(super) events: Vec<Data>,
}

/// What varies between events.
pub(super) struct Data {
    pub(super) media_type: Option<&'static str>,
    pub(super) body: Option<Vec<u8>>,
}

impl Case {
    pub(super) fn new(seed: u64) -> Self {
        let mut generator = Generator::new(&RULES, seed);
        let depth = generator.random.u32(2..=5);
        Self {
            expression: generator.expand("case", depth),
            events: (0..EVENTS).map(|_| Data::new(&mut generator)).collect(),
        }
    }
}

impl Data {
    fn new(generator: &mut Generator) -> Self {
        let mut json = generator.expand("input", 4);
        for (symbol, space) in [('␠', " "), ('␉', "\t"), ('␊', "\n"), ('␍', "\r")] {
            json = json.replace(symbol, space);
        }

        let random = &mut generator.random;
        let media_type = match random.u32(..20) {
            0 => Some("text/plain"),
            1..5 => None,
            _ => Some("application/json"),
        };
        let body = match random.u32(..1000) {
            0 => Some(with_member(&json, &text_near_the_limit(random, json.len()))),
            1..10 => None,
            10..40 => Some(with_member(&json, &nesting_near_the_limit(random))),
            40..60 => Some(with_member(&json, &many_members(random))),
            60..220 => Some(damaged(json.into_bytes(), random)),
            _ => Some(json.into_bytes()),
        };
        Self { media_type, body }
    }

    /// Describes it for the report of a difference.
    pub(super) fn excerpt(&self) -> String {
        let body = self.body.as_deref().unwrap_or(b"(no data)");
        format!(
            "{:?} {:.1000}",
            self.media_type,
            String::from_utf8_lossy(body)
        )
    }
}

/// Ends the last object of `json` with `value` as the member `v`.
fn with_member(json: &str, value: &str) -> Vec<u8> {
    match json.rsplit_once('}') {
        Some((before, after)) => format!("{before},\"v\":{value}}}{after}").into_bytes(),
        None => value.into(),
    }
}

fn text_near_the_limit(random: &mut Rng, other_bytes: usize) -> String {
    let length = DATA_BYTES_MAX - other_bytes - random.usize(..30);
    format!("\"{}\"", "x".repeat(length))
}

/// A value and more members after it, of which the last can repeat a key.
fn many_members(random: &mut Rng) -> String {
    let count = random.usize(30..120);
    let members = (0..count).map(|number| format!(",\"m{number}\":{number}"));
    let last_key = random.usize(..2 * count);
    format!("0{},\"m{last_key}\":null", String::from_iter(members))
}

fn nesting_near_the_limit(random: &mut Rng) -> String {
    let mut json = ["1", " 1"][random.usize(..2)].to_owned();
    for _ in 0..random.usize(LEVELS_MAX - 3..=LEVELS_MAX + 2) {
        json = if random.bool() {
            format!("[{json}]")
        } else {
            format!("{{\"n\":{json}}}")
        };
    }
    json
}

fn damaged(mut json: Vec<u8>, random: &mut Rng) -> Vec<u8> {
    let at = random.usize(..json.len());
    let byte = DAMAGE[random.usize(..DAMAGE.len())];
    match random.u32(..7) {
        0 => json.truncate(at),
        1..3 => _ = json.remove(at),
        3..5 => json.insert(at, byte),
        _ => json[at] = byte,
    }
    json
}

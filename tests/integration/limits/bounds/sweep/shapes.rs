//! The oversized values of the sweep. None of them contains a URL, a host or an address.

use super::Fill;

/// The size of most shapes: just below the limit of a configuration.
const BYTES: usize = 480 * 1024;

/// The size of shapes for the bodies of publishes and of other protocols.
const HUGE_BYTES: usize = 3 * 1024 * 1024;

/// The size of a shape in the head of a request. A URI has at most 64 KiB.
const HEAD_BYTES: usize = 30 * 1024;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Large,
    Deep,
    Wide,
    LongNamed,
}

impl Kind {
    pub(super) const ALL: [Self; 4] = [Self::Large, Self::Deep, Self::Wide, Self::LongNamed];
}

/// One value, in each form that a request can carry it.
pub(super) struct Shape {
    pub(super) kind: Kind,
    pub(super) name: &'static str,
    json: String,
    quoted: String,
    form_value: String,
    form_pairs: String,
    head: String,
}

impl Shape {
    fn new(kind: Kind, name: &'static str, json: String) -> Self {
        let (form_pairs, head) = match kind {
            Kind::Large => (
                format!("k={}", "k".repeat(json.len())),
                "k".repeat(HEAD_BYTES),
            ),
            Kind::Deep => (
                format!("{}k=1", "k.".repeat(json.len() / 2)),
                "k/".repeat(HEAD_BYTES / 2),
            ),
            Kind::Wide => ("k.1=1&".repeat(json.len() / 6), "k,".repeat(HEAD_BYTES / 2)),
            Kind::LongNamed => (
                format!("{}=1&", "k".repeat(json.len() / 2)).repeat(2),
                "%01".repeat(HEAD_BYTES / 3),
            ),
        };
        // A string is its own text in a parameter, and anything else its JSON.
        let text = serde_json::from_str::<String>(&json).unwrap_or_else(|_| json.clone());
        Self {
            kind,
            name,
            quoted: serde_json::to_string(&text).expect("a string"),
            form_value: text,
            form_pairs,
            head,
            json,
        }
    }

    pub(super) fn text(&self, fill: Fill) -> &str {
        match fill {
            Fill::Json => &self.json,
            Fill::Quoted => &self.quoted,
            Fill::FormValue => &self.form_value,
            Fill::FormPairs => &self.form_pairs,
            Fill::Head | Fill::UrlPath => &self.head,
        }
    }
}

fn list(item: &str, bytes: usize) -> String {
    format!(
        "[{}{item}]",
        format!("{item},").repeat(bytes / (item.len() + 1))
    )
}

fn members(value: &str, bytes: usize) -> String {
    let members = (0..bytes / (value.len() + 9)).map(|at| format!(r#""_{at:x}":{value}"#));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

pub(super) fn all() -> Vec<Shape> {
    let name = "k".repeat(BYTES / 2);
    let nested = |open: &str, close: &str, levels| {
        format!("{}1{}", open.repeat(levels), close.repeat(levels))
    };
    let long_level = format!(r#"{{"{}":"#, "k".repeat(BYTES / 90));
    let shapes = [
        (
            Kind::Large,
            "a long string",
            format!(r#""{}""#, "k".repeat(BYTES)),
        ),
        (
            Kind::Large,
            "a huge string",
            format!(r#""{}""#, "k".repeat(HUGE_BYTES)),
        ),
        (
            Kind::Large,
            "control characters",
            format!(r#""{}""#, r"\u0001".repeat(BYTES / 6)),
        ),
        (Kind::Large, "a long number", "9".repeat(BYTES)),
        (Kind::Deep, "endless arrays", nested("[", "]", BYTES / 2)),
        (
            Kind::Deep,
            "endless objects",
            nested(r#"{"k":"#, "}", BYTES / 6),
        ),
        (
            Kind::Deep,
            "90 levels of long names",
            nested(&long_level, "}", 90),
        ),
        (Kind::Wide, "many numbers", list("0", BYTES)),
        (Kind::Wide, "many strings", list(r#""*""#, BYTES)),
        (Kind::Wide, "many objects", list(r#"{"":0}"#, BYTES)),
        (
            Kind::Wide,
            "very many objects",
            list(r#"{"":0}"#, HUGE_BYTES),
        ),
        (Kind::Wide, "many members", members(r#""*""#, BYTES)),
        (
            Kind::LongNamed,
            "a long name",
            format!(r#"{{"{name}":"*"}}"#),
        ),
        (
            Kind::LongNamed,
            "a long name of many lists",
            format!(r#"{{"{name}":{}}}"#, members("[1]", BYTES / 2)),
        ),
        (
            Kind::LongNamed,
            "a long name of many numbers",
            format!(r#"{{"{name}":[{},1e999]}}"#, list("0", BYTES / 2)),
        ),
    ];
    shapes
        .into_iter()
        .map(|(kind, name, json)| Shape::new(kind, name, json))
        .collect()
}

//! Reads YAML into a tree that keeps the position and the quoting of each value.
//!
//! An unquoted value is a boolean, a number or null only if JSON would write it that way, so `no`
//! and `007` stay text. Keys are always text.

mod write;

use std::collections::{BTreeMap, BTreeSet};

use granit_parser::{Event, Marker, Parser, ScalarStyle};
use serde_json::Value;

use crate::output;
pub(super) use write::text;

/// The most that aliases and variables may add to a file, in bytes.
const COPIED_BYTES_MAX: usize = 16 << 20;

/// The fixed cost of a node towards [`COPIED_BYTES_MAX`], in addition to its text.
const NODE_BYTES: usize = 32;

const DEPTH_MAX: usize = 100;

/// A place in a file, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Position {
    pub(super) line: usize,
    pub(super) column: usize,
}

impl Position {
    pub(super) const START: Self = Self { line: 1, column: 1 };

    pub(super) fn error(self, message: impl Into<String>) -> Invalid {
        Invalid {
            at: self,
            message: message.into(),
        }
    }
}

impl From<&Marker> for Position {
    fn from(marker: &Marker) -> Self {
        Self {
            line: marker.line(),
            column: marker.col() + 1,
        }
    }
}

/// A mistake in a file.
#[derive(Debug)]
pub(super) struct Invalid {
    pub(super) at: Position,
    pub(super) message: String,
}

impl Invalid {
    /// Formats the mistake as `FILE:LINE:COLUMN: MESSAGE`.
    pub(super) fn describe(&self, file: &str) -> String {
        let Position { line, column } = self.at;
        format!("{file}:{line}:{column}: {}", self.message)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) at: Position,
    pub(super) content: Content,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    Scalar { value: Value, is_quoted: bool },
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) at: Position,
    pub(super) value: Node,
}

impl Node {
    pub(super) fn error(&self, message: impl Into<String>) -> Invalid {
        self.at.error(message)
    }

    pub(super) fn entry(&self, key: &str) -> Option<&Entry> {
        match &self.content {
            Content::Map(entries) => entries.iter().find(|entry| entry.key == key),
            _ => None,
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.entry(key).map(|entry| &entry.value)
    }

    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        let Content::Map(entries) = &mut self.content else {
            return None;
        };
        let entry = entries.iter_mut().find(|entry| entry.key == key);
        entry.map(|entry| &mut entry.value)
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Self> {
        let Content::Map(entries) = &mut self.content else {
            return None;
        };
        let index = entries.iter().position(|entry| entry.key == key)?;
        Some(entries.remove(index).value)
    }

    /// Returns the entries of a mapping. `description` names the node in the error.
    pub(super) fn entries(&self, description: &str) -> Result<&[Entry], Invalid> {
        match &self.content {
            Content::Map(entries) => Ok(entries),
            _ => Err(self.error(format!("{description} must be a mapping, such as {{}}"))),
        }
    }

    /// Like [`Self::entries`] for the member `key`, which may be absent.
    pub(super) fn entries_of(&self, key: &str, description: &str) -> Result<&[Entry], Invalid> {
        self.get(key)
            .map_or(Ok(&[]), |member| member.entries(description))
    }

    pub(super) fn items(&self, description: &str) -> Result<&[Self], Invalid> {
        match &self.content {
            Content::List(items) => Ok(items),
            _ => Err(self.error(format!("{description} must be a list, such as []"))),
        }
    }

    pub(super) fn text(&self, description: &str) -> Result<&str, Invalid> {
        match &self.content {
            Content::Scalar {
                value: Value::String(text),
                ..
            } => Ok(text),
            _ => Err(self.error(format!("{description} must be text: quote it"))),
        }
    }

    /// Converts the node to JSON, without resolving references.
    pub(super) fn value(&self) -> Value {
        match &self.content {
            Content::Scalar { value, .. } => value.clone(),
            Content::List(items) => items.iter().map(Self::value).collect(),
            Content::Map(entries) => {
                let members = entries
                    .iter()
                    .map(|entry| (entry.key.clone(), entry.value.value()));
                Value::Object(members.collect())
            }
        }
    }

    /// Measures the node with all that it contains.
    fn size(&self) -> Size {
        let mut size = Size {
            bytes: NODE_BYTES,
            depth: 1,
        };
        match &self.content {
            Content::List(items) => items.iter().for_each(|item| size.add_child("", item)),
            Content::Map(entries) => {
                for entry in entries {
                    size.add_child(&entry.key, &entry.value);
                }
            }
            Content::Scalar { value, .. } => size.bytes += value.as_str().map_or(0, str::len),
        }
        size
    }
}

struct Size {
    bytes: usize,
    depth: usize,
}

impl Size {
    fn add_child(&mut self, key: &str, child: &Node) {
        let child_size = child.size();
        self.bytes += key.len() + child_size.bytes;
        self.depth = self.depth.max(child_size.depth + 1);
    }
}

/// Limits the copies that aliases and variables make, which can multiply.
#[derive(Default)]
pub(super) struct Copies {
    bytes: usize,
}

impl Copies {
    /// Copies `node` for the reference at `at`, unless that exceeds the limits.
    pub(super) fn copy(&mut self, node: &Node, at: Position) -> Result<Node, Invalid> {
        let Size { bytes, depth } = node.size();
        self.bytes += bytes;
        if self.bytes > COPIED_BYTES_MAX || depth > DEPTH_MAX {
            let mebibytes = COPIED_BYTES_MAX >> 20;
            return Err(at.error(format!(
                "aliases and variables expand to more than {mebibytes} MiB or {DEPTH_MAX} levels"
            )));
        }
        Ok(node.clone())
    }
}

/// Reads the only document of `text`.
pub(super) fn parse(text: &str) -> Result<Node, Invalid> {
    let events = Parser::new_from_str(text).map(|next| match next {
        Ok((event, span)) => Ok((event, Position::from(&span.start))),
        Err(error) => Err(syntax_error(text, error.marker().into(), &error.info())),
    });
    let mut reader = Reader {
        events: Box::new(events),
        anchors: BTreeMap::new(),
        copies: Copies::default(),
    };

    let mut root = None;
    while let Some((event, at)) = reader.events.next().transpose()? {
        if !event.is_node() {
            continue;
        }
        if root.is_some() {
            return Err(at.error("the file has a second document: remove the `---`"));
        }
        root = Some(reader.node(event, at, 0)?);
    }
    root.ok_or_else(|| Position::START.error("the file is empty"))
}

/// Corrects the position of a parser's error in `text`, and adds advice to its `message`.
fn syntax_error(text: &str, mut at: Position, message: &str) -> Invalid {
    let line = |number: usize| text.lines().nth(number.saturating_sub(1));
    let is_tabbed = |line: &str| line.trim_start_matches(' ').starts_with('\t');

    // The parser can report a tab at the end of the line before it.
    let is_tab_on_next_line = line(at.line).is_some_and(|line| !is_tabbed(line))
        && line(at.line + 1).is_some_and(is_tabbed);
    if message.contains("tab") && is_tab_on_next_line {
        at.line += 1;
        at.column = 1;
    }

    if line(at.line).is_some_and(|line| line.contains("${")) {
        let advice = "; in place of ${NAME}, write {$env: NAME} or {$var: NAME}";
        return at.error(format!("{message}{advice}"));
    }
    at.error(message)
}

type Located<'t> = Result<(Event<'t>, Position), Invalid>;

struct Reader<'t> {
    events: Box<dyn Iterator<Item = Located<'t>> + 't>,
    anchors: BTreeMap<usize, Node>,
    copies: Copies,
}

impl<'t> Reader<'t> {
    /// Reads the next child of the open list or mapping, or `None` at its end.
    fn child(&mut self) -> Result<Option<(Event<'t>, Position)>, Invalid> {
        let next = self.events.next().transpose()?;
        Ok(next.filter(|(event, _)| event.is_node()))
    }

    /// Reads the node that begins with `event`, and remembers it if it has an anchor.
    fn node(&mut self, event: Event<'t>, at: Position, depth: usize) -> Result<Node, Invalid> {
        if event.tag().is_some() {
            return Err(at.error("tags are not supported: quote a value that begins with `!`"));
        }
        if depth > DEPTH_MAX {
            return Err(at.error(format!(
                "the file is nested more than {DEPTH_MAX} levels deep"
            )));
        }

        let anchor = event.anchor_id();
        let content = match event {
            Event::Alias { anchor_id, .. } => {
                let Some(node) = self.anchors.get(&anchor_id) else {
                    return Err(at.error("an alias cannot stand inside its own anchor"));
                };
                return self.copies.copy(node, at);
            }
            Event::Scalar { value, style, .. } => Content::Scalar {
                is_quoted: !matches!(style, ScalarStyle::Plain { .. }),
                value: match style {
                    ScalarStyle::Plain { .. } => unquoted(&value).map_err(|why| at.error(why))?,
                    _ => value.into_owned().into(),
                },
            },
            Event::SequenceStart { .. } => {
                let mut items = Vec::new();
                while let Some((event, at)) = self.child()? {
                    items.push(self.node(event, at, depth + 1)?);
                }
                Content::List(items)
            }
            _ => Content::Map(self.entries(depth)?),
        };

        let node = Node { at, content };
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, self.copies.copy(&node, at)?);
        }
        Ok(node)
    }

    /// Reads a mapping. Its own keys win over those that the merge key `<<` brings in.
    fn entries(&mut self, depth: usize) -> Result<Vec<Entry>, Invalid> {
        let mut entries = Vec::new();
        let mut merged_mappings = Vec::new();
        let mut keys = BTreeSet::new();

        while let Some((event, at)) = self.child()? {
            let Some((key, style)) = event.scalar() else {
                return Err(at.error("a key must be text"));
            };
            if !keys.insert(key.to_owned()) {
                return Err(at.error(format!("the key {key:?} appears twice")));
            }

            let (event, value_at) = self
                .child()?
                .ok_or_else(|| at.error("the key has no value"))?;
            let value = self.node(event, value_at, depth + 1);
            let mut value = value.map_err(|error| without_secret(key, error))?;
            if matches!(&value.content, Content::Scalar { value, .. } if value.is_null()) {
                // The parser places an empty value at the next token, which may be lines away.
                value.at = at;
            }

            match (key, style, &value.content) {
                ("<<", ScalarStyle::Plain { .. }, Content::List(list)) => {
                    merged_mappings.clone_from(list);
                }
                ("<<", ScalarStyle::Plain { .. }, _) => merged_mappings.push(value),
                _ => entries.push(Entry {
                    key: key.to_owned(),
                    at,
                    value,
                }),
            }
        }

        for mapping in merged_mappings {
            for entry in mapping.entries("the value of `<<`")? {
                if keys.insert(entry.key.clone()) {
                    entries.push(entry.clone());
                }
            }
        }

        Ok(entries)
    }
}

/// Keeps a number out of an error below `secrets`, where it may be one.
fn without_secret(key: &str, error: Invalid) -> Invalid {
    if key == "secrets" && error.message.starts_with("the number ") {
        return error
            .at
            .error("a secret must not be in the file, and a dummy needs quotes");
    }
    error
}

/// Determines the type of an unquoted scalar.
fn unquoted(text: &str) -> Result<Value, String> {
    match text {
        "" | "~" | "null" => return Ok(Value::Null),
        "true" | "false" => return Ok((text == "true").into()),
        _ => {}
    }

    // Unlike a `Value`, this accepts numbers of any size.
    let is_number = text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    if !is_number {
        return Ok(text.into());
    }

    if output::inexact_number(text).is_none()
        && let Ok(number) = text.parse()
    {
        return Ok(number);
    }
    Err(format!(
        "the number {text} would be rounded: configuration stores 64-bit integers and doubles; \
         quote it to make it text"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn error(text: &str) -> String {
        let Invalid { at, message } = parse(text).expect_err(text);
        format!("{}:{} {message}", at.line, at.column)
    }

    #[test]
    fn only_the_spellings_of_json_are_typed() {
        let read = parse("[no, 007, 0x1F, 1_0, '1', 1.10, -3, 1e3, true, ~, 2026-01-01, {12: a}]");
        let expected = json!([
            "no", "007", "0x1F", "1_0", "1", 1.1, -3, 1000.0, true, null, "2026-01-01", {"12": "a"}
        ]);
        assert_eq!(read.expect("YAML").value(), expected);
    }

    #[test]
    fn own_keys_win_over_merged_ones_and_line_endings_do_not_matter() {
        let text = "a: &a {x: 1, y: 2}\nb:\n  <<: *a\n  y: |\n    one\n    two\n";
        for text in [text.to_owned(), text.replace('\n', "\r\n")] {
            let read = parse(&text).expect("YAML").value();
            assert_eq!(read["b"], json!({"x": 1, "y": "one\ntwo\n"}));
        }
    }

    #[test]
    fn mistakes_have_their_line_and_column() {
        for (text, expected) in [
            ("a: 1\nb: 2\na: 3", "3:1 the key \"a\" appears twice"),
            ("a:\n  b: 123456789012345678901", "2:6 the number"),
            ("a: 1e999", "1:4 the number"),
            ("a: !env X", "1:9 tags"),
            ("a: 1\n---\nb: 2", "3:1 the file has a second document"),
            ("a: &a [*a]", "1:8 an alias"),
            ("# nothing", "1:1 the file is empty"),
            ("a:\n\tb: 1", "2:"),
        ] {
            assert!(error(text).starts_with(expected), "{text}: {}", error(text));
        }
    }

    #[test]
    fn an_alias_bomb_is_refused() {
        let level = |depth: usize| {
            let (next, aliases) = (depth + 1, format!("*a{depth},").repeat(9));
            format!("a{next}: &a{next} [{aliases}]\n")
        };
        let text = format!("a0: &a0 x\n{}", (0..12).map(level).collect::<String>());
        let error = error(&text);
        assert!(error.contains("expand to more than"), "{error}");
    }
}

//! Reads CloudEvents JSON text (the JSON event format 1.0), in one pass, without copying the data.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::event::check::{duplicate, invalid, missing, pointer, too_many};
use crate::event::{Attribute, Data, Event, PADDED_DATA, media_type};
use crate::limit;
use crate::problem::Problem;

/// The members of an event that are not extensions; a bit of `Draft::seen` each.
const MEMBERS: [&str; 10] = [
    "specversion",
    "id",
    "source",
    "type",
    "subject",
    "time",
    "datacontenttype",
    "dataschema",
    "data",
    "data_base64",
];

impl Event {
    /// Parses one event from CloudEvents JSON text. The text is kept in [`Event::text`], so that
    /// the event is stored unchanged. The data is a slice of it, unless it needs unescaping.
    ///
    /// An attribute that is null counts as absent. `data` becomes [`Data::Text`] when it is a
    /// string and `datacontenttype` names another media type than JSON, else [`Data::Json`];
    /// `data_base64` becomes [`Data::Binary`]. Only the syntax of JSON data is checked:
    /// [`Event::json_data`] accepts any numbers and characters, down to the depth that a publish
    /// allows.
    ///
    /// # Errors
    /// Every problem found (32 at most), never none. Codes: `malformed_json` (not JSON at all, or
    /// not UTF-8), `invalid_event` (not an object), `unsupported_specversion`, `conflicting_data`
    /// (`data` and `data_base64`), `invalid_data` (bad base64, or text with a lone surrogate), and
    /// those of [`Event::problems`].
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the event keeps slices of the text: to its caller this is a hand-over"
    )]
    pub fn from_json(text: Bytes) -> Result<Self, Vec<Problem>> {
        Self::read(&text, true)
    }

    /// As [`Event::from_json`], for text that has passed it before: the attributes are not
    /// validated again, which saves time.
    ///
    /// # Errors
    /// As [`Event::from_json`], except those of [`Event::problems`].
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the event keeps slices of the text: to its caller this is a hand-over"
    )]
    pub fn from_stored(text: Bytes) -> Result<Self, Vec<Problem>> {
        Self::read(&text, false)
    }

    /// Reads the event at the start of `json`, a slice of `text`, and returns the rest too.
    pub(super) fn read_first<'a>(text: &Bytes, json: &'a str) -> Option<(Self, &'a str)> {
        let mut drafts = serde_json::Deserializer::from_str(json).into_iter::<QuickDraft<'_>>();
        let mut event = drafts.next()?.ok()?.0.finish(text, true).ok()?;
        let (own, rest) = json.split_at(drafts.byte_offset());
        event.text = Some(text.slice_ref(own.trim_ascii_start().as_bytes()));
        Some((event, rest))
    }

    fn read(text: &Bytes, validates: bool) -> Result<Self, Vec<Problem>> {
        let json = std::str::from_utf8(text).map_err(|error| vec![not_utf8(error)])?;
        let json = json.trim_matches([' ', '\t', '\r', '\n']);
        let draft =
            serde_json::from_str::<Draft<'_>>(json).map_err(|error| vec![unread(json, &error)])?;
        let mut event = draft.finish(text, validates)?;
        event.text = Some(text.slice_ref(json.as_bytes()));
        Ok(event)
    }
}

fn not_utf8(error: std::str::Utf8Error) -> Problem {
    let detail = format!("the text is not UTF-8 after byte {}", error.valid_up_to());
    Problem::new("", "malformed_json", detail)
}

fn unread(json: &str, error: &serde_json::Error) -> Problem {
    if error.is_data() && !json.starts_with('{') {
        return Problem::new("", "invalid_event", "an event must be a JSON object");
    }
    if let Some(problem) = unreadable(json) {
        return problem;
    }
    Problem::new(
        "",
        "malformed_json",
        format!("the text is not JSON: {error}"),
    )
}

/// Finds the first attribute that is valid JSON but cannot be parsed: a number beyond the range of
/// a double, or a lone surrogate.
fn unreadable(json: &str) -> Option<Problem> {
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(json).ok()?;
    let mut attributes = members.iter().filter(|(name, _)| *name != "data");
    attributes.find_map(|(name, value)| {
        let error = serde_json::from_str::<Scalar<'_>>(value.get()).err()?;
        Some(invalid(name, &format!("must be a valid value: {error}")))
    })
}

/// A partly parsed event.
#[derive(Default)]
struct Draft<'a> {
    event: Event,
    specversion: Option<Cow<'a, str>>,
    data: Option<&'a RawValue>,
    data_base64: Option<Cow<'a, [u8]>>,
    /// A bit for each of `MEMBERS` that has occurred.
    seen: u16,
    /// Names of extensions that were null.
    absent: Vec<Cow<'a, str>>,
    problems: Vec<Problem>,
}

impl<'a> Draft<'a> {
    /// Records a member, and returns whether this is its first occurrence.
    fn is_first(&mut self, name: &str) -> bool {
        let Some(index) = MEMBERS.iter().position(|member| *member == name) else {
            return true;
        };
        let bit = 1 << index;
        let first = self.seen & bit == 0;
        self.seen |= bit;
        if !first {
            self.problem(duplicate(name));
        }
        first
    }

    fn problem(&mut self, problem: Problem) {
        if self.problems.len() < limit::PROBLEMS_MAX {
            self.problems.push(problem);
        }
    }

    fn set(&mut self, name: Cow<'a, str>, value: Scalar<'a>) {
        match &*name {
            "specversion" => self.specversion = self.borrowed_text(&name, value),
            "id" => self.event.id = self.text(&name, value).unwrap_or_default(),
            "source" => self.event.source = self.text(&name, value).unwrap_or_default(),
            "type" => self.event.kind = self.text(&name, value).unwrap_or_default(),
            "subject" => self.event.subject = self.text(&name, value),
            "time" => self.event.time = self.text(&name, value),
            "datacontenttype" => self.event.content_type = self.text(&name, value),
            "dataschema" => self.event.schema = self.text(&name, value),
            "data_base64" => self.set_base64(value),
            _ => self.set_extension(name, value),
        }
    }

    /// The value of an attribute that CloudEvents defines as text.
    fn text(&mut self, name: &str, value: Scalar<'a>) -> Option<String> {
        self.borrowed_text(name, value).map(Cow::into_owned)
    }

    fn borrowed_text(&mut self, name: &str, value: Scalar<'a>) -> Option<Cow<'a, str>> {
        match value {
            Scalar::Text(text) => Some(text),
            Scalar::Null => None,
            _ => {
                self.problem(invalid(name, "must be a string"));
                None
            }
        }
    }

    fn set_base64(&mut self, value: Scalar<'a>) {
        match value {
            Scalar::Text(Cow::Borrowed(text)) => self.data_base64 = Some(text.as_bytes().into()),
            Scalar::Text(Cow::Owned(text)) => self.data_base64 = Some(text.into_bytes().into()),
            Scalar::Null => {}
            _ => self.problem(bad_data("must be a base64 string")),
        }
    }

    fn set_extension(&mut self, name: Cow<'a, str>, value: Scalar<'a>) {
        if self.has_too_many() {
            return;
        }
        if self.absent.contains(&name) || self.event.extension(&name).is_some() {
            return self.problem(duplicate(&name));
        }
        let value = match value {
            Scalar::Null => return self.absent.push(name),
            Scalar::Boolean(value) => Attribute::Boolean(value),
            Scalar::Integer(value) => Attribute::Integer(value),
            Scalar::Text(text) => Attribute::Text(text.into_owned()),
            Scalar::Other => {
                let detail = "must be a string, a boolean or a 32-bit integer";
                return self.problem(invalid(&name, detail));
            }
        };
        self.event.extensions.push((name.into_owned(), value));
    }

    /// Null extensions are counted apart from the others, since an extension may be filled in
    /// later.
    fn has_too_many(&self) -> bool {
        self.event.extension_count().max(self.absent.len()) > limit::EXTENSIONS_MAX
    }

    /// Returns the event, or its problems. `text` is the text that was parsed.
    fn finish(mut self, text: &Bytes, validates: bool) -> Result<Event, Vec<Problem>> {
        self.check_specversion();
        if self.has_too_many() {
            self.problem(too_many());
        }
        match self.read_data(text) {
            Ok(data) => self.event.data = data,
            Err(problem) => self.problem(problem),
        }
        let attribute_problems = validates.then(|| self.event.problems());
        for problem in attribute_problems.into_iter().flatten() {
            if !self.is_reported(&problem.pointer) {
                self.problem(problem);
            }
        }
        if self.problems.is_empty() {
            return Ok(self.event);
        }
        Err(self.problems)
    }

    /// Whether `pointer` has a problem already. So a value of the wrong type is not also reported
    /// as missing.
    fn is_reported(&self, pointer: &str) -> bool {
        self.problems
            .iter()
            .any(|problem| problem.pointer == pointer)
    }

    fn check_specversion(&mut self) {
        match self.specversion.as_deref() {
            Some("1.0") => {}
            None if self.is_reported("/specversion") => {}
            None => self.problem(missing("specversion")),
            Some(_) => {
                let detail = "must be \"1.0\": other CloudEvents versions are not supported";
                self.problem(Problem::new(
                    "/specversion",
                    "unsupported_specversion",
                    detail,
                ));
            }
        }
    }

    fn read_data(&self, text: &Bytes) -> Result<Data, Problem> {
        let data = self.data.map(RawValue::get);
        match (data, &self.data_base64) {
            (None | Some("null"), Some(encoded)) => read_base64(encoded),
            (Some(_), Some(_)) => Err(Problem::new(
                pointer("data_base64"),
                "conflicting_data",
                "an event must not have both data and data_base64",
            )),
            (Some(raw), None) if raw.starts_with('"') && self.is_text() => read_text(raw, text),
            (Some(raw), None) => Ok(Data::Json(json_with_padding(raw, text))),
            (None, None) => Ok(Data::None),
        }
    }

    /// Whether a data string stands for text, and not for a JSON string.
    fn is_text(&self) -> bool {
        let content_type = self.event.content_type.as_deref();
        content_type.is_some_and(|content_type| !media_type::is_json(content_type))
    }
}

/// The JSON value `raw`, which is a slice of `text`, with the white space around it if
/// [`PADDED_DATA`] precedes it.
fn json_with_padding(raw: &str, text: &Bytes) -> Bytes {
    let start = raw.as_ptr().addr() - text.as_ptr().addr();
    let end = start + raw.len();
    let before = text[..start].trim_ascii_end();
    if !before.ends_with(PADDED_DATA.as_bytes()) {
        return text.slice(start..end);
    }
    let after = text[end..].trim_ascii_start();
    text.slice(before.len()..text.len() - after.len())
}

fn read_base64(encoded: &[u8]) -> Result<Data, Problem> {
    let bytes = super::binary::decode(encoded)
        .map_err(|error| bad_data(&format!("must be base64 (RFC 4648): {error}")))?;
    Ok(Data::Binary(bytes.into()))
}

fn read_text(raw: &str, text: &Bytes) -> Result<Data, Problem> {
    if !raw.contains('\\') {
        return Ok(Data::Text(
            text.slice_ref(&raw.as_bytes()[1..raw.len() - 1]),
        ));
    }
    let unescaped: String = serde_json::from_str(raw)
        .map_err(|error| Problem::new("/data", "invalid_data", format!("must be text: {error}")))?;
    Ok(Data::Text(unescaped.into()))
}

fn bad_data(detail: &str) -> Problem {
    Problem::new(pointer("data_base64"), "invalid_data", detail)
}

impl<'de> Deserialize<'de> for Draft<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(DraftVisitor { is_quick: false })
    }
}

/// A draft whose `data_base64` is read as bytes, which skips the search for control characters.
/// Decoding refuses them anyway, but with a less exact error.
struct QuickDraft<'a>(Draft<'a>);

impl<'de> Deserialize<'de> for QuickDraft<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let draft = deserializer.deserialize_map(DraftVisitor { is_quick: true });
        draft.map(Self)
    }
}

struct DraftVisitor {
    is_quick: bool,
}

impl<'de> Visitor<'de> for DraftVisitor {
    type Value = Draft<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a CloudEvent")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Draft<'de>, A::Error> {
        let mut draft = Draft::default();
        while let Some(MemberName(name)) = map.next_key()? {
            let is_first = draft.is_first(&name);
            if name == "data" {
                draft.data = Some(map.next_value()?);
                continue;
            }
            if self.is_quick && name == "data_base64" {
                let encoded: Option<Base64<'_>> = map.next_value()?;
                draft.data_base64 = encoded.map(|base64| base64.0);
                continue;
            }

            let value = map.next_value()?;
            if is_first {
                draft.set(name, value);
            }
        }
        Ok(draft)
    }
}

/// A member's name, borrowed unless it has escapes.
#[derive(serde::Deserialize)]
struct MemberName<'a>(#[serde(borrow)] Cow<'a, str>);

/// The text of `data_base64`, borrowed unless it has escapes.
#[derive(serde::Deserialize)]
struct Base64<'a>(#[serde(borrow)] Cow<'a, [u8]>);

/// The value of an attribute.
enum Scalar<'a> {
    Null,
    Boolean(bool),
    Integer(i32),
    Text(Cow<'a, str>),
    /// An object, an array, or a number that is not a 32-bit integer.
    Other,
}

impl<'de> Deserialize<'de> for Scalar<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarVisitor)
    }
}

struct ScalarVisitor;

impl<'de> Visitor<'de> for ScalarVisitor {
    type Value = Scalar<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Scalar<'de>, E> {
        Ok(Scalar::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Scalar<'de>, E> {
        Ok(Scalar::Boolean(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Scalar<'de>, E> {
        Ok(i32::try_from(value).map_or(Scalar::Other, Scalar::Integer))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Scalar<'de>, E> {
        Ok(i32::try_from(value).map_or(Scalar::Other, Scalar::Integer))
    }

    /// `-0`, `3.0` and `3e1` are integers, too.
    fn visit_f64<E>(self, value: f64) -> Result<Scalar<'de>, E> {
        let is_whole = value.fract() == 0.0 && value.abs() <= f64::from(i32::MAX) + 1.0;
        #[allow(
            clippy::cast_possible_truncation,
            reason = "a whole number of 33 bits at most"
        )]
        let whole = if is_whole {
            i32::try_from(value as i64).ok()
        } else {
            None
        };
        Ok(whole.map_or(Scalar::Other, Scalar::Integer))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Scalar<'de>, E> {
        Ok(Scalar::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E>(self, text: &str) -> Result<Scalar<'de>, E> {
        Ok(Scalar::Text(Cow::Owned(text.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Scalar<'de>, A::Error> {
        while seq.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Scalar::Other)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Scalar<'de>, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(Scalar::Other)
    }
}

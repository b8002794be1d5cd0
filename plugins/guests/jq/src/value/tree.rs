//! [`Value`], and how it is read from JSON.

use std::cell::OnceCell;
use std::rc::Rc;

use foldhash::fast::FixedState;
use indexmap::IndexMap;

use super::number::Number;
use super::scan;
use super::text::Text;

/// The members of an object, in order.
pub(crate) type Map = IndexMap<Text, Value, FixedState>;

/// An error that an expression can catch.
pub(crate) type Error = jaq_core::Error<Value>;

pub(crate) type ValueResult<T = Value> = Result<T, Error>;

/// A JSON value. Clones are cheap.
#[derive(Clone, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    Bool(bool),
    Number(Number),
    String(Text),
    Array(Rc<Lazy<Vec<Value>>>),
    Object(Rc<Lazy<Map>>),
}

/// The items of an array or object, which are parsed when they are first used.
#[derive(Clone)]
pub(crate) struct Lazy<T> {
    /// Valid JSON of the items, until they are changed.
    json: Option<Text>,
    items: OnceCell<T>,
}

/// The contents of a [`Lazy`].
pub(crate) trait Items: Clone + Default {
    /// Parses one level of `json`, which begins with the opening bracket, and validates the rest.
    fn parse(json: &Text) -> Option<Self>;
}

impl<T: Items> Lazy<T> {
    fn new(json: Option<Text>, items: OnceCell<T>) -> Rc<Self> {
        Rc::new(Self { json, items })
    }

    fn parse(json: Text) -> Option<Rc<Self>> {
        let items = T::parse(&json)?;
        Some(Self::new(Some(json), items.into()))
    }

    pub(super) fn json(&self) -> Option<&Text> {
        self.json.as_ref()
    }

    pub(crate) fn items(&self) -> &T {
        let parse = || self.json().and_then(T::parse).unwrap_or_default();
        self.items.get_or_init(parse)
    }

    /// The items for a change. They are copied first if they are shared.
    pub(crate) fn items_mut(self: &mut Rc<Self>) -> &mut T {
        self.items();
        let lazy = Rc::make_mut(self);
        lazy.json = None;
        lazy.items.get_mut().expect("the items were parsed above")
    }
}

impl Items for Vec<Value> {
    fn parse(json: &Text) -> Option<Self> {
        let mut elements = Self::new();
        let end = scan::items(json.as_bytes(), b']', |at| {
            let (element, end) = read(json, at)?;
            elements.push(element);
            Some(end)
        })?;
        (end == json.as_bytes().len()).then_some(elements)
    }
}

impl Items for Map {
    fn parse(json: &Text) -> Option<Self> {
        let bytes = json.as_bytes();
        // A guess that saves most objects from growing.
        let capacity = (bytes.len() / 16).min(28);
        let mut members = Self::with_capacity_and_hasher(capacity, FixedState::default());
        let end = scan::items(bytes, b'}', |at| {
            let is_key = *bytes.get(at)? == b'"';
            let (key, end) = read_string(json, is_key.then_some(at)?)?;
            let (value, end) = read(json, scan::colon(bytes, end)?)?;
            members.insert(key, value);
            Some(end)
        })?;
        (end == bytes.len()).then_some(members)
    }
}

#[inline(always)]
fn read_string(json: &Text, at: usize) -> Option<(Text, usize)> {
    let (end, has_escapes) = scan::string(json.as_bytes(), at)?;
    let contents = json.slice(at + 1..end - 1);
    match has_escapes {
        true => Some((scan::unescape(contents.as_str()).into(), end)),
        false => Some((contents, end)),
    }
}

/// Reads the value at an offset, and returns the offset after it.
#[inline(always)]
fn read(json: &Text, at: usize) -> Option<(Value, usize)> {
    let bytes = json.as_bytes();
    let first = *bytes.get(at)?;
    let end = match first {
        b'"' => return read_string(json, at).map(|(text, end)| (Value::String(text), end)),
        b'[' | b'{' => scan::container(bytes, at)?,
        _ => scan::scalar(bytes, at)?,
    };
    let value = match first {
        b'[' => Value::Array(Lazy::new(Some(json.slice(at..end)), OnceCell::new())),
        b'{' => Value::Object(Lazy::new(Some(json.slice(at..end)), OnceCell::new())),
        b'n' => Value::Null,
        b't' | b'f' => Value::Bool(first == b't'),
        _ => Value::Number(Number::from_json(json.slice(at..end))),
    };
    Some((value, end))
}

impl Value {
    /// Parses a JSON document; `None` if it is invalid.
    pub(crate) fn parse(json: &str) -> Option<Self> {
        Self::parse_trimmed(json.trim_ascii().into())
    }

    /// Parses a JSON document that has no whitespace around it, without copying it.
    pub(crate) fn parse_trimmed(json: Text) -> Option<Self> {
        match json.as_bytes().first()? {
            b'[' => Lazy::parse(json).map(Self::Array),
            b'{' => Lazy::parse(json).map(Self::Object),
            _ => read(&json, 0).and_then(|(it, end)| (end == json.as_bytes().len()).then_some(it)),
        }
    }

    /// Parses a JSON object, but keeps only the members with these keys. Also returns whether there
    /// were others.
    pub(crate) fn parse_members(json: &str, keys: &[Text]) -> Option<(Self, bool)> {
        let json = Text::from(json.trim_ascii());
        let bytes = Some(json.as_bytes()).filter(|it| it.starts_with(b"{"))?;
        let mut members = Map::with_capacity_and_hasher(keys.len(), FixedState::default());
        let mut has_others = false;
        let end = scan::items(bytes, b'}', |start| {
            let is_key = *bytes.get(start)? == b'"';
            let (end, has_escapes) = scan::string(bytes, is_key.then_some(start)?)?;
            let decoded = has_escapes.then(|| scan::unescape(&json.as_str()[start + 1..end - 1]));
            let key = decoded
                .as_ref()
                .map_or(&bytes[start + 1..end - 1], String::as_bytes);
            let at = scan::colon(bytes, end)?;
            let Some(key) = keys.iter().find(|wanted| wanted.has_bytes(key)) else {
                has_others = true;
                return scan::value(bytes, at);
            };
            let (value, end) = read(&json, at)?;
            members.insert(key.clone(), value);
            Some(end)
        })?;
        (end == bytes.len()).then(|| (members.into(), has_others))
    }

    /// Reads one member of a JSON object, which is `null` if it is missing. `None` if `json` is
    /// not a valid object, or has a key with escapes.
    pub(crate) fn parse_member(json: &Text, key: &str) -> Option<Self> {
        let bytes = json.as_bytes();
        if !bytes.starts_with(b"{") {
            return None;
        }

        let mut member = Self::Null;
        scan::items(bytes, b'}', |start| {
            let (key_end, has_escapes) = scan::string(bytes, start)?;
            if has_escapes || bytes[start] != b'"' {
                return None;
            }
            let at = scan::colon(bytes, key_end)?;
            if &bytes[start + 1..key_end - 1] != key.as_bytes() {
                return scan::value(bytes, at);
            }
            let (value, end) = read(json, at)?;
            member = value;
            Some(end)
        })?;
        Some(member)
    }

    /// The result of jq's `type`.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }
}

impl From<Vec<Value>> for Value {
    fn from(elements: Vec<Self>) -> Self {
        Self::Array(Lazy::new(None, elements.into()))
    }
}

impl FromIterator<Value> for Value {
    fn from_iter<I: IntoIterator<Item = Self>>(elements: I) -> Self {
        Vec::from_iter(elements).into()
    }
}

impl From<Map> for Value {
    fn from(members: Map) -> Self {
        Self::Object(Lazy::new(None, members.into()))
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Bool(flag)
    }
}

impl From<isize> for Value {
    fn from(integer: isize) -> Self {
        Self::Number(Number::Integer(integer as i64))
    }
}

impl From<usize> for Value {
    fn from(integer: usize) -> Self {
        Self::Number((integer as i128).into())
    }
}

impl From<i128> for Value {
    fn from(integer: i128) -> Self {
        Self::Number(integer.into())
    }
}

impl From<f64> for Value {
    fn from(float: f64) -> Self {
        Self::Number(float.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::String(text.into())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

//! [`Value`], and how it is read from JSON.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use foldhash::fast::FixedState;
use indexmap::IndexMap;

use super::number::Number;
use super::scan::{self, Layout, Member};
use super::text::Text;

/// Largest object in which a member is found by a scan, in bytes.
const SCANNED_BYTES_MAX: usize = 256;

/// Most scans of one object. The next lookup parses it into a map, which makes later ones fast.
const SCANS_MAX: u8 = 2;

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
    layout: Layout,
    /// How often `json` has been scanned for a member.
    scans: Cell<u8>,
    items: OnceCell<T>,
}

/// The contents of a [`Lazy`].
pub(crate) trait Items: Clone + Default {
    /// Parses one level of `json`, which begins with the opening bracket, and validates the rest.
    fn parse(json: &Text) -> Option<Self>;
}

impl<T: Items> Lazy<T> {
    fn new(json: Option<Text>, layout: Layout, items: OnceCell<T>) -> Rc<Self> {
        Rc::new(Self {
            json,
            layout,
            scans: Cell::new(0),
            items,
        })
    }

    fn parse(json: Text) -> Option<Rc<Self>> {
        let items = T::parse(&json)?;
        Some(Self::new(Some(json), Layout::default(), items.into()))
    }

    pub(super) fn json(&self) -> Option<&Text> {
        self.json.as_ref()
    }

    pub(super) fn layout(&self) -> Layout {
        self.layout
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

impl Lazy<Map> {
    /// The value of a member, or `null`. Most small objects are asked for only one or two, which
    /// does not pay for a map.
    pub(crate) fn member(&self, key: &Text) -> Value {
        if let Some(json) = self.json()
            && self.items.get().is_none()
            && json.as_bytes().len() <= SCANNED_BYTES_MAX
            && self.scans.get() < SCANS_MAX
        {
            self.scans.update(|scans| scans + 1);
            if let Some(value) = Value::parse_member(json, key.as_bytes()) {
                return value;
            }
        }
        self.items().get(key).cloned().unwrap_or_default()
    }
}

impl Items for Vec<Value> {
    fn parse(json: &Text) -> Option<Self> {
        parse_array(json)
    }
}

impl Items for Map {
    fn parse(json: &Text) -> Option<Self> {
        parse_object(json)
    }
}

#[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
fn parse_array(json: &Text) -> Option<Vec<Value>> {
    let mut elements = Vec::new();
    let bytes = json.padded_bytes();
    let end = scan::items(
        bytes,
        b']',
        #[inline(always)]
        |start| {
            let (end, layout) = scan::value(bytes, start)?;
            elements.push(Value::from_scanned(json.slice(start..end), layout));
            Some(end)
        },
    )?;
    (end == json.as_bytes().len()).then_some(elements)
}

#[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
fn parse_object(json: &Text) -> Option<Map> {
    // A guess that saves most objects from growing.
    let capacity = (json.as_bytes().len() / 16).min(28);
    let mut members = Map::with_capacity_and_hasher(capacity, FixedState::default());
    let end = scan::members(
        json.padded_bytes(),
        #[inline(always)]
        |member| {
            insert_member(&mut members, json, member);
            Some(())
        },
    )?;
    (end == json.as_bytes().len()).then_some(members)
}

/// Adds a member of the object `json`.
#[inline]
pub(super) fn insert_member(members: &mut Map, json: &Text, member: Member) {
    let key = decode(json.slice(member.name), member.name_has_escapes);
    members.insert(
        key,
        Value::from_scanned(json.slice(member.value), member.layout),
    );
}

/// The string that the text between two quotes stands for.
#[inline(always)]
fn decode(contents: Text, has_escapes: bool) -> Text {
    if has_escapes {
        return scan::unescape(contents.as_str()).into();
    }
    contents
}

impl Value {
    /// Converts the text of one value, which a scan has found to be valid.
    #[inline(always)]
    pub(super) fn from_scanned(json: Text, layout: Layout) -> Self {
        match json.as_bytes()[0] {
            b'"' => Self::String(decode(json.without_quotes(), layout.has_escapes)),
            b'[' => Self::Array(Lazy::new(Some(json), layout, OnceCell::new())),
            b'{' => Self::Object(Lazy::new(Some(json), layout, OnceCell::new())),
            b'n' => Self::Null,
            b't' => Self::Bool(true),
            b'f' => Self::Bool(false),
            _ => Self::Number(Number::from_json(json)),
        }
    }

    /// Parses a JSON document; `None` if it is invalid.
    pub(crate) fn parse(json: &str) -> Option<Self> {
        Self::parse_trimmed(json.trim_ascii().into())
    }

    /// Parses a JSON document that has no whitespace around it, without copying it.
    #[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
    pub(crate) fn parse_trimmed(json: Text) -> Option<Self> {
        match json.as_bytes().first()? {
            b'[' => Lazy::parse(json).map(Self::Array),
            b'{' => Lazy::parse(json).map(Self::Object),
            _ => {
                let (end, layout) = scan::value(json.as_bytes(), 0)?;
                (end == json.as_bytes().len()).then(|| Self::from_scanned(json, layout))
            }
        }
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
        Self::Array(Lazy::new(None, Layout::default(), elements.into()))
    }
}

impl FromIterator<Value> for Value {
    fn from_iter<I: IntoIterator<Item = Self>>(elements: I) -> Self {
        Vec::from_iter(elements).into()
    }
}

impl From<Map> for Value {
    fn from(members: Map) -> Self {
        Self::Object(Lazy::new(None, Layout::default(), members.into()))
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

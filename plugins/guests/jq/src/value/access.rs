//! Indexing, iteration and updates: the interface between jaq and [`Value`].

use std::mem::take;
use std::ops::Range;

use jaq_core::box_iter::{BoxIter, box_once};
use jaq_core::path::Opt;
use jaq_core::{ValT, ValX};

use super::number::Number;
use super::tree::{Error, Map, Value, ValueResult};

/// Highest index to which an assignment extends an array.
const INDEX_MAX: usize = 1 << 20;

/// The bounds of a slice.
type Bounds<'a> = Range<Option<&'a Value>>;

/// Resolves an index, which counts from the end if it is negative. It may lie past the end.
pub(crate) fn position(index: &Number, length: usize) -> Option<usize> {
    let index = index.as_f64().trunc();
    let index = if index < 0.0 {
        index + length as f64
    } else {
        index
    };
    (index >= 0.0).then_some(index as usize)
}

/// Resolves the bounds of a slice within `length`.
pub(crate) fn clamp(bounds: Bounds<'_>, length: usize) -> ValueResult<Range<usize>> {
    let resolve = |bound: Option<&Value>, default, round: fn(f64) -> f64| match bound {
        None | Some(Value::Null) => Ok(default),
        Some(bound) if bound.number()?.is_nan() => Ok(default),
        Some(bound) => {
            let bound = bound.number()?;
            let index = bound + if bound < 0.0 { length as f64 } else { 0.0 };
            Ok::<_, Error>((round(index) as usize).min(length))
        }
    };
    let start = resolve(bounds.start, 0, f64::floor)?;
    Ok(start..resolve(bounds.end, length, f64::ceil)?.max(start))
}

/// The bounds of a slice in a path, which is an object with `start` and `end`.
pub(crate) fn bounds(slice: &Map) -> Bounds<'_> {
    slice.get(&b"start"[..])..slice.get(&b"end"[..])
}

fn is_slice(index: &Map) -> bool {
    let Range { start, end } = bounds(index);
    start.is_some() && end.is_some()
}

impl Value {
    pub(crate) fn number(&self) -> ValueResult<f64> {
        match self {
            Self::Number(number) => Ok(number.as_f64()),
            _ => Err(self.unexpected("a number")),
        }
    }

    pub(crate) fn text(&self) -> ValueResult<&str> {
        match self {
            Self::String(text) => Ok(text.as_str()),
            _ => Err(self.unexpected("a string")),
        }
    }

    pub(crate) fn elements(&self) -> ValueResult<&[Self]> {
        match self {
            Self::Array(array) => Ok(array.items()),
            _ => Err(self.unexpected("an array")),
        }
    }

    /// An object with these members.
    pub(crate) fn object<'a>(members: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        let members = members.into_iter().map(|(key, value)| (key.into(), value));
        members.collect::<Map>().into()
    }

    /// `..` and `?` discard this error and the next, so they are formatted only if they are shown.
    pub(crate) fn not_indexable(&self, index: &Self) -> Error {
        Error::index(self.clone(), index.clone())
    }

    pub(crate) fn not_a_key(&self) -> Error {
        self.unexpected("a string as an object key")
    }

    /// Whether it is an object without a member of this name.
    pub(crate) fn lacks_member(&self, key: &Self) -> bool {
        match (self, key) {
            (Self::Object(object), Self::String(key)) => !object.items().contains_key(key),
            _ => false,
        }
    }

    fn not_iterable(&self) -> Error {
        Error::typ(self.clone(), "an array or object")
    }

    /// Replaces an element by the result of `update`, or removes it if there is none.
    fn update_element<'a>(
        mut self,
        index: &Number,
        update: impl FnOnce(Self) -> Option<ValX<'a, Self>>,
    ) -> ValX<'a, Self> {
        let mut created = Vec::new();
        let elements = match &mut self {
            Self::Array(array) => array.items_mut(),
            _ => &mut created,
        };
        let at = position(index, elements.len());
        let Some(at) = at.filter(|at| *at < elements.len().max(INDEX_MAX)) else {
            return Err(Error::str(format!("the array index {index} is out of range")).into());
        };
        match update(elements.get_mut(at).map(take).unwrap_or_default()).transpose()? {
            Some(new) => {
                elements.resize(elements.len().max(at + 1), Self::Null);
                elements[at] = new;
            }
            None if at < elements.len() => drop(elements.remove(at)),
            None => {}
        }
        Ok(if created.is_empty() {
            self
        } else {
            created.into()
        })
    }
}

impl From<Range<Option<Value>>> for Value {
    fn from(slice: Range<Option<Self>>) -> Self {
        let bounds = [("start", slice.start), ("end", slice.end)];
        Self::object(bounds.map(|(key, bound)| (key, bound.unwrap_or_default())))
    }
}

impl ValT for Value {
    fn from_num(text: &str) -> ValueResult {
        let number = Number::parse(text).map(Self::Number);
        number.ok_or_else(|| Error::str(format!("cannot parse {} as a number", Self::from(text))))
    }

    fn from_map<I: IntoIterator<Item = (Self, Self)>>(members: I) -> ValueResult {
        let mut object = Map::default();
        for (key, value) in members {
            match key {
                Self::String(key) => object.insert(key, value),
                other => return Err(other.not_a_key()),
            };
        }
        Ok(object.into())
    }

    fn key_values(self) -> BoxIter<'static, ValueResult<(Self, Self)>> {
        match self {
            Self::Array(array) => {
                let indices = 0..array.items().len();
                Box::new(indices.map(move |at| Ok((at.into(), array.items()[at].clone()))))
            }
            Self::Object(object) => Box::new((0..object.items().len()).filter_map(move |at| {
                let (key, value) = object.items().get_index(at)?;
                Some(Ok((Self::String(key.clone()), value.clone())))
            })),
            other => box_once(Err(other.not_iterable())),
        }
    }

    fn values(self) -> BoxIter<'static, ValueResult> {
        match self {
            Self::Array(array) => {
                Box::new((0..array.items().len()).map(move |at| Ok(array.items()[at].clone())))
            }
            Self::Object(object) => {
                Box::new((0..object.items().len()).map(move |at| Ok(object.items()[at].clone())))
            }
            other => box_once(Err(other.not_iterable())),
        }
    }

    fn index(self, index: &Self) -> ValueResult {
        let found = match (&self, index) {
            (Self::Object(object), Self::String(key)) => object.items().get(key),
            (Self::Array(array), Self::Number(index)) => {
                position(index, array.items().len()).and_then(|at| array.items().get(at))
            }
            (Self::Null, Self::String(_) | Self::Number(_) | Self::Object(_)) => None,
            (Self::Array(_) | Self::String(_), Self::Object(slice)) if is_slice(slice.items()) => {
                return self.range(bounds(slice.items()));
            }
            (Self::Array(array), Self::Array(part)) => {
                let (elements, part) = (array.items(), part.items());
                let is_at = |at: &usize| !part.is_empty() && elements[*at..].starts_with(part);
                return Ok((0..elements.len()).filter(is_at).map(Self::from).collect());
            }
            _ => return Err(self.not_indexable(index)),
        };
        Ok(found.cloned().unwrap_or_default())
    }

    fn range(self, bounds: Bounds<'_>) -> ValueResult {
        match &self {
            Self::Null => Ok(Self::Null),
            Self::Array(array) => {
                let elements = array.items();
                Ok(elements[clamp(bounds, elements.len())?].to_vec().into())
            }
            Self::String(text) => {
                let whole = text.as_str();
                let range = clamp(bounds, whole.chars().count())?;
                let offset = |at| whole.char_indices().nth(at).map_or(whole.len(), |it| it.0);
                Ok(Self::String(
                    text.slice(offset(range.start)..offset(range.end)),
                ))
            }
            _ => Err(self.unexpected("an array or string to slice")),
        }
    }

    fn map_values<'a, I: Iterator<Item = ValX<'a, Self>>>(
        self,
        opt: Opt,
        update: impl Fn(Self) -> I,
    ) -> ValX<'a, Self> {
        match self {
            Self::Array(mut array) => {
                let elements = take(array.items_mut()).into_iter();
                elements.filter_map(|it| update(it).next()).collect()
            }
            Self::Object(mut object) => {
                let members = object.items_mut();
                for (key, value) in take(members) {
                    if let Some(value) = update(value).next() {
                        members.insert(key, value?);
                    }
                }
                Ok(Self::Object(object))
            }
            other => opt.fail(other, |it| it.not_iterable().into()),
        }
    }

    fn map_index<'a, I: Iterator<Item = ValX<'a, Self>>>(
        mut self,
        index: &Self,
        opt: Opt,
        update: impl Fn(Self) -> I,
    ) -> ValX<'a, Self> {
        match (&mut self, index) {
            (Self::Object(object), Self::String(key)) => {
                let members = object.items_mut();
                match update(members.get_mut(key).map(take).unwrap_or_default()).next() {
                    Some(new) => members.insert(key.clone(), new?),
                    None => members.shift_remove(key),
                };
                Ok(self)
            }
            (Self::Null, Self::String(_)) => match update(Self::Null).next() {
                Some(new) => Ok(Self::from_map([(index.clone(), new?)])?),
                None => Ok(self),
            },
            (Self::Null | Self::Array(_), Self::Number(index)) => {
                self.update_element(index, |old| update(old).next())
            }
            (Self::Null | Self::Array(_), Self::Object(slice)) if is_slice(slice.items()) => {
                self.map_range(bounds(slice.items()), opt, update)
            }
            _ => opt.fail(self, |it| it.not_indexable(index).into()),
        }
    }

    fn map_range<'a, I: Iterator<Item = ValX<'a, Self>>>(
        self,
        bounds: Bounds<'_>,
        opt: Opt,
        update: impl Fn(Self) -> I,
    ) -> ValX<'a, Self> {
        let elements: &[Self] = match &self {
            Self::Array(array) => array.items(),
            Self::Null => &[],
            _ => return opt.fail(self, |it| it.unexpected("an array").into()),
        };
        let range = clamp(bounds.clone(), elements.len())?;
        let new = update(self.clone().range(bounds)?).next();
        let new = new.unwrap_or_else(|| Ok(Vec::new().into()))?;
        let parts = [
            &elements[..range.start],
            new.elements()?,
            &elements[range.end..],
        ];
        Ok(parts.concat().into())
    }

    fn as_bool(&self) -> bool {
        !matches!(self, Self::Null | Self::Bool(false))
    }

    fn into_string(self) -> Self {
        match self {
            Self::String(_) => self,
            other => other.to_json(usize::MAX).into(),
        }
    }
}

impl jaq_std::ValT for Value {
    fn into_seq<S: FromIterator<Self>>(self) -> Result<S, Self> {
        match self {
            Self::Array(array) => Ok(array.items().iter().cloned().collect()),
            other => Err(other),
        }
    }

    fn is_int(&self) -> bool {
        matches!(self, Self::Number(number) if number.is_integer())
    }

    fn as_isize(&self) -> Option<isize> {
        match self {
            Self::Number(number) => number.as_i128()?.try_into().ok(),
            _ => None,
        }
    }

    fn as_f64(&self) -> Option<f64> {
        self.number().ok()
    }

    fn is_utf8_str(&self) -> bool {
        matches!(self, Self::String(_))
    }

    fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::String(text) => Some(text.as_bytes()),
            _ => None,
        }
    }

    fn as_sub_str(&self, part: &[u8]) -> Self {
        String::from_utf8_lossy(part).into_owned().into()
    }

    fn from_utf8_bytes(bytes: impl AsRef<[u8]> + Send + 'static) -> Self {
        String::from_utf8_lossy(bytes.as_ref()).into_owned().into()
    }
}

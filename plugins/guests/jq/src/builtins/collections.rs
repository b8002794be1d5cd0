//! Functions on values of any type, arrays and objects.

use jaq_core::ValT;

use super::native::{Function, nullary, unary};
use crate::value::{Error, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    // jaq computes these five, which takes longer.
    ("null", 0, |call| nullary(call, |_| Ok(Value::Null))),
    ("true", 0, |call| nullary(call, |_| Ok(true.into()))),
    ("false", 0, |call| nullary(call, |_| Ok(false.into()))),
    ("not", 0, |call| {
        nullary(call, |it| Ok((!it.as_bool()).into()))
    }),
    ("type", 0, |call| {
        nullary(call, |it| Ok(it.type_name().into()))
    }),
    ("length", 0, |call| nullary(call, length)),
    ("from_entries", 0, |call| nullary(call, from_entries)),
    ("has", 1, |call| unary(call, has)),
    ("contains", 1, |call| unary(call, contains)),
    ("indices", 1, |call| unary(call, indices)),
    ("bsearch", 1, |call| unary(call, bsearch)),
];

pub(crate) fn length(value: Value) -> ValueResult {
    Ok(match &value {
        Value::Null => 0_usize.into(),
        Value::Bool(_) => return Err(Error::str(format!("{value} has no length"))),
        Value::Number(number) if number.as_f64() < 0.0 => Value::Number(number.negated()),
        Value::Number(_) => value,
        Value::String(text) => text.as_str().chars().count().into(),
        Value::Array(array) => array.items().len().into(),
        Value::Object(object) => object.items().len().into(),
    })
}

fn from_entries(entries: Value) -> ValueResult {
    let member = |entry: ValueResult| {
        let entry = entry?;
        let Value::Object(fields) = &entry else {
            return Err(entry.unexpected("an object with a key and a value"));
        };
        let field = |name: &&str| fields.items().get(name.as_bytes()).cloned();
        let mut keys = ["key", "Key", "name", "Name"].iter().filter_map(field);
        let key = keys.find(Value::as_bool).unwrap_or_default();
        let value = ["value", "Value"].iter().find_map(field);
        Ok((key, value.unwrap_or_default()))
    };
    Value::from_map(
        entries
            .values()
            .map(member)
            .collect::<ValueResult<Vec<_>>>()?,
    )
}

pub(crate) fn has(value: Value, key: Value) -> ValueResult {
    Ok(Value::Bool(match (&value, &key) {
        (Value::Null, _) => false,
        (Value::Object(object), Value::String(key)) => object.items().contains_key(key),
        (Value::Array(array), Value::Number(index)) => {
            (0.0..array.items().len() as f64).contains(&index.as_f64().trunc())
        }
        _ => return Err(value.not_indexable(&key)),
    }))
}

pub(crate) fn contains(whole: Value, part: Value) -> ValueResult {
    if whole.rank() != part.rank() {
        return Err(Error::str(format!(
            "cannot check whether {whole} contains {part}"
        )));
    }
    Ok(includes(&whole, &part).into())
}

fn includes(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::String(whole), Value::String(part)) => whole.as_str().contains(part.as_str()),
        (Value::Array(whole), Value::Array(part)) => {
            let is_included = |part| whole.items().iter().any(|it| includes(it, part));
            part.items().iter().all(is_included)
        }
        (Value::Object(whole), Value::Object(part)) => {
            let mut members = part.items().iter();
            members.all(|(key, part)| whole.items().get(key).is_some_and(|it| includes(it, part)))
        }
        _ => whole == part,
    }
}

fn indices(whole: Value, part: Value) -> ValueResult {
    match (&whole, &part) {
        (Value::String(whole), Value::String(part)) => {
            let (whole, part) = (whole.as_str(), part.as_str());
            let offsets = whole.char_indices().map(|(offset, _)| offset).enumerate();
            let found =
                offsets.filter(|(_, at)| !part.is_empty() && whole[*at..].starts_with(part));
            Ok(found.map(|(index, _)| index.into()).collect())
        }
        (Value::Array(_), Value::Array(_)) => whole.index(&part),
        (Value::Array(_), _) => whole.index(&vec![part].into()),
        _ => whole.index(&part),
    }
}

fn bsearch(sorted: Value, wanted: Value) -> ValueResult {
    Ok(match sorted.elements()?.binary_search(&wanted) {
        Ok(at) => at.into(),
        Err(at) => (-1 - at as isize).into(),
    })
}

//! Arithmetic and comparison of values.

use std::cmp::Ordering;
use std::ops::{Add, Div, Mul, Neg, Rem, Sub};
use std::rc::Rc;

use super::number::Number;
use super::text::Text;
use super::tree::{Error, Map, Value, ValueResult};

/// Longest string that `*` builds, in bytes.
const REPEAT_BYTES_MAX: usize = 16 << 20;

fn undefined(left: &Value, operator: char, right: &Value) -> ValueResult {
    Err(Error::str(format!(
        "cannot calculate {left} {operator} {right}"
    )))
}

impl Add for Value {
    type Output = ValueResult;

    fn add(self, other: Self) -> ValueResult {
        Ok(match (self, other) {
            (Self::Null, value) | (value, Self::Null) => value,
            (Self::Number(left), Self::Number(right)) => {
                Self::Number(left.combine(&right, i128::checked_add, f64::add))
            }
            (Self::String(left), Self::String(right)) => Self::String(left.append(right.as_str())),
            (Self::Array(mut left), Self::Array(right)) => {
                left.items_mut().extend_from_slice(right.items());
                Self::Array(left)
            }
            (Self::Object(mut left), Self::Object(right)) => {
                let members = left.items_mut();
                for (key, value) in right.items() {
                    members.insert(key.clone(), value.clone());
                }
                Self::Object(left)
            }
            (left, right) => return undefined(&left, '+', &right),
        })
    }
}

impl Sub for Value {
    type Output = ValueResult;

    fn sub(self, other: Self) -> ValueResult {
        Ok(match (self, other) {
            (Self::Number(left), Self::Number(right)) => {
                Self::Number(left.combine(&right, i128::checked_sub, f64::sub))
            }
            (Self::Array(mut left), Self::Array(right)) => {
                left.items_mut().retain(|it| !right.items().contains(it));
                Self::Array(left)
            }
            (left, right) => return undefined(&left, '-', &right),
        })
    }
}

impl Mul for Value {
    type Output = ValueResult;

    fn mul(self, other: Self) -> ValueResult {
        Ok(match (self, other) {
            (Self::Number(left), Self::Number(right)) => {
                Self::Number(left.combine(&right, i128::checked_mul, f64::mul))
            }
            (Self::String(text), Self::Number(count))
            | (Self::Number(count), Self::String(text)) => {
                return repeat(text.as_str(), count.as_f64());
            }
            (Self::Object(mut left), Self::Object(right)) => {
                merge(left.items_mut(), right.items());
                Self::Object(left)
            }
            (left, right) => return undefined(&left, '*', &right),
        })
    }
}

fn repeat(text: &str, count: f64) -> ValueResult {
    if count < 0.0 || count.is_nan() {
        return Ok(Value::Null);
    }
    if text.len().saturating_mul(count as usize) > REPEAT_BYTES_MAX {
        let message = format!("the repeated string exceeds {REPEAT_BYTES_MAX} bytes");
        return Err(Error::str(message));
    }
    Ok(text.repeat(count as usize).into())
}

fn merge(members: &mut Map, others: &Map) {
    for (key, other) in others {
        match (members.get_mut(key), other) {
            (Some(Value::Object(own)), Value::Object(other)) => {
                merge(own.items_mut(), other.items());
            }
            _ => drop(members.insert(key.clone(), other.clone())),
        }
    }
}

impl Div for Value {
    type Output = ValueResult;

    fn div(self, other: Self) -> ValueResult {
        match (&self, &other) {
            (Self::Number(left), Self::Number(right)) if right.as_f64() != 0.0 => {
                let exact =
                    |left: i128, right| (left.checked_rem(right)? == 0).then(|| left / right);
                Ok(Self::Number(left.combine(right, exact, f64::div)))
            }
            (Self::String(text), Self::String(separator)) => {
                let (text, separator) = (text.as_str(), separator.as_str());
                // An empty separator also matches at both ends, and an empty string has no parts.
                let keeps_empty = !text.is_empty() && !separator.is_empty();
                let parts = text.split(separator);
                let parts = parts.filter(|part| keeps_empty || !part.is_empty());
                Ok(parts.map(Self::from).collect())
            }
            _ => undefined(&self, '/', &other),
        }
    }
}

impl Rem for Value {
    type Output = ValueResult;

    fn rem(self, other: Self) -> ValueResult {
        let truncated = |it: &Number| it.as_i128().unwrap_or_else(|| (it.as_f64() as i64).into());
        if let (Self::Number(left), Self::Number(right)) = (&self, &other) {
            if left.as_f64().is_nan() || right.as_f64().is_nan() {
                return Ok(f64::NAN.into());
            }
            if let Some(remainder) = truncated(left).checked_rem(truncated(right)) {
                return Ok(Self::Number(remainder.into()));
            }
        }
        undefined(&self, '%', &other)
    }
}

impl Neg for Value {
    type Output = ValueResult;

    fn neg(self) -> ValueResult {
        match self {
            Self::Number(number) => Ok(Self::Number(number.negated())),
            other => Err(other.unexpected("a number")),
        }
    }
}

impl Value {
    /// Whether both are the same object, rather than equal by coincidence.
    pub(crate) fn is_same_object(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Object(left), Self::Object(right)) => Rc::ptr_eq(left, right),
            _ => false,
        }
    }

    /// Whether both are written alike. Unlike `==`, this considers key order and number format.
    pub(crate) fn is_identical(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Array(left), Self::Array(right)) if Rc::ptr_eq(left, right) => true,
            (Self::Object(left), Self::Object(right)) if Rc::ptr_eq(left, right) => true,
            (Self::Array(left), Self::Array(right)) => {
                let (left, right) = (left.items(), right.items());
                left.len() == right.len() && left.iter().zip(right).all(|(a, b)| a.is_identical(b))
            }
            (Self::Object(left), Self::Object(right)) => {
                let (left, right) = (left.items(), right.items());
                let mut pairs = left.iter().zip(right);
                left.len() == right.len() && pairs.all(|(a, b)| a.0 == b.0 && a.1.is_identical(b.1))
            }
            (Self::Number(Number::Literal(left)), Self::Number(Number::Literal(right))) => {
                left.is_same_slice(right) || left == right
            }
            (Self::Number(left), Self::Number(right)) => left.to_string() == right.to_string(),
            _ => self == other,
        }
    }

    /// The position of the type in jq's sort order.
    pub(crate) fn rank(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Bool(false) => 1,
            Self::Bool(true) => 2,
            Self::Number(_) => 3,
            Self::String(_) => 4,
            Self::Array(_) => 5,
            Self::Object(_) => 6,
        }
    }
}

/// Compares the sorted keys, and then their values.
fn compare_objects(left: &Map, right: &Map) -> Ordering {
    fn sorted(members: &Map) -> (Vec<Value>, Vec<Value>) {
        let key = |key: &Text| Value::String(key.clone());
        let mut keys: Vec<_> = members.keys().map(key).collect();
        keys.sort();
        let value = |key: &Value| match key {
            Value::String(key) => members.get(key).cloned(),
            _ => None,
        };
        let values = keys.iter().filter_map(value).collect();
        (keys, values)
    }
    // The standard library tests for objects by comparing with `{}`.
    if left.is_empty() || right.is_empty() {
        return left.len().cmp(&right.len());
    }
    sorted(left).cmp(&sorted(right))
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(left), Self::Number(right)) => left.compare(right),
            (Self::String(left), Self::String(right)) => left.as_bytes().cmp(right.as_bytes()),
            (Self::Array(left), Self::Array(right)) => left.items().cmp(right.items()),
            (Self::Object(left), Self::Object(right)) => {
                compare_objects(left.items(), right.items())
            }
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Object(left), Self::Object(right)) => left.items() == right.items(),
            _ => self.cmp(other).is_eq(),
        }
    }
}

impl Eq for Value {}

//! Functions that read the tables of the stage, and make keys for them.

use std::net::IpAddr;

use jaq_core::ValT;
use jaq_core::native::bome;
use millrace_plugin::lookups;

use super::native::{Call, Function, Outputs, nullary};
use crate::value::{Error, LEVELS_MAX, Number, Text, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("lookup", 2, |call| call_search(call, lookups::get)),
    ("lookup_floor", 2, |call| call_search(call, lookups::floor)),
    ("!lookup_field", 3, |mut call| {
        let field = call.0.pop_var();
        let key = call.0.pop_var();
        bome(find_field(&call.0.pop_var(), &key, &field))
    }),
    ("ip_number", 0, |call| nullary(call, ip_number)),
];

/// A search of the host, by the name of a table and a key.
pub(crate) type Search = fn(&str, &str) -> Option<Vec<u8>>;

fn call_search(mut call: Call<'_>, search: Search) -> Outputs<'_> {
    let key = call.0.pop_var();
    bome(find_row(&call.0.pop_var(), &key, search))
}

/// The row that `search` finds in the table `name`, or `null`.
pub(crate) fn find_row(name: &Value, key: &Value, search: Search) -> ValueResult {
    let name = name.text()?;

    match row_json(name, key, search)? {
        Some(json) => parse_row(name, json),
        None => Ok(Value::Null),
    }
}

/// `lookup(name; key).field`, as `rewrite` calls it.
pub(crate) fn find_field(name: &Value, key: &Value, field: &Value) -> ValueResult {
    let name = name.text()?;

    let Some(json) = row_json(name, key, lookups::get)? else {
        return Ok(Value::Null);
    };
    match Value::parse_member(&json, field.text()?.as_bytes()) {
        Some(member) => Ok(member),
        None => parse_row(name, json)?.index(field),
    }
}

/// The text keeps the buffer that the host filled, and the row's values are slices of it.
fn row_json(name: &str, key: &Value, search: Search) -> ValueResult<Option<Text>> {
    let row = match key {
        Value::String(key) => search(name, key.as_str()),
        Value::Number(number) => number.to_plain_decimal().and_then(|key| search(name, &key)),
        Value::Null => None,
        _ => return Err(key.unexpected("a string, number or null as a key")),
    };
    Ok(row.map(|row| String::from_utf8(row).expect("a row is JSON text").into()))
}

fn parse_row(name: &str, json: Text) -> ValueResult {
    let row = if json.as_bytes().trim_ascii().len() < json.as_bytes().len() {
        Value::parse(json.as_str())
    } else {
        Value::parse_trimmed(json)
    };

    // The broker stores only valid JSON, so its depth is all that can be wrong.
    row.ok_or_else(|| {
        Error::str(format!(
            "a row of {name} is nested more than {LEVELS_MAX} levels deep"
        ))
    })
}

/// An IP address as the integer by which tables of address ranges are keyed.
fn ip_number(value: Value) -> ValueResult {
    if matches!(value, Value::Null) {
        return Ok(Value::Null);
    }
    let address = value.text()?.parse::<IpAddr>();
    let address = address.map_err(|_| value.unexpected("an IP address"))?;

    // A server that listens on both protocols reports IPv4 clients as `::ffff:192.0.2.1`.
    Ok(match address.to_canonical() {
        IpAddr::V4(address) => i128::from(address.to_bits()).into(),
        IpAddr::V6(address) => Value::Number(Number::Literal(address.to_bits().to_string().into())),
    })
}

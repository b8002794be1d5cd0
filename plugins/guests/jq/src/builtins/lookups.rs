//! Functions that read the tables of the stage, and make keys for them.

use std::net::IpAddr;

use jaq_core::native::bome;
use millrace_plugin::lookups;

use super::native::{Call, Function, nullary};
use crate::value::{Error, LEVELS_MAX, Number, Text, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("lookup", 2, |call| bome(find_row(call, lookups::get))),
    ("lookup_floor", 2, |call| {
        bome(find_row(call, lookups::floor))
    }),
    ("ip_number", 0, |call| nullary(call, ip_number)),
];

fn find_row(mut call: Call<'_>, search: fn(&str, &str) -> Option<Vec<u8>>) -> ValueResult {
    let key = call.0.pop_var();
    let name = call.0.pop_var();
    let name = name.text()?;

    let row = match &key {
        Value::String(key) => search(name, key.as_str()),
        Value::Number(number) => number.to_plain_decimal().and_then(|key| search(name, &key)),
        Value::Null => None,
        _ => return Err(key.unexpected("a string, number or null as a key")),
    };
    let Some(row) = row else {
        return Ok(Value::Null);
    };

    // The broker stores only valid JSON, so its depth is all that can be wrong.
    parse_row(row).ok_or_else(|| {
        Error::str(format!(
            "a row of {name} is nested more than {LEVELS_MAX} levels deep"
        ))
    })
}

/// The value's strings and numbers are slices of the buffer that the host filled.
fn parse_row(row: Vec<u8>) -> Option<Value> {
    let json = String::from_utf8(row).ok()?;
    if json.trim_ascii().len() < json.len() {
        return Value::parse(&json);
    }
    Value::parse_trimmed(Text::from(json))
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

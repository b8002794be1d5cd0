//! Removes a field from an order. The router and the Rust plugin both compile this file.

use indexmap::IndexMap;
use serde::de::Error as _;
use serde_json::value::RawValue;

pub struct Edited<'a> {
    pub tenant: &'a str,
    pub body: Vec<u8>,
}

/// Parses the data once. Like jq, it preserves the order of the remaining fields.
pub fn remove_secret(order: &[u8]) -> serde_json::Result<Edited<'_>> {
    let mut fields: IndexMap<&str, &RawValue> = serde_json::from_slice(order)?;
    fields.shift_remove("secret");

    let Some(&tenant) = fields.get("tenant") else {
        return Err(serde_json::Error::missing_field("tenant"));
    };
    let tenant = serde_json::from_str(tenant.get())?;

    let mut body = Vec::with_capacity(order.len());
    serde_json::to_writer(&mut body, &fields)?;
    Ok(Edited { tenant, body })
}

//! Builds and checks the messages of the `tenants` load: 1 KiB of JSON with a tenant field.

use anyhow::{Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::Deserialize;

use crate::message;

/// The random bytes in a message, which take a third more as base64.
const NOTE_BYTES: usize = 723;

#[derive(Deserialize)]
struct Order<'a> {
    tenant: &'a str,
    number: u64,
    sent: u64,
    note: &'a str,
}

fn note(number: u64) -> String {
    STANDARD.encode(&message::filler(number)[..NOTE_BYTES])
}

/// Consecutive numbers go to the tenants in turn.
pub fn encode(number: u64, tenants: usize) -> Bytes {
    let tenant = number % tenants as u64;
    let sent = message::now();
    let note = note(number);
    format!(r#"{{"tenant":"{tenant}","number":{number},"sent":{sent},"note":"{note}"}}"#).into()
}

pub fn tenant(body: &[u8]) -> Result<usize> {
    let order: Order<'_> = serde_json::from_slice(body)?;
    Ok(order.tenant.parse()?)
}

/// Checks a body that `tenant` has received, and returns its number and send time.
pub fn decode(body: &[u8], tenant: usize) -> Result<(u64, u64)> {
    let order: Order<'_> = serde_json::from_slice(body)?;
    let number = order.number;

    ensure!(order.note == note(number), "message {number} is damaged");
    ensure!(
        order.tenant.parse() == Ok(tenant),
        "message {number} reached the wrong tenant"
    );
    Ok((number, order.sent))
}

//! Builds and checks the messages of the routed loads: 1 KiB of JSON with a tenant field.

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::Deserialize;

use crate::message;
use crate::peer::Load;

/// The random bytes in a message, which take a third more as base64.
const NOTE_BYTES: usize = 723;

/// An order as it is delivered. One that still has its secret does not parse.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Order<'a> {
    tenant: &'a str,
    number: u64,
    sent: u64,
    note: &'a str,
}

fn note(number: u64) -> String {
    STANDARD.encode(&message::filler(number)[..NOTE_BYTES])
}

/// Consecutive numbers go to the tenants in turn. If the load edits orders, they have a secret.
pub fn encode(number: u64, load: &Load) -> Bytes {
    let tenant = number % load.queues as u64;
    let secret = match load.editor {
        Some(_) => r#""secret":"s3cr3t","#,
        None => "",
    };
    let sent = message::now();
    let note = note(number);

    format!(r#"{{"tenant":"{tenant}",{secret}"number":{number},"sent":{sent},"note":"{note}"}}"#)
        .into()
}

pub fn tenant(body: &[u8]) -> Result<usize> {
    let order: Order<'_> = serde_json::from_slice(body)?;
    Ok(order.tenant.parse()?)
}

/// Checks a body that `tenant` has received, and returns its number and send time.
pub fn decode(body: &[u8], tenant: usize) -> Result<(u64, u64)> {
    let order: Order<'_> =
        serde_json::from_slice(body).context("a message is damaged or unedited")?;
    let number = order.number;

    ensure!(order.note == note(number), "message {number} is damaged");
    ensure!(
        order.tenant.parse() == Ok(tenant),
        "message {number} reached the wrong tenant"
    );
    Ok((number, order.sent))
}

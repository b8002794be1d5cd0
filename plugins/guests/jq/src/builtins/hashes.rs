//! Hashes in hexadecimal, with and without a secret key.

use jaq_core::native::bome;
use md5::Md5;
use millrace_plugin::lookups;
use sha1::Sha1;
use sha2::{Digest, Sha256};

use super::bytes::bytes_of;
use super::native::{Call, Function};
use crate::value::{Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("sha256", 0, |call| bome(hash(&call, &digest::<Sha256>))),
    ("sha1", 0, |call| bome(hash(&call, &digest::<Sha1>))),
    ("md5", 0, |call| bome(hash(&call, &digest::<Md5>))),
    ("hmac", 2, |call| bome(hmac(call))),
];

fn digest<D: Digest>(bytes: &[u8]) -> Vec<u8> {
    D::digest(bytes).to_vec()
}

fn hmac(mut call: Call<'_>) -> ValueResult {
    let key = call.0.pop_var();
    let name = call.0.pop_var();
    let key = key.text()?;
    let name = name.text()?;
    hash(&call, &|bytes| lookups::hmac(name, key, bytes))
}

/// Hashes the input with `algorithm`.
fn hash(call: &Call<'_>, algorithm: &dyn Fn(&[u8]) -> Vec<u8>) -> ValueResult {
    let input = &call.1;
    let digest = match input {
        // Otherwise all events that lack a field would share one pseudonym.
        Value::Null => return Ok(Value::Null),
        // An id has the same hash as a number and as a string.
        Value::Number(number) => {
            let digits = number.to_plain_decimal();
            algorithm(
                digits
                    .ok_or_else(|| input.unexpected("a finite number"))?
                    .as_bytes(),
            )
        }
        _ => algorithm(&bytes_of(input, call.0.data())?),
    };
    Ok(hex::encode(digest).into())
}

//! The tables and secret keys that the plugin's stage pins. They are available from `configure` on.
//!
//! The call fails with `plugin_denied` if the stage does not pin `name`, if a row is read from a
//! secret lookup, or if [`hmac`] names a table or a secret that does not exist.
//!
//! A component imports the interface only if it calls one of these functions.

use serde::de::DeserializeOwned;

use crate::Failure;
#[cfg(target_family = "wasm")]
use crate::bindings::filter::millrace::plugin::lookups as host;
#[cfg(not(target_family = "wasm"))]
use crate::testing::lookups as host;

/// Returns the value of the row with exactly this key, as JSON text.
#[must_use]
pub fn get(name: &str, key: &str) -> Option<Vec<u8>> {
    host::get(name, key)
}

/// Returns the value of the greatest key up to `key`, as JSON text, for tables of ranges.
///
/// If all keys of the table are decimal numbers, such as `7`, `007` or `-1.5`, they are compared by
/// value, and a `key` that is not such a number finds nothing. Otherwise they are compared by their
/// bytes.
#[must_use]
pub fn floor(name: &str, key: &str) -> Option<Vec<u8>> {
    host::floor(name, key)
}

/// Deserializes the row that [`get`] finds. The cells of a table from a CSV file are strings.
///
/// # Errors
/// A [`Failure::Reject`] with the code `invalid_row` if the row is not valid for `T`.
pub fn get_json<T: DeserializeOwned>(name: &str, key: &str) -> Result<Option<T>, Failure> {
    get(name, key).map(|row| parse_row(name, &row)).transpose()
}

/// Deserializes the row that [`floor`] finds.
///
/// # Errors
/// As [`get_json`].
pub fn floor_json<T: DeserializeOwned>(name: &str, key: &str) -> Result<Option<T>, Failure> {
    floor(name, key)
        .map(|row| parse_row(name, &row))
        .transpose()
}

/// Returns the 32 bytes of the HMAC-SHA-256 of `data`, under the secret `key` of the secret lookup
/// `name`.
#[must_use]
pub fn hmac(name: &str, key: &str, data: &[u8]) -> Vec<u8> {
    host::hmac(name, key, data)
}

fn parse_row<T: DeserializeOwned>(name: &str, row: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(row).map_err(|error| {
        // serde's message quotes the value, and failures are shown to users who may not read rows.
        let detail = format!(
            "a row of the lookup {name} is not a valid {}, at column {} of its JSON",
            std::any::type_name::<T>(),
            error.column()
        );
        Failure::reject("invalid_row", &detail)
    })
}

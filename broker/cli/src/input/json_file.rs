//! Splits files into JSON values, and many values into requests.

use anyhow::{Result, anyhow};
use serde_json::Deserializer;
use serde_json::value::RawValue;

use super::json_error;

/// Splits the `text` of the file `name` into unparsed values. It accepts JSON Lines, concatenated
/// values as `jq` prints them, and arrays.
///
/// # Errors
/// The text is not JSON.
pub(crate) fn values<'t>(name: &str, text: &'t str) -> Result<Vec<&'t RawValue>> {
    let mut stream = Deserializer::from_str(text).into_iter::<&RawValue>();
    let mut values = Vec::new();
    let mut end = 0;
    while let Some(value) = stream.next() {
        let value = value.map_err(|error| {
            // The parser notices an unterminated value only in a later line.
            let start = text.len() - text[end..].trim_start().len();
            let line = text[..start].matches('\n').count() + 1;
            let is_one_line = line == error.line();
            let error = json_error::explain(text, &error);
            if is_one_line {
                return anyhow!("{name} is not JSON: {error}");
            }
            anyhow!("{name} is not JSON: {error}, in the value that begins at line {line}")
        })?;
        end = stream.byte_offset();

        if value.get().starts_with('[') {
            values.extend(serde_json::from_str::<Vec<&RawValue>>(value.get())?);
        } else {
            values.push(value);
        }
    }
    Ok(values)
}

/// Splits items into requests of at most `count` items and `bytes` bytes. A larger item gets its
/// own request.
pub(crate) fn batches<T>(
    mut items: &[T],
    count_max: usize,
    bytes_max: usize,
    json: fn(&T) -> &RawValue,
) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting_items = items.iter().take(count_max).take_while(|item| {
            bytes += json(item).get().len() + 1;
            bytes <= bytes_max
        });
        let length = fitting_items.count().max(1);
        items.split_off(..length)
    })
}

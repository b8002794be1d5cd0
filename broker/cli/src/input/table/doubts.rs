//! Finds the signs that a valid table means something else than its author thinks.

use std::collections::BTreeMap;

use super::TableOptions;
use super::rows::{Row, find_column};
use super::shape::{cells, sample};
use super::types::{address_range, boolean, is_decimal, plain_decimal};

/// The most columns that a warning names.
const NAMED_MAX: usize = 5;

/// Returns a warning for keys without a type that searches would miss. `key` names their column.
pub(super) fn about_keys(rows: &[Row], key: Option<&str>) -> Option<String> {
    let remedy = |wanted: &str| match key {
        Some(name) => format!(
            "{}, or as `text` if that is intended",
            how_to_type(name, wanted)
        ),
        None => "write the keys as plain numbers".to_owned(),
    };
    let keys = || rows.iter().map(|row| row.key.as_str());

    let is_range = |key: &&str| key.contains('/') && address_range(key).is_ok();
    if let Some(example) = keys().take(1).find(is_range)
        && key.is_some()
    {
        return Some(format!(
            "the keys look like ranges of addresses, such as {example:?}, but no address finds \
             them: {}",
            remedy("cidr")
        ));
    }

    let decimals = keys().filter(|key| is_decimal(key)).count();
    let others = || keys().filter(|key| !is_decimal(key));
    if let Some(example) = others().next()
        && decimals > 0
        && (decimals + others().filter(|key| is_formatted(key)).count()) * 4 >= rows.len() * 3
    {
        return Some(format!(
            "the key {example:?} is not a plain number, so all keys sort as text, and \
             `lookup_floor` puts 900 after 1000: correct it and {}",
            remedy("number")
        ));
    }

    // Leading zeros are part of an id, but these forms come from a program that had a float.
    let is_float = |key: &&str| {
        key.contains('.') && plain_decimal(key).as_deref() != Ok(key) && is_formatted(key)
    };
    let example = keys().find(is_float)?;
    let are_numbers = keys().all(|key| is_decimal(key) || is_exponential(key));
    are_numbers.then(|| {
        format!(
            "no number finds the key {example:?}, since a search writes numbers without needless \
             zeros and exponents: {}",
            remedy("number")
        )
    })
}

/// Whether text looks like a number with separators or an exponent.
fn is_formatted(key: &str) -> bool {
    let unsigned = key.trim_start_matches(['-', '+']);
    let is_grouped =
        |character: char| character.is_ascii_digit() || ",.' \u{a0}".contains(character);
    unsigned.chars().all(is_grouped) || is_exponential(key) || unsigned.eq_ignore_ascii_case("inf")
}

fn is_exponential(key: &str) -> bool {
    key.contains(['+', '-', '.']) && key.contains(['e', 'E']) && key.parse::<f64>().is_ok()
}

/// What the cells of one column could all be.
struct Guess {
    may_be_number: bool,
    may_be_boolean: bool,
    example: Option<String>,
}

/// Returns a warning for the columns of CSV that have no type, and only numbers or booleans.
pub(super) fn about_columns(rows: &[Row], options: &TableOptions) -> Option<String> {
    let mut guesses = BTreeMap::<String, Guess>::new();
    for row in sample(rows) {
        for (name, json) in cells(row.value()) {
            let guess = guesses.entry(name).or_insert(Guess {
                may_be_number: true,
                may_be_boolean: true,
                example: None,
            });
            let cell = json.trim_matches('"');
            if cell.is_empty() || cell == r"\\N" {
                continue;
            }

            // Codes such as 01234 are meant to be text.
            let is_code = matches!(cell.as_bytes(), [b'+', ..] | [b'0', b'0'..=b'9', ..]);
            guess.may_be_number &= !is_code && plain_decimal(cell).is_ok();
            guess.may_be_boolean &= boolean(cell).is_some();
            guess.example.get_or_insert_with(|| cell.to_owned());
        }
    }

    let typed = Vec::from_iter(options.types.keys());
    let mut doubtful = Vec::new();
    for (name, guess) in &guesses {
        let name = options.value.as_ref().unwrap_or(name);
        if let Some(example) = &guess.example
            && (guess.may_be_number || guess.may_be_boolean)
            && find_column(&typed, name).is_none()
        {
            let wanted = if guess.may_be_number {
                "number"
            } else {
                "boolean"
            };
            doubtful.push((name, example, wanted));
        }
    }

    let (first, _, wanted) = doubtful.first()?;
    let named = doubtful.iter().take(NAMED_MAX);
    let named = named.map(|(name, example, _)| format!("{name} (such as {example:?})"));
    Some(format!(
        "these cells are text, which in jq is true, and greater than any number: {}. To compare \
         them, {}; the type `text` ends this warning",
        Vec::from_iter(named).join(", "),
        how_to_type(first, wanted)
    ))
}

fn how_to_type(column: &str, wanted: &str) -> String {
    let option = format!("{column}={wanted}");
    let is_plain = !option
        .contains(|character: char| !character.is_alphanumeric() && !"=_-.".contains(character));
    let option = if is_plain {
        option.clone()
    } else {
        shlex::try_quote(&option).unwrap_or_default().into_owned()
    };
    format!("type the column with --type {option} (`types` in a project file)")
}

//! What a table means: the order of its keys, and its columns with their types.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::rows::Row;
use super::types::is_decimal;
use crate::output;

/// How many rows are read for the columns, spread over the table.
const SAMPLE_ROWS: usize = 1_000;

/// The most columns that a description names.
const NAMED_MAX: usize = 20;

/// The most characters of a row that are shown.
const ROW_CHARS_MAX: usize = 200;

const NUMBERS: &str = "numbers";

/// It has the form in which the broker describes a stored table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Shape {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    key_order: String,
    columns: Vec<Column>,
    /// JSON output is posted and stored, so it has no row.
    #[serde(skip_serializing)]
    first_key: String,
    #[serde(skip_serializing)]
    first_value: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Column {
    /// Empty for values that are not objects.
    name: String,
    types: BTreeSet<String>,
}

/// Something that an earlier version of a table had.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct Loss {
    /// What a jq expression contains if it depends on this. Empty if any may.
    #[serde(skip)]
    pub(crate) word: String,
    text: String,
}

impl Loss {
    fn new(word: &str, text: &str) -> Self {
        Self {
            word: word.to_owned(),
            text: output::one_line(text),
        }
    }

    /// Joins losses into the predicate of a sentence about the table.
    pub(crate) fn describe_all(losses: &[Self]) -> String {
        let named = losses.iter().take(NAMED_MAX);
        Vec::from_iter(named.map(|loss| loss.text.as_str())).join(", and ")
    }
}

/// Returns rows that have a value, spread over the table.
pub(super) fn sample(rows: &[Row]) -> impl Iterator<Item = &Row> {
    let with_value = rows.iter().filter(|row| row.value() != "null");
    with_value.step_by(rows.len().div_ceil(SAMPLE_ROWS).max(1))
}

/// Splits a value into named cells. A value that is not an object is one unnamed cell.
pub(super) fn cells(value: &str) -> Vec<(String, &str)> {
    match serde_json::from_str::<BTreeMap<String, &RawValue>>(value) {
        Ok(members) => Vec::from_iter(members.into_iter().map(|(name, cell)| (name, cell.get()))),
        Err(_) => vec![(String::new(), value)],
    }
}

impl Shape {
    pub(super) fn of(rows: &[Row], key: Option<String>) -> Self {
        let mut types = BTreeMap::<String, BTreeSet<String>>::new();
        for row in sample(rows) {
            for (name, cell) in cells(row.value()) {
                let cell_type = type_of(cell).map(str::to_owned);
                types.entry(name).or_default().extend(cell_type);
            }
        }

        let has_numbers = rows.iter().all(|row| is_decimal(&row.key));
        let first = sample(rows).next().unwrap_or(&rows[0]);
        let columns = types.into_iter();
        Self {
            key,
            key_order: if has_numbers { NUMBERS } else { "text" }.to_owned(),
            columns: columns
                .map(|(name, types)| Column { name, types })
                .collect(),
            first_key: first.key.clone(),
            first_value: first.value().to_owned(),
        }
    }

    /// Names the key and the columns.
    pub(crate) fn summary(&self) -> String {
        let named = self.columns.iter().take(NAMED_MAX);
        let mut columns = Vec::from_iter(named.map(Column::describe));
        if self.columns.len() > NAMED_MAX {
            columns.push(format!("and {} more", self.columns.len() - NAMED_MAX));
        }
        let columns = match columns[..] {
            [] => "no other columns".to_owned(),
            _ if self.columns.iter().all(|column| column.name.is_empty()) => columns.concat(),
            _ => format!("columns {}", columns.join(", ")),
        };

        let name = self.key.as_deref().filter(|name| !name.is_empty());
        let key = name.map_or_else(|| "keys".to_owned(), |name| format!("key {name},"));
        output::one_line(&format!("{key} sorted as {}; {columns}", self.key_order))
    }

    pub(crate) fn column_names(&self) -> Vec<String> {
        let columns = self.columns.iter();
        columns.map(|column| column.name.clone()).collect()
    }

    pub(crate) fn first_row(&self) -> String {
        let row = format!("{:?}: {}", self.first_key, self.first_value);
        let mut shown: String = row.chars().take(ROW_CHARS_MAX).collect();
        if shown.len() < row.len() {
            shown.push('…');
        }
        output::one_line(&format!("first row {shown}"))
    }

    /// Finds what a rule for the `old` table would miss in this one.
    pub(crate) fn losses(&self, old: &Self) -> Vec<Loss> {
        let mut losses = Vec::new();
        if self.key_order != old.key_order {
            let text = format!(
                "sorts its keys as {} instead of {}",
                self.key_order, old.key_order
            );
            losses.push(Loss::new("lookup_floor", &text));
        }

        for before in &old.columns {
            let title = before.title();
            let mut columns = self.columns.iter();
            let text = match columns.find(|column| column.name == before.name) {
                None => format!("lacks {title}"),
                Some(column) if before.is_retyped_in(column) => {
                    format!("has {title} as text instead of {}", before.type_names())
                }
                Some(_) => continue,
            };
            losses.push(Loss::new(&before.name, &text));
        }
        losses
    }

    /// Whether a column contains only text. A value that is not an object has the column name `""`.
    pub(super) fn is_text(&self, name: &str) -> bool {
        let mut columns = self.columns.iter();
        columns.any(|column| column.name == name && column.types.iter().eq(["text"]))
    }
}

impl Column {
    fn describe(&self) -> String {
        match self.name.as_str() {
            "" => format!("one value ({})", self.type_names()),
            name => format!("{name} ({})", self.type_names()),
        }
    }

    fn title(&self) -> String {
        match self.name.as_str() {
            "" => "the single value".to_owned(),
            name => format!("the column {name}"),
        }
    }

    fn type_names(&self) -> String {
        if self.types.is_empty() {
            return "null".to_owned();
        }
        Vec::from_iter(self.types.iter().map(String::as_str)).join(" or ")
    }

    /// Whether its cells have become text, as when a type was left out. jq compares text with any
    /// number without an error.
    fn is_retyped_in(&self, new: &Self) -> bool {
        !self.types.is_empty() && !self.types.contains("text") && new.types.iter().eq(["text"])
    }
}

fn type_of(json: &str) -> Option<&'static str> {
    match json.as_bytes().first()? {
        b'n' => None,
        b'"' => Some("text"),
        b't' | b'f' => Some("boolean"),
        b'[' => Some("array"),
        b'{' => Some("object"),
        _ => Some("number"),
    }
}
